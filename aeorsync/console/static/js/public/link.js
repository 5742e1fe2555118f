/** Requests made by the page of a public link. */
import { requestJson } from "../parts/api.js";

/**
 * @typedef {{name: string, entry_type: number, size: number | null, files: number | null, mtime: number | null, content_type: string | null}} SharedEntry
 * @typedef {{title: string, sender: string | null, hand_in: boolean, expires_at: number, entry_type: number, items: SharedEntry[], has_previews: boolean, downloads_left: number | null, space: number | null, next: string | null}} SharedListing
 */

/** The path that a proxy puts before the node's own paths, if any. This module is /s/-/js/public/link.js. */
export const PROXY_PREFIX = new URL("../../../..", import.meta.url).pathname.slice(0, -1);
/** The link's path, without a trailing slash. */
export const LINK_ROOT = PROXY_PREFIX + location.pathname.slice(PROXY_PREFIX.length).split("/").slice(0, 3).join("/");
/** The event that reports a new value of `downloadsLeft`. */
export const DOWNLOAD_COUNTED_EVENT = "download-counted";
/** The number of downloads that the link still allows, or null if it has no limit. @type {number | null} */
export let downloadsLeft = null;

const LISTING_HEADERS = { Accept: "application/json" };
/** Entries requested per page after the first. */
const PAGE_SIZE = 10_000;

/** Caches visited paths, so navigating back is instant. @type {Map<string, SharedListing>} */
const listingCache = new Map();

/** Returns this page's path relative to the shared item. */
export const currentPathSegments = () => location.pathname.slice(LINK_ROOT.length).split("/").filter(Boolean).map(decodeURIComponent);

/** Returns the URL of a path inside the shared item. @param {string[]} names */
export const sharedItemUrl = (names) => LINK_ROOT + names.map((name) => `/${encodeURIComponent(name)}`).join("");

/**
 * Fetches the item at a path. A large folder has only its first entries; see `fetchRemainingEntries`.
 *
 * @param {string[]} names @param {Record<string, string>} [headers] @returns {Promise<SharedListing>}
 */
export async function fetchSharedListing(names, headers) {
  const url = sharedItemUrl(names);
  /** @type {SharedListing} */
  const listing = listingCache.get(url) ?? (await requestJson("GET", `${url}?after=`, { headers: { ...LISTING_HEADERS, ...headers } }));
  if (!listingCache.has(url)) downloadsLeft = listing.downloads_left;
  listingCache.set(url, listing);
  return listing;
}

/**
 * Fetches a folder's remaining entries, page by page.
 * @param {SharedListing} listing @param {string[]} names the folder's path segments @param {AbortSignal} signal @param {() => void} [onPage] called after each page
 */
export async function fetchRemainingEntries(listing, names, signal, onPage) {
  while (listing.next) {
    /** @type {SharedListing} */
    const page = await requestJson("GET", `${sharedItemUrl(names)}?limit=${PAGE_SIZE}&after=${encodeURIComponent(listing.next)}`, { headers: LISTING_HEADERS, signal });
    signal.throwIfAborted();
    Object.assign(listing, { items: listing.items.concat(page.items), next: page.next });
    onPage?.();
  }
}

/** Starts a download. The node counts it and returns its URL. @param {string[]} names */
export async function startDownload(names) {
  const { url } = await requestJson("POST", sharedItemUrl(names));
  if (downloadsLeft) downloadsLeft -= 1;
  dispatchEvent(new Event(DOWNLOAD_COUNTED_EVENT));
  location.assign(PROXY_PREFIX + url);
}
