/** What the page of a public link asks of the node. */
import { call } from "../parts/api.js";

/**
 * @typedef {{name: string, entry_type: number, size: number | null, files: number | null, mtime: number | null, content_type: string | null}} Item
 * @typedef {{title: string, hand_in: boolean, expires_at: number, entry_type: number, items: Item[], has_previews: boolean, space: number | null, next: string | null}} Shared
 */

/** The address of the link, without a slash at its end. */
export const HOME = location.pathname.split("/").slice(0, 3).join("/");

const LIST = { Accept: "application/json" };
/** Names that are asked for at a time, after the first ones. */
const PAGE = 10_000;

/** What was seen, so that the way back is there at once. @type {Map<string, Shared>} */
const known = new Map();

/** Where this page is, below what is shared. */
export const below = () => location.pathname.slice(HOME.length).split("/").filter(Boolean).map(decodeURIComponent);

/** The address of a path below what is shared. @param {string[]} names */
export const place = (names) => HOME + names.map((name) => `/${encodeURIComponent(name)}`).join("");

/** What the link shows at a path; of a long folder the first names, see `complete`. @param {string[]} names @param {Record<string, string>} [fields] @returns {Promise<Shared>} */
export async function shared(names, fields) {
  const url = place(names);
  /** @type {Shared} */
  const shown = known.get(url) ?? (await call("GET", `${url}?after=`, { fields: { ...LIST, ...fields } }));
  known.set(url, shown);
  return shown;
}

/**
 * Adds the names of a folder that have not come yet, page by page.
 * @param {Shared} shown @param {string[]} names where it is @param {AbortSignal} signal @param {() => void} [grown] called after each page
 */
export async function complete(shown, names, signal, grown) {
  while (shown.next) {
    /** @type {Shared} */
    const page = await call("GET", `${place(names)}?limit=${PAGE}&after=${encodeURIComponent(shown.next)}`, { fields: LIST, signal });
    signal.throwIfAborted();
    Object.assign(shown, { items: shown.items.concat(page.items), next: page.next });
    grown?.();
  }
}

/** Begins a download. The node counts it, and says where it is. @param {string[]} names */
export async function download(names) {
  const { url } = await call("POST", place(names));
  location.assign(url);
}
