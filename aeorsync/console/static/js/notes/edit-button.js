/** Offers the editor for a text file that the user may change. */
import { isMarkdown, isTextType } from "../files/preview.js";
import { findPrivateRoots } from "../files/private.js";
import { canUpdate } from "../parts/allowed-actions.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { hasDraft } from "./edited-file.js";

/** @typedef {import("../api-types.js").Entry} Entry */

/** Returns null if the file cannot be edited. @param {Entry} entry @param {(path: string) => void} onClosed @param {AbortSignal} signal */
export async function editButton(entry, onClosed, signal) {
  const { path, content_type: type } = entry;
  if (hasDraft(path)) return editorOpener(path, onClosed);
  if (entry.entry_type !== 2 || entry.target || !(isTextType(type) || isMarkdown(path, type))) return null;
  if ((await findPrivateRoots([path])).size || !(await canUpdate(path, signal))) return null;
  return editorOpener(path, onClosed);
}

/** Returns null unless this tab has unsaved text for a file, which need not exist any more. @param {string} path @param {(path: string) => void} onClosed */
export const draftButton = (path, onClosed) => (hasDraft(path) ? editorOpener(path, onClosed) : null);

/** @param {string} path @param {(path: string) => void} onClosed */
function editorOpener(path, onClosed) {
  const open = async () => (await import("./editor.js")).openEditor(path, onClosed);
  return busyButton(open, { "data-key": "edit" }, hasDraft(path) ? t`Continue editing` : t`Edit`);
}
