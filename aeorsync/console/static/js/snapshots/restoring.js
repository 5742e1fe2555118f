/** Brings the past back: a file, a folder or everything. What was there until then is kept, so each way leads back. */
import { each } from "../files/each.js";
import { stayed, storeOf } from "../files/private.js";
import { call, encoded, get } from "../parts/api.js";
import { ask } from "../parts/dialogs.js";
import { note } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { offer } from "../parts/undo.js";
import { nameOf, snapshotName, some, spoken } from "../parts/words.js";

/** @typedef {import("../shapes.js").Snapshot} Snapshot */

/** @param {Snapshot} snapshot */
export async function restoreAll({ id, name, created_at: at }) {
  const text = t`All files, on all nodes, become what they were ${spoken(at)}. What is there now is kept in a snapshot of its own, so you can come back.`;
  if (!(await ask({ title: t`Bring back “${snapshotName(name)}”?`, text, yes: t`Bring everything back` }))) return;
  const { changed, auto_snapshot: before, private: left } = await call("POST", "/versions/restore", { json: { id } });
  const same = left?.length ? t`Nothing was changed.` : t`Everything was like that already.`;
  const done = (changed ? t`${some(changed, "file")} brought back.` : same) + stayed(left);
  offerUndo(done, id, [["/", before]], left);
}

/** @param {Snapshot} snapshot @param {string} path */
export async function restorePath({ id }, path) {
  const { changed, auto_snapshot: before, private: left } = await call("POST", `/versions/restore${encoded(path)}`, { json: { id } });
  const back = changed > 1 ? t`${nameOf(path)} is back, ${some(changed, "file")} in all.` : t`${nameOf(path)} is back.`;
  const done = (changed ? back : left?.length ? t`Nothing was changed.` : t`It was like that already.`) + stayed(left);
  offerUndo(done, id, [[path, before]], left);
}

/**
 * @param {string} text what was done @param {string} id of the snapshot that it came from
 * @param {[string, string | null][]} restored paths, and the snapshots that have them as they were; null where nothing changed
 * @param {string[]} [left] private folders, which stayed as they are
 */
export function offerUndo(text, id, restored, left = []) {
  const changed = /** @type {[string, string][]} */ (restored.filter(([, before]) => before));
  if (changed.length) offer(text, import.meta.url, undo, id, changed, left);
  else note(text);
}

/** What others did since is not to be undone unseen. @param {string} id @param {[string, string][]} changed @param {string[]} left */
export async function undo(id, changed, left) {
  const isIn = (/** @type {string} */ path, /** @type {string} */ top) => top === "/" || `${path}/`.startsWith(`${top}/`);
  const isPrivate = (/** @type {string} */ path) => left.some((root) => path === root || isIn(path, storeOf(root)));
  for (let after = /** @type {string | null} */ (""); after !== null; ) {
    /** @type {{items: {path: string}[], next: string | null}} */
    const { items, next } = await get(`/versions/snapshots/${id}/changes?${new URLSearchParams({ after })}`);
    const touched = changed.find(([top]) => items.some(({ path }) => isIn(path, top) && !isPrivate(path)));
    if (touched) {
      location.hash = `#/snapshots/${encodeURIComponent(touched[1])}`;
      return note(t`Somebody has changed something here since. Look at what would change.`);
    }
    after = next;
  }
  const done = await each(changed, ([path, name]) =>
    path === "/"
      ? call("POST", "/versions/restore", { json: { name } })
      : call("POST", `/versions/restore${encoded(path)}`, { json: { snapshot: name } }),
  );
  if (done.length > 1) note(t`${some(done.length, "item")} are as they were before.`);
  else for (const [path] of done) note(path === "/" ? t`Everything is as it was before.` : t`${nameOf(path)} is as it was before.`);
}
