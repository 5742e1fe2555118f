/**
 * Converts between a file's bytes and the text in the editor, so that a save changes only what the user edited.
 *
 * The *source* of a file is its decoded text with the original line endings. A text area has only line feeds.
 */
import { decodeText } from "../parts/text-codec.js";
import { t } from "../parts/translation.js";

const LINE_ENDING = /\r\n|\r|\n/g;

/**
 * Decodes a file. Throws if it could not be written back unchanged.
 *
 * @param {Uint8Array} bytes @param {string} mediaType
 */
export function decodeSource(bytes, mediaType) {
  const decoded = decodeText(bytes);
  const declaresOtherCharset = /charset=(?!"?utf-?(8|16))/i.test(mediaType);
  if (!decoded || decoded.format.encoding === "8-bit" || declaresOtherCharset)
    throw new Error(t`Only UTF-8 and UTF-16 text can be edited here. Download this file to edit it.`);
  // An edit could join a lone carriage return and a line feed into one line ending.
  if (/\r(?!\n)/.test(decoded.source) && decoded.source.includes("\n")) throw new Error(t`This file has unusual line endings that editing here could change. Download it to edit it.`);
  return decoded;
}

/** Returns the text that a text area shows for a source. @param {string} source */
export const withLineFeeds = (source) => source.replace(/\r\n?/g, "\n");

/** Returns the most frequent line ending. @param {string} source */
export function usualLineEnding(source) {
  const endings = source.match(LINE_ENDING) ?? [];
  if (endings[0] === "\r") return "\r";
  return 2 * endings.filter((ending) => ending === "\r\n").length > endings.length ? "\r\n" : "\n";
}

/**
 * Applies one edit of the text area to a source. Lines outside the edited range keep their endings.
 *
 * @param {string} source @param {string} edited the new value of the text area @param {string} newEnding the ending of new lines
 */
export function applyEdit(source, edited, newEnding) {
  const before = withLineFeeds(source);
  const limit = Math.min(before.length, edited.length);
  let [head, tail, start, end] = [0, 0, 0, source.length];
  for (; head < limit && before[head] === edited[head]; head += 1) start += source.startsWith("\r\n", start) ? 2 : 1;
  for (; head + tail < limit && before.at(-1 - tail) === edited.at(-1 - tail); tail += 1) end -= source.endsWith("\r\n", end) ? 2 : 1;
  return source.slice(0, start) + edited.slice(head, edited.length - tail).replaceAll("\n", newEnding) + source.slice(end);
}
