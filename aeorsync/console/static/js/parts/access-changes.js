/** Sends requests that may take access away, and names the nodes that have not confirmed them. */
import { sendRequest } from "./api.js";
import { formatCount, formatList } from "./formatting.js";
import { showWarning } from "./notices.js";
import { t } from "./translation.js";

/** @typedef {{count: number, nodes: {name: string, reason: string}[]}} Unconfirmed */

/**
 * Like `requestJson`. The node waits briefly for the other nodes before it responds.
 *
 * @template T
 * @param {string} method @param {string} url @param {unknown} [json]
 * @returns {Promise<T>}
 */
export async function limitAccess(method, url, json) {
  const response = await sendRequest(method, url, { json, headers: { "X-Ack-Report": "1" } });
  /** @type {Unconfirmed | null} */
  const report = JSON.parse(response.headers.get("X-Unconfirmed") ?? "null");
  if (report?.count) showWarning(describeUnconfirmed(report));
  return response.json();
}

/** @param {Unconfirmed} report */
function describeUnconfirmed({ count, nodes }) {
  const names = nodes.map(describeNode);
  if (count > nodes.length) names.push(formatCount(count - nodes.length, "other node"));
  return t`Not confirmed by ${formatList(names)}. The previous access may still work there until the servers have synced.`;
}

/** @param {Unconfirmed["nodes"][number]} node */
function describeNode({ name, reason }) {
  if (reason === "offline") return t`${name} (not connected)`;
  if (reason === "paused") return t`${name} (paused)`;
  return reason === "indirect" ? t`${name} (no direct connection)` : t`${name} (no reply in time)`;
}
