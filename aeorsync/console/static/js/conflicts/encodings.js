/**
 * Decodes bytes to lines and back. Properties of the whole text, such as line endings, are stored separately, so a text
 * saved on Windows can be compared with any other and still be written back unchanged.
 *
 * @typedef {object} DecodedText
 * @property {string[]} lines without line endings, unless a line's ending differs from the most common one
 * @property {import("../parts/text-codec.js").Encoding} encoding
 * @property {boolean} hasBom whether the text starts with a byte-order mark
 * @property {string} end the most common line ending
 * @property {boolean} hasFinalNewline whether the last line has a line ending
 */
import { decodeText, encodeText } from "../parts/text-codec.js";

const LINE_ENDINGS = ["\n", "\r\n", "\r"];

/**
 * Returns null if the bytes are not text or cannot be re-encoded exactly.
 *
 * @param {Uint8Array} bytes @returns {DecodedText | null}
 */
export function bytesToText(bytes) {
  const decoded = decodeText(bytes);
  if (!decoded) return null;
  const text = { ...splitLines(decoded.source), ...decoded.format };
  const roundTrip = textToBytes(text);
  return roundTrip.length === bytes.length && roundTrip.every((byte, at) => byte === bytes[at]) ? text : null;
}

/** @param {DecodedText} text @returns {Uint8Array<ArrayBuffer>} */
export function textToBytes({ lines, encoding, hasBom, end, hasFinalNewline }) {
  const last = lines.length - 1;
  const content = lines.map((line, at) => (hasLineEnding(line) || (at === last && !hasFinalNewline) ? line : line + end)).join("");
  return encodeText(content, { encoding, hasBom });
}

/** Whether a line includes its own line ending. @param {string} line */
export const hasLineEnding = (line) => /[\r\n]$/.test(line);

/** @param {string} content @returns {{lines: string[], end: string, hasFinalNewline: boolean}} */
function splitLines(content) {
  const pieces = content.match(/[^\n]*\n|[^\n]+$/g) ?? [];
  const windows = pieces.filter((line) => line.endsWith("\r\n")).length;
  const unix = pieces.filter((line) => line.endsWith("\n")).length - windows;
  const end = windows + unix === 0 && content.includes("\r") ? "\r" : windows > unix ? "\r\n" : "\n";
  const all = end === "\r" ? (content.match(/[^\r]*\r|[^\r]+$/g) ?? []) : pieces;
  const hasFinalNewline = !all.length || hasLineEnding(all[all.length - 1]);
  return { lines: all.map((line) => (lineEndingOf(line) === end ? line.slice(0, -end.length) : line)), end, hasFinalNewline };
}

/** @param {string} line */
const lineEndingOf = (line) => (line.endsWith("\r\n") ? "\r\n" : (LINE_ENDINGS.find((end) => line.endsWith(end)) ?? ""));
