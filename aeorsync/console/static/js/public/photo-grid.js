/** The photo grid and image viewer of a shared folder. Its thumbnails are kept only in memory. */
import { isAlbum } from "../files/folder-summaries.js";
import { isDotFile } from "../files/hidden.js";
import { virtualList } from "../files/virtual-list.js";
import { requireElement } from "../parts/dom.js";
import { t } from "../parts/translation.js";
import { isImage } from "../photos/layout.js";
import { showThumbnail } from "../photos/thumbnails.js";
import { photoTile } from "../photos/tile.js";
import { openImageViewer } from "../photos/viewer.js";
import { fetchSharedListing, sharedItemUrl, startDownload } from "./link.js";

/** @typedef {import("./link.js").SharedEntry & {path: string}} GridItem `path` is the item's URL */

/** @param {GridItem} item @returns {import("../photos/thumbnails.js").Photo} */
const photoOf = ({ name, size, mtime, path, content_type: type }) => ({ name, size: size ?? 0, type: type ?? "", url: `${path}?preview=1`, key: `${path} ${mtime} ${size}` });

/** Counts the files on the first page of a folder's listing, and finds the newest photo. Returns null on failure. @param {string[]} names */
export async function summarizeSharedFolder(names) {
  const listing = await fetchSharedListing(names).catch(() => null);
  if (!listing) return null;
  const files = listing.items.filter((item) => item.entry_type !== 3 && !isDotFile(item));
  const images = files.filter(isImage).sort((a, b) => (b.mtime ?? 0) - (a.mtime ?? 0));
  return { files: files.length, images: images.length, cover: images[0] };
}

/** @param {HTMLElement} tile @param {string[]} names the folder's path segments */
async function showCover(tile, names) {
  const summary = tile.isConnected ? await summarizeSharedFolder(names) : null;
  if (!summary || !isAlbum(summary)) return;
  showThumbnail(requireElement(".thumbnail", tile), photoOf({ ...summary.cover, path: sharedItemUrl([...names, summary.cover.name]) }));
}

/** Use only on links that allow previews. @param {string[]} names the folder's path segments @param {AbortSignal} signal */
export function sharedPhotoGrid(names, signal) {
  /** @type {GridItem[]} */
  let items = [];
  const indexOfPath = (/** @type {string} */ path) => items.findIndex((item) => item.path === path);
  const listing = { length: 0, total: 0, indexOfPath, entryAt: (/** @type {number} */ index) => items[index] };
  const enlarge = (/** @type {GridItem} */ item) => {
    const dialog = openImageViewer(item, {
      photoOf,
      findAdjacent: async ({ path }, step) => (step > 0 ? items.slice(indexOfPath(path) + 1).find(isImage) : items.slice(0, indexOfPath(path)).findLast(isImage)) ?? null,
      download: ({ name }) => startDownload([...names, name]),
      onClosed: ({ path }) => signal.aborted || tiles.focusPath(path),
    });
    signal.addEventListener("abort", () => dialog.close());
  };
  /** Covers are fetched one at a time, and only for tiles that are still on screen. */
  let coverQueue = Promise.resolve();
  const tiles = virtualList({
    label: t`Shared files`,
    listing,
    spot: { top: 0, current: 0 },
    scrollsWithPage: signal,
    draw: (entry) => {
      const item = /** @type {GridItem} */ (entry);
      const photo = isImage(item) ? photoOf(item) : null;
      const tile = photoTile({ item, photo, link: { href: item.path, "data-inside": true }, onPictureClick: photo ? () => enlarge(item) : undefined });
      if (item.entry_type === 3) coverQueue = coverQueue.then(() => showCover(tile, [...names, item.name]));
      return tile;
    },
    press: ({ key, target }, item) => {
      if (key !== "Enter") return false;
      if (isImage(item)) enlarge(item);
      else /** @type {HTMLElement} */ (target).querySelector("a")?.click();
      return true;
    },
  });
  tiles.setGrid(true);
  return {
    view: tiles.view,
    /** @param {import("./link.js").SharedEntry[]} entries */
    show(entries) {
      items = entries.map((entry) => ({ ...entry, path: sharedItemUrl([...names, entry.name]) }));
      listing.length = listing.total = items.length;
      tiles.view.classList.toggle("albums", 2 * items.filter(({ entry_type: type }) => type === 3).length > items.length);
      tiles.update();
    },
  };
}
