/** Names and links of folders. A person sees the tree as My files and Shared with me, but URLs keep the server's paths. */
import { encodePath } from "../parts/api.js";
import { baseName, isWithin } from "../parts/formatting.js";
import { t } from "../parts/translation.js";
import { currentSession, isMember } from "../session.js";

/** The titles of the three pages that `placeOf` can return. */
export const PLACE_TITLES = { home: t`My files`, shared: t`Shared with me`, files: t`All files` };

export const ownFolder = () => currentSession().person.folder;

/** Returns the page under whose tab a path belongs. @param {string} path */
export function placeOf(path) {
  const { folder, shared = [] } = currentSession().person;
  if (!folder) return "files";
  if (isWithin(path, folder)) return "home";
  const isShared = isMember() || shared.some((top) => isWithin(path, top));
  return isShared ? "shared" : "files";
}

/** Returns the headers that limit an administrator to their own folder and shares. @param {boolean} isHome @returns {Record<string, string>} */
export const homeHeaders = (isHome) => (isHome ? { "Aeorsync-Home": "1" } : {});

/** @param {string} folder */
export const folderHref = (folder) => `#/files${folder === "/" ? "" : encodePath(folder)}`;

/** Returns the title of the root or of the person's own folder, and `text` for any other folder. @param {string} folder */
export function folderTitle(folder, text = folder) {
  if (folder === "/") return PLACE_TITLES.files;
  if (folder === ownFolder()) return PLACE_TITLES.home;
  return text;
}

/** @param {string} folder */
export const shortFolderTitle = (folder) => folderTitle(folder, baseName(folder));
