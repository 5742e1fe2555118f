/**
 * Records unfinished uploads in the browser. A page cannot reopen files after a reload, so the user must select them
 * again. Data already on the node is not resent.
 */

import { currentSession } from "../../session.js";

/** @typedef {import("./queue.js").Upload} Upload @typedef {Upload & {id: string, seen: number}} UploadRecord */

/** Records are stored per API key, so other users of this browser are not shown them. */
const storageKey = () => `uploads ${currentSession().key_id}`;
/** The heartbeat interval of an open page, in milliseconds. */
const HEARTBEAT_INTERVAL_MS = 5000;

/** @returns {UploadRecord[]} */
function readRecords() {
  try {
    const records = JSON.parse(localStorage.getItem(storageKey()) ?? "[]");
    return Array.isArray(records) ? records : [];
  } catch {
    return [];
  }
}

/** @param {UploadRecord[]} records */
const writeRecords = (records) => localStorage.setItem(storageKey(), JSON.stringify(records));

/** The uploads of this page. @type {Map<Upload, string>} */
const activeUploads = new Map();

/** Records the progress of this page's uploads. @param {number} [seen] */
export function saveUploadProgress(seen = Date.now()) {
  const ids = new Set(activeUploads.values());
  const now = [...activeUploads].filter(([upload]) => upload.left > 0).map(([upload, id]) => ({ ...upload, id, seen }));
  for (const upload of activeUploads.keys()) if (!upload.left) activeUploads.delete(upload);
  if (ids.size) writeRecords([...readRecords().filter(({ id }) => !ids.has(id)), ...now]);
}

/** @param {Upload} upload */
export function trackUpload(upload) {
  activeUploads.set(upload, `${Date.now()}-${Math.random()}`);
  saveUploadProgress();
}

/** Returns the uploads that no open page is working on. */
export const listUnfinishedUploads = () => readRecords().filter(({ seen }) => Date.now() - seen > 3 * HEARTBEAT_INTERVAL_MS);

/** @param {string} id */
export const removeUploadRecord = (id) => writeRecords(readRecords().filter((record) => record.id !== id));

setInterval(saveUploadProgress, HEARTBEAT_INTERVAL_MS);
addEventListener("pagehide", () => saveUploadProgress(0));
addEventListener("beforeunload", (event) => activeUploads.size && event.preventDefault());
