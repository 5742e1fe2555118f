/**
 * Ticks and unticks the tasks of a note. Only the character inside the task's box changes.
 *
 * @typedef {{shownText: string, line: number, isChecked: boolean}} TaskChange `line` counts from 1 in the text that the user saw
 */
import { t } from "../parts/translation.js";

const BOX = /\[[ xX]\](?=[ \t])/;

/** @param {string} text */
const untickedLines = (text) => text.split("\n").map((line) => line.replace(BOX, "[ ]"));

/** Applies a change to a text that may have been edited since it was shown. Throws if the task is not certain. @param {string} text @param {TaskChange} change */
export function applyTaskChange(text, { shownText, line, isChecked }) {
  const [shown, current] = [untickedLines(shownText), untickedLines(text)];
  const task = shown[line - 1];
  const isUnedited = shown.join("\n") === current.join("\n");
  const isUnique = [shown, current].every((lines) => lines.filter((other) => other === task).length === 1);
  if (!isUnedited && !isUnique) throw new Error(t`The task was not changed, because the note was edited. Try again in its latest version.`);
  const index = isUnedited ? line - 1 : current.indexOf(task);
  const lines = text.split("\n");
  lines[index] = lines[index].replace(BOX, isChecked ? "[x]" : "[ ]");
  return lines.join("\n");
}
