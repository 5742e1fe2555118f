/** The node's list of what needs the user's attention, fetched once and shared by all views. */
import { getJson } from "./api.js";
import { repeatWhileVisible } from "./dom.js";
import { refreshOnEvents } from "./events.js";

/** @typedef {{id: string, kind: string, text: string, command: string}} AttentionItem */

/** Backups, free disk space and certificates change without an event. */
const POLL_INTERVAL_MS = 60_000;
const EVENT_DELAY_MS = 2000;

/** @type {Set<(items: AttentionItem[]) => void>} */
const watchers = new Set();
/** @type {AttentionItem[] | null} */
let latestItems = null;

/** Fetches the list, and passes it to all watchers. */
export async function refreshAttention() {
  /** @type {{items: AttentionItem[]}} */
  const { items } = await getJson("/attention");
  latestItems = items;
  for (const show of watchers) show(items);
}

/** Keeps the list up to date. After a failed request, the previous list stays until the next one. @param {AbortSignal} signal */
export function startTrackingAttention(signal) {
  const refresh = () => refreshAttention().catch(() => {});
  refreshOnEvents(signal, /^(entries|versions_restored|peers|tasks_completed|reset)/, EVENT_DELAY_MS, refresh);
  repeatWhileVisible(POLL_INTERVAL_MS, signal, refresh);
  refresh();
}

/** @param {AbortSignal} signal @param {(items: AttentionItem[]) => void} show called immediately if the list is loaded, and on each refresh */
export function watchAttention(signal, show) {
  watchers.add(show);
  signal.addEventListener("abort", () => watchers.delete(show));
  if (latestItems) show(latestItems);
}
