/**
 * Records unfinished uploads in the browser. A page cannot reopen files after a reload, so the user must select them
 * again. Data already on the node is not resent.
 */

import { who } from "../../session.js";

/** @typedef {import("./queue.js").Upload} Upload @typedef {Upload & {id: string, seen: number}} Kept */

/** Records are stored per API key, so other users of this browser are not shown them. */
const key = () => `uploads ${who().key_id}`;
/** The heartbeat interval of an open page, in milliseconds. */
const SIGN_OF_LIFE = 5000;

/** @returns {Kept[]} */
function read() {
  try {
    const kept = JSON.parse(localStorage.getItem(key()) ?? "[]");
    return Array.isArray(kept) ? kept : [];
  } catch {
    return [];
  }
}

/** @param {Kept[]} kept */
const write = (kept) => localStorage.setItem(key(), JSON.stringify(kept));

/** The uploads of this page. @type {Map<Upload, string>} */
const own = new Map();

/** Records the progress of this page's uploads. @param {number} [seen] */
export function remember(seen = Date.now()) {
  const ids = new Set(own.values());
  const now = [...own].filter(([upload]) => upload.left > 0).map(([upload, id]) => ({ ...upload, id, seen }));
  for (const upload of own.keys()) if (!upload.left) own.delete(upload);
  if (ids.size) write([...read().filter(({ id }) => !ids.has(id)), ...now]);
}

/** @param {Upload} upload */
export function follow(upload) {
  own.set(upload, `${Date.now()}-${Math.random()}`);
  remember();
}

/** Returns the uploads that no open page is working on. */
export const unfinished = () => read().filter(({ seen }) => Date.now() - seen > 3 * SIGN_OF_LIFE);

/** @param {string} id */
export const forget = (id) => write(read().filter((kept) => kept.id !== id));

setInterval(remember, SIGN_OF_LIFE);
addEventListener("pagehide", () => remember(0));
addEventListener("beforeunload", (event) => own.size && event.preventDefault());
