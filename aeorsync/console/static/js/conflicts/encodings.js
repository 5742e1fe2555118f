/**
 * Decodes bytes to lines and back. Properties of the whole text, such as line endings, are stored separately, so a text
 * saved on Windows can be compared with any other and still be written back unchanged.
 *
 * @typedef {"ascii" | "utf-8" | "utf-16le" | "utf-16be" | "8-bit"} Charset
 *   `ascii` is compatible with all other charsets except UTF-16. `8-bit` is an unknown legacy encoding.
 * @typedef {object} DecodedText
 * @property {string[]} lines without line endings, unless a line's ending differs from the most common one
 * @property {Charset} charset
 * @property {boolean} hasBom whether the text starts with a byte-order mark
 * @property {string} end the most common line ending
 * @property {boolean} hasFinalNewline whether the last line has a line ending
 */

const BYTE_ORDER_MARKS = /** @type {[Charset, number[]][]} */ ([
  ["utf-8", [0xef, 0xbb, 0xbf]],
  ["utf-16le", [0xff, 0xfe]],
  ["utf-16be", [0xfe, 0xff]],
]);
const WINDOWS_1252_CHARACTERS = new TextDecoder("windows-1252").decode(Uint8Array.from({ length: 256 }, (_, byte) => byte));
const WINDOWS_1252_BYTES = new Map([...WINDOWS_1252_CHARACTERS].map((letter, byte) => [letter, byte]));
const LINE_ENDINGS = ["\n", "\r\n", "\r"];

/**
 * Returns null if the bytes are not text or cannot be re-encoded exactly.
 *
 * @param {Uint8Array} bytes @returns {DecodedText | null}
 */
export function bytesToText(bytes) {
  const mark = BYTE_ORDER_MARKS.find(([, first]) => first.every((byte, at) => bytes[at] === byte));
  const body = mark ? bytes.subarray(mark[1].length) : bytes;
  const charset = mark?.[0] ?? detectCharset(body);
  const content = decodeStrictly(body, charset);
  if (content === null || content.includes("\0")) return null;
  const text = { ...splitLines(content), charset, hasBom: !!mark };
  const roundTrip = textToBytes(text);
  return roundTrip.length === bytes.length && roundTrip.every((byte, at) => byte === bytes[at]) ? text : null;
}

/** @param {DecodedText} text @returns {Uint8Array<ArrayBuffer>} */
export function textToBytes({ lines, charset, hasBom, end, hasFinalNewline }) {
  const last = lines.length - 1;
  const content = lines.map((line, at) => (hasLineEnding(line) || (at === last && !hasFinalNewline) ? line : line + end)).join("");
  const mark = hasBom ? (BYTE_ORDER_MARKS.find(([name]) => name === charset)?.[1] ?? []) : [];
  const body = encodeString(content, charset);
  const bytes = new Uint8Array(mark.length + body.length);
  bytes.set(mark);
  bytes.set(body, mark.length);
  return bytes;
}

/** Whether a line includes its own line ending. @param {string} line */
export const hasLineEnding = (line) => /[\r\n]$/.test(line);

/** @param {Uint8Array} bytes @returns {Charset} */
function detectCharset(bytes) {
  const zeros = [0, 0];
  for (const [at, byte] of bytes.entries()) if (!byte) zeros[at % 2] += 1;
  const threshold = bytes.length / 4;
  if (bytes.length % 2 === 0 && Math.max(...zeros) > threshold && Math.min(...zeros) === 0)
    return zeros[1] ? "utf-16le" : "utf-16be";
  if (bytes.every((byte) => byte < 0x80)) return "ascii";
  return decodeStrictly(bytes, "utf-8") === null ? "8-bit" : "utf-8";
}

/** @param {Uint8Array} bytes @param {Charset} charset */
function decodeStrictly(bytes, charset) {
  const name = charset === "8-bit" ? "windows-1252" : charset === "ascii" ? "utf-8" : charset;
  try {
    return new TextDecoder(name, { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** @param {string} content @param {Charset} charset */
function encodeString(content, charset) {
  if (charset === "8-bit") return Uint8Array.from(content, (letter) => WINDOWS_1252_BYTES.get(letter) ?? 0x3f);
  if (!charset.startsWith("utf-16")) return new TextEncoder().encode(content);
  const bytes = new DataView(new ArrayBuffer(content.length * 2));
  for (let at = 0; at < content.length; at += 1)
    bytes.setUint16(at * 2, content.charCodeAt(at), charset === "utf-16le");
  return new Uint8Array(bytes.buffer);
}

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
