/** Decodes text files in UTF-8, UTF-16 or a legacy code page. */
import { sendRequest } from "../parts/api.js";
import { t } from "../parts/translation.js";

export const MAX_PREVIEW_BYTES = 200_000;

/** These code pages cannot be detected from the bytes, so the user must select one. */
export const CODE_PAGES = /** @type {const} */ ({
  "windows-1252": t`Western European`,
  "windows-1250": t`Central European`,
  "windows-1251": t`Cyrillic`,
  "windows-1253": t`Greek`,
  "windows-1254": t`Turkish`,
  "windows-1255": t`Hebrew`,
  "windows-1256": t`Arabic`,
  gb18030: t`Chinese, simplified`,
  big5: t`Chinese, traditional`,
  shift_jis: t`Japanese`,
  "euc-kr": t`Korean`,
});

/** Fetches the beginning of a file. @param {string} url @param {AbortSignal} signal @returns {Promise<Uint8Array>} */
export async function fetchFileStart(url, signal) {
  const response = await sendRequest("GET", url, { signal, headers: { Range: `bytes=0-${MAX_PREVIEW_BYTES - 1}` } });
  return new Uint8Array(await response.arrayBuffer());
}

/** @param {Uint8Array} bytes @returns {{text: string, isGuess: boolean}} `isGuess` means that another code page may be correct */
export function detectAndDecode(bytes) {
  const [first, second] = bytes;
  if (first === 0xff && second === 0xfe) return { text: decodeAs(bytes, "utf-16le"), isGuess: false };
  if (first === 0xfe && second === 0xff) return { text: decodeAs(bytes, "utf-16be"), isGuess: false };
  const utf16Encoding = detectUtf16WithoutBom(bytes);
  if (utf16Encoding) return { text: decodeAs(bytes, utf16Encoding), isGuess: false };
  // A few invalid bytes or a truncated final character do not imply another encoding.
  const text = decodeAs(bytes, "utf-8");
  const invalidCount = text.match(/\ufffd/g)?.length ?? 0;
  const validCount = text.match(/[^\0-\x7f\ufffd]/g)?.length ?? 0;
  if (invalidCount <= validCount) return { text, isGuess: false };
  return { text: decodeAs(bytes, "windows-1252"), isGuess: true };
}

/** @param {Uint8Array} bytes @param {string} encoding */
export const decodeAs = (bytes, encoding) => new TextDecoder(encoding).decode(bytes);

/** Detects UTF-16 without a byte-order mark: in Latin text, every other byte is zero. @param {Uint8Array} bytes */
function detectUtf16WithoutBom(bytes) {
  const zeros = [0, 0];
  const head = bytes.subarray(0, 1000);
  for (const [at, byte] of head.entries()) if (!byte) zeros[at % 2] += 1;
  const threshold = head.length / 5;
  if (zeros[1] > threshold && !zeros[0]) return "utf-16le";
  return zeros[0] > threshold && !zeros[1] ? "utf-16be" : "";
}
