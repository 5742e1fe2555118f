/** Loads a folder's timeline page by page, and keeps it up to date. */
import { homeHeaders } from "../files/places.js";
import { encodePath, getJson, nullIfNotFound } from "../parts/api.js";
import { replaceContent } from "../parts/dom.js";
import { subscribeToEvents } from "../parts/events.js";
import { isWithin } from "../parts/formatting.js";
import { showError, withBusyButton } from "../parts/notices.js";

/**
 * @typedef {NonNullable<import("../api-types.js").Version["author"]> & {is_link?: boolean}} Author
 * @typedef {{path: string, renamed_to: string | null, current_path: string | null}} TimelineFile
 *
 * @typedef {object} TimelineDetail
 * @property {string} action
 * @property {Author | null} author
 * @property {number} ended_at
 * @property {number} count
 * @property {string} folder
 * @property {string | null} renamed_to
 * @property {TimelineFile[]} files
 * @property {boolean} is_damage
 *
 * @typedef {object} TimelineEntry
 * @property {number} began_at
 * @property {number | null} restore_at
 * @property {Author[]} authors
 * @property {number} added
 * @property {number} changed
 * @property {number} renamed
 * @property {number} deleted
 * @property {number} restored
 * @property {string | null} damage
 * @property {string[]} examples
 * @property {TimelineDetail[]} details
 *
 * @typedef {{entries: TimelineEntry[], next: number | null}} TimelinePage
 */

const MIN_REFRESH_DELAY_MS = 1000;
/** A refresh waits this many times as long as the last one took, so that an open page cannot keep the node busy. */
const REFRESH_DELAY_FACTOR = 10;
const ROWS = ".lines > li";

/**
 * Renders a timeline into a container, and again whenever it changes.
 *
 * @param {HTMLElement} container @param {string} path
 * @param {(page: TimelinePage, loadEarlier: (event: Event) => unknown) => import("../parts/dom.js").Child[]} render
 * @param {{signal: AbortSignal, details?: boolean, isHome?: boolean}} options
 */
export async function followTimeline(container, path, render, { signal, details = false, isHome = false }) {
  /** @type {TimelinePage} */
  let shown = { entries: [], next: null };
  let delayMs = MIN_REFRESH_DELAY_MS;
  let isStale = false;
  let isRefreshing = true;
  const draw = () => replaceContent(container, render(shown, withBusyButton(loadEarlier)));
  const loadEarlier = async () => {
    const before = shown.next;
    const page = await fetchPage(path, before, details, isHome, signal);
    if (shown.next !== before) return; // a refresh has replaced the entries that this page follows
    const rowCount = container.querySelectorAll(ROWS).length;
    shown = { entries: [...shown.entries, ...page.entries], next: page.next };
    draw();
    container.querySelectorAll(ROWS)[rowCount]?.querySelector("a")?.focus();
  };
  const refresh = async () => {
    const started = performance.now();
    isStale = false;
    try {
      const page = await fetchPage(path, null, details, isHome, signal);
      shown = withEarlierEntries(page, shown);
      draw();
    } finally {
      delayMs = Math.max(MIN_REFRESH_DELAY_MS, REFRESH_DELAY_FACTOR * (performance.now() - started));
      isRefreshing = false;
      if (isStale) scheduleRefresh();
    }
  };
  const scheduleRefresh = () => {
    isStale = true;
    if (isRefreshing) return;
    isRefreshing = true;
    setTimeout(() => signal.aborted || refresh().catch(showError), delayMs);
  };
  const isInside = (/** @type {{path: string}} */ one) => isWithin(one.path, path);
  subscribeToEvents(signal, ({ type, payload }) => {
    if (payload.entries?.some(isInside) || /^(versions_restored|versions_promoted|reset)/.test(type)) scheduleRefresh();
  });
  await refresh();
}

/**
 * Appends the earlier entries that were already loaded to a new first page, unless that would leave a gap.
 *
 * @param {TimelinePage} first @param {TimelinePage} shown @returns {TimelinePage}
 */
function withEarlierEntries(first, shown) {
  const last = shown.entries.findIndex((entry) => entry.began_at === first.next);
  return last < 0 ? first : { entries: [...first.entries, ...shown.entries.slice(last + 1)], next: shown.next };
}

/** @param {string} path @param {number | null} before @param {boolean} details @param {boolean} isHome @param {AbortSignal} signal @returns {Promise<TimelinePage>} */
async function fetchPage(path, before, details, isHome, signal) {
  const page = await getJson(`/versions/timeline${encodePath(path)}?details=${details}${before === null ? "" : `&before=${before}`}`, signal, homeHeaders(isHome)).catch(nullIfNotFound);
  return page ?? { entries: [], next: null };
}
