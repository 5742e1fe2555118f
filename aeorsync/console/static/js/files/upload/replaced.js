/** Offers to restore the files that an upload replaced. */
import { takeBack } from "../../history/bringing-back.js";
import { pastOf } from "../../history/past.js";
import { note } from "../../parts/notices.js";
import { t } from "../../parts/texts.js";
import { offer } from "../../parts/undo.js";
import { nameOf, some } from "../../parts/words.js";
import { each } from "../each.js";

/** @typedef {{path: string, version: string, hash: string}} Replaced `version`: what was written; `hash`: of what was there */

/** @param {Replaced[]} replaced */
export async function offerUndo(replaced) {
  /** @type {import("../../history/bringing-back.js").Change[]} */
  const changes = [];
  for (const { path, version, hash } of replaced) {
    const { now, olds } = await pastOf(path);
    if (now?.version !== version) continue;
    // If the replaced version was not retained, an older version may have the same content.
    const old = olds.find((one) => one.hash === hash && one.until >= now.written);
    if (old) changes.push({ path, version, before: { version: old.version }, hasResolved: old.end === "given up" });
  }
  if (!changes.length) return;
  offer(t`Replaced ${named(changes)}.`, import.meta.url, putBack, changes);
}

/** @param {{path: string}[]} them */
const named = (them) => (them.length === 1 ? nameOf(them[0].path) : some(them.length, "file"));

/** @param {import("../../history/bringing-back.js").Change[]} changes */
export async function putBack(changes) {
  const back = await each(changes, takeBack);
  if (back.length === 1) note(t`Restored the previous version of ${named(back)}.`);
  else if (back.length) note(t`Restored the previous versions of ${named(back)}.`);
}
