/** Chooses between the list and the photo grid, and remembers the user's choice for each folder. */
import { h } from "../parts/dom.js";
import { icon, iconNameForEntry } from "../parts/icons.js";
import { menuItem } from "../parts/menus.js";
import { t } from "../parts/translation.js";

/** @typedef {{name: string, entry_type: number, size: number | null, content_type: string | null}} FolderItem */

const STORAGE_NAME = "layouts";
const MAX_REMEMBERED_FOLDERS = 500;

/** @param {FolderItem} item */
export const isImage = (item) => item.entry_type === 2 && !!item.size && iconNameForEntry(item) === "picture";

/** Hashes a folder's path with FNV-1a, so that neither names nor link secrets remain in the browser. @param {string} folder */
const folderId = (folder) => [...folder].reduce((hash, character) => Math.imul(hash ^ (character.codePointAt(0) ?? 0), 16_777_619), 2_166_136_261);

/** Returns the user's choices, oldest first. @returns {Map<number, boolean>} */
function readChoices() {
  try {
    return new Map(JSON.parse(localStorage.getItem(STORAGE_NAME) ?? "[]"));
  } catch {
    return new Map(); // the browser blocks storage
  }
}

/** @param {string} folder @param {boolean} isGrid */
function rememberChoice(folder, isGrid) {
  const choices = readChoices();
  choices.delete(folderId(folder));
  choices.set(folderId(folder), isGrid);
  try {
    localStorage.setItem(STORAGE_NAME, JSON.stringify([...choices].slice(-MAX_REMEMBERED_FOLDERS)));
  } catch {
    // Without storage, the choice lasts until the user leaves the folder.
  }
}

/** Whether to show the grid: as the user chose, or else if most items are images or albums. @param {string} folder @param {FolderItem[]} items */
export function prefersGrid(folder, items, hasAlbums = false) {
  const hasImages = items.filter(isImage).length > Math.max(1, items.length / 2);
  return readChoices().get(folderId(folder)) ?? (hasImages || hasAlbums);
}

/** Describes the switch to the other layout. @param {string} folder @param {boolean} isGrid @param {(isGrid: boolean) => void} onSwitch */
export function layoutMenuItem(folder, isGrid, onSwitch) {
  const action = () => (rememberChoice(folder, !isGrid), onSwitch(!isGrid));
  return isGrid ? menuItem("list", t`Show as list`, action) : menuItem("grid", t`Show as grid`, action);
}

/** Builds the button that switches to the other layout. @param {string} folder @param {boolean} isGrid @param {(isGrid: boolean) => void} onSwitch */
export function layoutSwitch(folder, isGrid, onSwitch) {
  const { label, icon: iconName, action } = layoutMenuItem(folder, isGrid, onSwitch);
  return h("button", { class: "quiet only-icon", "data-key": "layout", "aria-label": label, title: label, onclick: action }, icon(iconName));
}
