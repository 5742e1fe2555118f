/** Fetches the contents of text versions. */
import { send } from "../parts/api.js";
import { readText } from "./texts.js";

/** @typedef {import("../shapes.js").Version} Version */

const MOST_TEXT = 1_000_000;
const NO_TEXT = /^(image|audio|video|font)\/(?!svg)|pdf|zip|officedocument|opendocument/;

/**
 * Returns a version's text, or null if it is binary or too large to compare.
 *
 * @param {Version} version @param {AbortSignal} signal
 */
export async function textOf({ kind, deleted, size, content_type: type, href }, signal) {
  const isShort = kind === "file" && !deleted && (size ?? 0) <= MOST_TEXT && !NO_TEXT.test(type ?? "");
  return isShort && href ? fetchText(href, signal) : null;
}

/** @param {string} href @param {AbortSignal} signal */
export const fetchText = async (href, signal) =>
  readText(new Uint8Array(await (await send("GET", href, { signal })).arrayBuffer()));
