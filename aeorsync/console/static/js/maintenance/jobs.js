/** Names and descriptions of background jobs. */
import { formatCount, formatSize } from "../parts/formatting.js";
import { t } from "../parts/translation.js";

/** @type {Record<string, {name: string, description: string}>} */
export const JOBS = {
  snapshot: { name: t`Create snapshot`, description: t`Saves the current state of all files if anything has changed since the last snapshot.` },
  verify: { name: t`Verify all files`, description: t`Reads all stored data and repairs damage with copies from other nodes.` },
  gc: { name: t`Free up space`, description: t`Reclaims the space used by unreferenced data.` },
  cleanup: {
    name: t`Remove expired items`,
    description: t`Removes expired snapshots, sessions and keys.`,
  },
  reindex: { name: t`Reindex`, description: t`Has no effect. Provided for compatibility with AeorDB clients.` },
};

/** @param {string} job */
export const jobName = (job) => JOBS[job]?.name ?? job;

/** Describes the result of a task. @param {Record<string, unknown> | null} result */
export function describeTaskResult(result) {
  const figure = (/** @type {string} */ name) => Number(result?.[name] ?? 0);
  if (!result) return "";
  if ("damaged_chunks" in result) {
    const left = figure("damaged_chunks") - figure("recovered_chunks");
    if (left) return t`${formatCount(left, "damaged chunk")} not found on any reachable node`;
    if (figure("damaged_nodes")) return t`The database has damaged records (${figure("damaged_nodes")})`;
    return figure("damaged_chunks")
      ? t`${formatCount(figure("damaged_chunks"), "damaged chunk")} repaired`
      : t`No damage found`;
  }
  if (result.held_back) return String(result.held_back);
  if ("freed_bytes" in result)
    return figure("freed_bytes") ? t`${formatSize(figure("freed_bytes"))} freed` : t`Nothing to free`;
  if ("snapshots_pruned" in result)
    return figure("snapshots_pruned")
      ? t`${formatCount(figure("snapshots_pruned"), "old snapshot")} removed`
      : t`Nothing to remove`;
  if ("snapshot" in result) return result.snapshot ? t`Created` : t`No changes`;
  return "";
}
