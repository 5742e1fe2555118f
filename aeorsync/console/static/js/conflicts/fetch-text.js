/** Fetches the contents of text versions. */
import { sendRequest } from "../parts/api.js";
import { bytesToText } from "./encodings.js";

/** @typedef {import("../api-types.js").Version} Version */

const MAX_TEXT_BYTES = 1_000_000;
const BINARY_TYPES = /^(image|audio|video|font)\/(?!svg)|pdf|zip|officedocument|opendocument/;

/**
 * Returns a version's text, or null if it is binary or too large to compare.
 *
 * @param {Version} version @param {AbortSignal} signal
 */
export async function fetchVersionText({ kind, deleted, size, content_type: type, href }, signal) {
  const isComparable = kind === "file" && !deleted && (size ?? 0) <= MAX_TEXT_BYTES && !BINARY_TYPES.test(type ?? "");
  return isComparable && href ? fetchText(href, signal) : null;
}

/** @param {string} href @param {AbortSignal} signal */
export const fetchText = async (href, signal) =>
  bytesToText(new Uint8Array(await (await sendRequest("GET", href, { signal })).arrayBuffer()));
