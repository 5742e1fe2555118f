/** Brings the past back: a file, a folder or everything. What was there until then is kept, so each way leads back. */
import { stayed } from "../files/private.js";
import { call, encoded } from "../parts/api.js";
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
  if (before) offer(done, import.meta.url, undoAll, before);
  else note(done);
}

/** @param {string} name of the snapshot that has everything as it was */
export async function undoAll(name) {
  await call("POST", "/versions/restore", { json: { name } });
  note(t`Everything is as it was before.`);
}

/** @param {Snapshot} snapshot @param {string} path */
export async function restorePath({ id }, path) {
  const { changed, auto_snapshot: before, private: left } = await call("POST", `/versions/restore${encoded(path)}`, { json: { id } });
  const back = changed > 1 ? t`${nameOf(path)} is back, ${some(changed, "file")} in all.` : t`${nameOf(path)} is back.`;
  const done = (changed ? back : left?.length ? t`Nothing was changed.` : t`It was like that already.`) + stayed(left);
  if (before) offer(done, import.meta.url, undoPath, path, before);
  else note(done);
}

/** @param {string} path @param {string} snapshot has it as it was */
export async function undoPath(path, snapshot) {
  await call("POST", `/versions/restore${encoded(path)}`, { json: { snapshot } });
  note(t`${nameOf(path)} is as it was before.`);
}
