/**
 * Converts between a file's bytes and its text without loss, for pages that write the file back.
 *
 * @typedef {"ascii" | "utf-8" | "utf-16le" | "utf-16be" | "8-bit"} Encoding
 *   `ascii` is compatible with all other encodings except UTF-16. `8-bit` is an unknown legacy encoding.
 * @typedef {{encoding: Encoding, hasBom: boolean}} TextFormat `hasBom` is whether the file starts with a byte-order mark
 */

const BOM = "\ufeff";
const BYTE_ORDER_MARKS = /** @type {[Encoding, number[]][]} */ ([
  ["utf-8", [0xef, 0xbb, 0xbf]],
  ["utf-16le", [0xff, 0xfe]],
  ["utf-16be", [0xfe, 0xff]],
]);
const WINDOWS_1252_CHARACTERS = new TextDecoder("windows-1252").decode(Uint8Array.from({ length: 256 }, (_, byte) => byte));
const WINDOWS_1252_BYTES = new Map([...WINDOWS_1252_CHARACTERS].map((letter, byte) => [letter, byte]));

/**
 * Returns null if the bytes are not text. UTF-16 counts as text only with a byte-order mark.
 *
 * @param {Uint8Array} bytes @returns {{format: TextFormat, source: string} | null}
 */
export function decodeText(bytes) {
  const [marked] = BYTE_ORDER_MARKS.find(([, mark]) => mark.every((byte, at) => bytes[at] === byte)) ?? [];
  const unicode = decodeStrictly(bytes, marked ?? "utf-8");
  if (marked) return asText(unicode?.slice(BOM.length), { encoding: marked, hasBom: true });
  if (unicode === undefined) return asText(decodeStrictly(bytes, "windows-1252"), { encoding: "8-bit", hasBom: false });
  return asText(unicode, { encoding: unicode.length === bytes.length ? "ascii" : "utf-8", hasBom: false });
}

/** In an 8-bit text, a character that the code page lacks becomes "?". @param {string} source @param {TextFormat} format @returns {Uint8Array<ArrayBuffer>} */
export function encodeText(source, { encoding, hasBom }) {
  if (encoding === "8-bit") return Uint8Array.from(source, (letter) => WINDOWS_1252_BYTES.get(letter) ?? 0x3f);
  const text = (hasBom ? BOM + source : source).replace(/\p{Cs}/gu, "\ufffd");
  if (!encoding.startsWith("utf-16")) return new TextEncoder().encode(text);
  const bytes = new DataView(new ArrayBuffer(2 * text.length));
  for (let at = 0; at < text.length; at += 1) bytes.setUint16(2 * at, text.charCodeAt(at), encoding === "utf-16le");
  return new Uint8Array(bytes.buffer);
}

/** @param {string | undefined} source @param {TextFormat} format */
const asText = (source, format) => (source === undefined || source.includes("\0") ? null : { format, source });

/** @param {Uint8Array} bytes @param {string} encoding */
function decodeStrictly(bytes, encoding) {
  try {
    return new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}
