/** Reads files and folders dropped on the page. */
import { joinPath } from "./formatting.js";
import { showNotice } from "./notices.js";
import { t } from "./translation.js";

/** The trash directories of desktops and of other sync tools, as in `core.temporary_names`. */
const DESKTOP_TRASH = /(^|\/)(\.Trash(es|-\d+)?|\$(RECYCLE\.BIN|Recycle\.Bin)|\.local\/share\/Trash|\.st(versions|folder)|\.dropbox\.cache|OneDriveTemp|\.tmp\.drive(up|down)load|\.sync\/Archive|\.Sync(Archive|Trash)|\.seafile-data|@eaDir|#recycle|#snapshot|\.SynologyWorkingDirectory|@Recycle|@Recently-Snapshot|\.recycle)\//;

/**
 * @typedef {{file: File, path: string}} LocalFile
 * @typedef {object} DroppedItems
 * @property {LocalFile[]} files
 * @property {string[]} folders empty folders only
 * @property {string[]} unreadable paths that the browser is not allowed to read
 * @property {boolean} [hasTrash] whether a trash directory was left out
 */

const reportSkippedTrash = () => showNotice(t`Trash folders are not uploaded.`);

/** Returns the files of a selected folder that are not in a trash directory. @param {File[]} files */
export function withoutTrash(files) {
  const kept = files.filter((file) => !DESKTOP_TRASH.test(file.webkitRelativePath));
  if (kept.length < files.length) reportSkippedTrash();
  return kept;
}

/**
 * @param {DragEvent} event
 * @param {string} folder the destination folder
 * @param {(found: number) => unknown} onProgress called periodically with the number of files found so far
 * @returns {Promise<DroppedItems>}
 */
export async function readDroppedItems(event, folder, onProgress) {
  const items = [...(event.dataTransfer?.items ?? [])].filter(({ kind }) => kind === "file");
  // Get both synchronously, because the browser discards the dropped items after the first await.
  const sources = items.map((item) => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }));
  /** @type {DroppedItems} */
  const found = { files: [], folders: [], unreadable: [] };
  for (const { entry, file } of sources) {
    if (entry) await collectEntry(entry, folder, found, onProgress);
    else if (file) found.files.push({ file, path: joinPath(folder, file.name) });
  }
  if (found.hasTrash) reportSkippedTrash();
  return found;
}

/**
 * An unreadable entry does not block the others.
 *
 * @param {FileSystemEntry} entry @param {string} folder @param {DroppedItems} found @param {(found: number) => unknown} onProgress
 */
async function collectEntry(entry, folder, found, onProgress) {
  const path = joinPath(folder, entry.name);
  try {
    if (entry.isDirectory && DESKTOP_TRASH.test(`${entry.fullPath}/`)) found.hasTrash = true;
    else await readEntry(entry, path, found, onProgress);
  } catch {
    found.unreadable.push(path);
  }
}

/** @param {FileSystemEntry} entry @param {string} path @param {DroppedItems} found @param {(found: number) => unknown} onProgress */
async function readEntry(entry, path, found, onProgress) {
  if (entry.isFile) {
    const { file } = /** @type {FileSystemFileEntry} */ (entry);
    if (found.files.length % 100 === 0) onProgress(found.files.length);
    found.files.push({ file: await new Promise((resolve, reject) => file.call(entry, resolve, reject)), path });
    return;
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  for (let isEmpty = true; ; isEmpty = false) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!batch.length) {
      if (isEmpty) found.folders.push(path);
      return;
    }
    for (const inner of batch) await collectEntry(inner, path, found, onProgress);
  }
}
