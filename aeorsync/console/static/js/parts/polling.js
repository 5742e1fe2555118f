/** Polls a route whose changes cause no event. */
import { getJson } from "./api.js";
import { repeatWhileVisible } from "./dom.js";
import { subscribeToEvents } from "./events.js";
import { t } from "./translation.js";

const POLL_INTERVAL_MS = 5000;
const RESPONSE_TIMEOUT_MS = 20_000;

/**
 * Calls `show` with the route's response now and periodically, or with the error if the request failed. The page must
 * then stop presenting the previous response as current. Returns a function that refreshes immediately.
 *
 * @template T
 * @param {string} url @param {AbortSignal} signal @param {(result: T | Error) => unknown} show
 * @returns {() => Promise<void>}
 */
export function pollJson(url, signal, show) {
  let lastSent = 0;
  let lastShown = 0;
  const refresh = async () => {
    const number = (lastSent += 1);
    const showUnlessOutdated = (/** @type {T | Error} */ result) => {
      if (signal.aborted || number < lastShown) return;
      lastShown = number;
      show(result);
    };
    const timer = setTimeout(() => showUnlessOutdated(new Error(t`The server is not responding.`)), RESPONSE_TIMEOUT_MS);
    const result = await getJson(url, signal).catch((error) => error);
    clearTimeout(timer);
    showUnlessOutdated(result);
  };
  subscribeToEvents(signal, ({ type }) => type === "reset" && refresh());
  repeatWhileVisible(POLL_INTERVAL_MS, signal, refresh);
  refresh();
  return refresh;
}
