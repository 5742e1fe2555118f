/** The unresolved conflicts, fetched once and shared by all views. */
import { get } from "./api.js";
import { gathered, listen } from "./live.js";
import { problem } from "./notices.js";

/** @typedef {{items: import("../shapes.js").Conflict[], more: boolean}} Waiting */

const AT_MOST = 100;

/** @type {Set<(waiting: Waiting) => void>} */
const watchers = new Set();
/** @type {Waiting | null} */
let known = null;

/** Starts tracking conflicts, refreshing on events. @param {AbortSignal} signal */
export function follow(signal) {
  const look = async () => {
    known = /** @type {Waiting} */ (await get(`/sync/conflicts?limit=${AT_MOST}`, signal));
    for (const show of watchers) show(known);
  };
  const soon = gathered(400, () => look().catch(problem));
  listen(signal, ({ type }) => /^(conflicts|entries|versions_restored|reset)/.test(type) && soon());
  look().catch(problem);
}

/** @param {AbortSignal} signal @param {(waiting: Waiting) => void} show called now, if they are known, and on each change */
export function watchConflicts(signal, show) {
  watchers.add(show);
  signal.addEventListener("abort", () => watchers.delete(show));
  if (known) show(known);
}

/** Formats the count: "7", or "100+" if the list is truncated. @param {Waiting} waiting */
export const counted = ({ items, more }) => `${items.length}${more ? "+" : ""}`;
