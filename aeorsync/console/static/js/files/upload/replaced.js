/** Offers to restore the files that an upload replaced. */
import { revertChange } from "../../history/restore-version.js";
import { fetchFileHistory } from "../../history/versions.js";
import { baseName, formatCount } from "../../parts/formatting.js";
import { showNotice } from "../../parts/notices.js";
import { t } from "../../parts/translation.js";
import { offerUndo } from "../../parts/undo.js";
import { runForEach } from "../bulk.js";

/** @typedef {{path: string, version: string, hash: string}} ReplacedFile `version` is the uploaded version, and `hash` is the content hash of the replaced one */

/** @param {ReplacedFile[]} replaced */
export async function offerUndoReplacement(replaced) {
  /** @type {import("../../history/restore-version.js").UndoableChange[]} */
  const changes = [];
  for (const { path, version, hash } of replaced) {
    const { current: now, previousVersions } = await fetchFileHistory(path);
    if (now?.version !== version) continue;
    // If the replaced version was not retained, an older version may have the same content.
    const old = previousVersions.find((one) => one.hash === hash && one.until >= now.writtenAt);
    if (old) changes.push({ path, version, before: { version: old.version }, hasResolved: old.end === "given up" });
  }
  if (!changes.length) return;
  offerUndo(t`Replaced ${describeFiles(changes)}.`, import.meta.url, restoreReplacedFiles, changes);
}

/** @param {{path: string}[]} files */
const describeFiles = (files) => (files.length === 1 ? baseName(files[0].path) : formatCount(files.length, "file"));

/** @param {import("../../history/restore-version.js").UndoableChange[]} changes */
export async function restoreReplacedFiles(changes) {
  const restored = await runForEach(changes, revertChange);
  if (restored.length === 1) showNotice(t`Restored the previous version of ${describeFiles(restored)}.`);
  else if (restored.length) showNotice(t`Restored the previous versions of ${describeFiles(restored)}.`);
}
