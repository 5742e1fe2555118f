/** Reads files and folders dropped on the page. */
import { join } from "./words.js";

/**
 * @typedef {{file: File, path: string}} Found
 * @typedef {object} Dropped
 * @property {Found[]} files
 * @property {string[]} folders the empty ones
 * @property {string[]} unread what this device does not let the browser read
 */

/**
 * @param {DragEvent} event
 * @param {string} folder where the files are to go
 * @param {(found: number) => unknown} tell hears now and then how many there are so far
 * @returns {Promise<Dropped>}
 */
export async function dropped(event, folder, tell) {
  const items = [...(event.dataTransfer?.items ?? [])].filter(({ kind }) => kind === "file");
  // Get both synchronously, because the browser discards the dropped items after the first await.
  const taken = items.map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {Dropped} */
  const found = { files: [], folders: [], unread: [] };
  for (const { entry, file } of taken) {
    if (entry) await walk(entry, folder, found, tell);
    else if (file) found.files.push({ file, path: join(folder, file.name) });
  }
  return found;
}

/**
 * An unreadable entry does not block the others.
 *
 * @param {FileSystemEntry} entry @param {string} folder @param {Dropped} found @param {(found: number) => unknown} tell
 */
async function walk(entry, folder, found, tell) {
  const path = join(folder, entry.name);
  try {
    await read(entry, path, found, tell);
  } catch {
    found.unread.push(path);
  }
}

/** @param {FileSystemEntry} entry @param {string} path @param {Dropped} found @param {(found: number) => unknown} tell */
async function read(entry, path, found, tell) {
  if (entry.isFile) {
    const { file } = /** @type {FileSystemFileEntry} */ (entry);
    if (found.files.length % 100 === 0) tell(found.files.length);
    found.files.push({ file: await new Promise((resolve, reject) => file.call(entry, resolve, reject)), path });
    return;
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  for (let isEmpty = true; ; isEmpty = false) {
    /** @type {FileSystemEntry[]} */
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!some.length) {
      if (isEmpty) found.folders.push(path);
      return;
    }
    for (const inner of some) await walk(inner, path, found, tell);
  }
}
