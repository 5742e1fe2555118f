/** Chooses where the console opens for a person who has no files of their own. */
import { fileUrl, getJson, nullIfNotFound } from "../parts/api.js";
import { parentPath } from "../parts/formatting.js";
import { currentSession } from "../session.js";
import { fetchFolderSummary, isAlbum } from "./folder-summaries.js";
import { folderHref, ownFolder } from "./places.js";

/** These limits keep the start fast. */
const MAX_COMPARED_SHARES = 8;
const MAX_COUNTED_FILES = 5000;
/** A Synology NAS stores thumbnails in this subfolder of each album. */
const SYNOLOGY_THUMBNAILS = /\/@eaDir\/.*/;

/** Returns the address of the shared photos, or else of the shares. Returns null if the usual page is right. @param {AbortSignal} signal */
export async function findStartPage(signal) {
  const shared = currentSession().person.shared ?? [];
  if (!shared.length || (await hasOwnFiles(signal))) return null;
  const photos = await findSharedPhotos(signal);
  if (photos) return photos;
  // The page of the shares exists only for a person who has their own folder.
  return ownFolder() ? "#/shared" : null;
}

/** Returns the address of the newest album in the share with the most photos, or null. @param {AbortSignal} signal */
export async function findSharedPhotos(signal) {
  const shared = currentSession().person.shared ?? [];
  const requests = shared.slice(0, MAX_COMPARED_SHARES).map((path) => fetchFolderSummary(path, { limit: MAX_COUNTED_FILES, signal }));
  const albums = (await Promise.all(requests)).filter((summary) => summary !== null).filter(isAlbum);
  const [largest] = albums.sort((a, b) => b.images - a.images);
  if (!largest) return null;
  // The newest photo of a large library may not have been counted.
  if (!largest.is_complete || !largest.cover) return folderHref(largest.path);
  // If the cover is a Synology thumbnail, its album is the folder that contains `@eaDir`.
  const newestFolder = parentPath(largest.cover.path.replace(SYNOLOGY_THUMBNAILS, "/@eaDir"));
  const summary = await fetchFolderSummary(newestFolder, { limit: MAX_COUNTED_FILES, signal });
  return folderHref(isAlbum(summary) ? newestFolder : largest.path);
}

/** @param {AbortSignal} signal */
async function hasOwnFiles(signal) {
  const folder = ownFolder();
  if (!folder) return false;
  const listing = await getJson(fileUrl(folder, { glob: "[!.]*", limit: 1 }), signal).catch(nullIfNotFound);
  return !!listing?.items.length;
}
