/** What the node does in the background, by name, and what each is good for. */
import { t } from "../parts/texts.js";
import { size, some } from "../parts/words.js";

/** @type {Record<string, {name: string, why: string}>} */
export const JOBS = {
  snapshot: { name: t`Take a snapshot`, why: t`Keeps all files as they are, if anything changed since the last.` },
  verify: { name: t`Check every file`, why: t`Reads all that is stored, and mends damage with the help of other nodes.` },
  gc: { name: t`Free space`, why: t`Gives back the room of what nothing refers to any more.` },
  cleanup: {
    name: t`Forget what outlived its time`,
    why: t`Old snapshots, sign-ins and keys go when their time is over.`,
  },
  reindex: { name: t`Reindex`, why: t`Does nothing here. It is for programs made for AeorDB.` },
};

/** @param {string} job */
export const jobName = (job) => JOBS[job]?.name ?? job;

/** What came of a task, as a sentence. @param {Record<string, unknown> | null} result */
export function outcome(result) {
  const figure = (/** @type {string} */ name) => Number(result?.[name] ?? 0);
  if (!result) return "";
  if ("damaged_chunks" in result) {
    const left = figure("damaged_chunks") - figure("recovered_chunks");
    if (left) return t`${some(left, "damaged piece")} that no other node had`;
    if (figure("damaged_nodes")) return t`The database has damaged records (${figure("damaged_nodes")})`;
    return figure("damaged_chunks")
      ? t`${some(figure("damaged_chunks"), "damaged piece")} mended`
      : t`Everything is sound`;
  }
  if (result.held_back) return String(result.held_back);
  if ("freed_bytes" in result)
    return figure("freed_bytes") ? t`${size(figure("freed_bytes"))} freed` : t`Nothing to free`;
  if ("snapshots_pruned" in result)
    return figure("snapshots_pruned")
      ? t`${some(figure("snapshots_pruned"), "old snapshot")} forgotten`
      : t`Nothing to forget`;
  if ("snapshot" in result) return result.snapshot ? t`Taken` : t`Nothing had changed`;
  return "";
}
