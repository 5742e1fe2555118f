/** Node health: status, causes, remedies and disk usage. */
import { displayName } from "../files/names.js";
import { statusBadge } from "../parts/components.js";
import { copyableText } from "../parts/dialogs.js";
import { h, linkButton, listItem } from "../parts/dom.js";
import { formatCount, formatDuration, formatList, formatNumber, formatSize } from "../parts/formatting.js";
import { warningHint } from "../parts/icons.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").Stats} Stats @typedef {import("../api-types.js").Task} Task */
/** @typedef {import("../parts/attention.js").AttentionItem} AttentionItem */
/** @typedef {{text: string, href?: string, label?: string}} HealthWarning */

const MAX_NAMED_FILES = 5;

/** @param {Stats} stats @param {Task[]} tasks @param {AttentionItem[]} attention */
export function healthSection(stats, tasks, attention) {
  const { identity, counts, sizes, memory } = stats;
  const reasons = healthWarnings(stats, tasks);
  const damage = attention.filter(({ kind }) => kind === "damage");
  const isSerious = damage.length > 0 || stats.health.status !== "healthy";
  const nodeBytes = sizes.chunk_bytes + sizes.metadata_bytes;
  const statistic = (/** @type {string} */ name, /** @type {string} */ value) =>
    h("div", null, h("dt", null, name), h("dd", null, value));
  return h(
    "section",
    { class: "card health" },
    h(
      "header",
      null,
      h("h2", null, t`This node`),
      isSerious || reasons.length ? statusBadge(isSerious ? "bad" : "waiting", t`Needs attention`) : statusBadge("good", t`Healthy`),
    ),
    damage.flatMap(({ text, command }) => [warningHint(h("span", { lang: "en" }, text)), command && copyableText(command, t`Command`)]),
    reasons.map(({ text, href, label }) =>
      warningHint(h("span", null, text), href && linkButton(href, label)),
    ),
    diskUsageBar(nodeBytes, sizes.disk_total, sizes.disk_free),
    h(
      "dl",
      { class: "facts" },
      statistic(t`Files and folders`, formatNumber(counts.entries - counts.system_entries)),
      sizes.cloned_bytes ? statistic(t`Shared with synced folders`, formatSize(sizes.cloned_bytes)) : null,
      statistic(t`Snapshots`, formatNumber(counts.snapshots)),
      statistic(t`Memory`, formatSize(memory.resident_bytes)),
      statistic(t`Uptime`, formatDuration(identity.uptime_ms)),
      statistic(t`Version`, identity.version),
    ),
  );
}

/** @param {Stats} stats @param {Task[]} tasks @returns {HealthWarning[]} */
function healthWarnings({ sizes, health: { status, unhealthy_peers: unhealthyPeers, laggy_peers: laggingPeers } }, tasks) {
  /** @type {HealthWarning[]} */
  const reasons = [];
  if (status !== "healthy") reasons.push({ text: t`${formatSize(sizes.disk_free)} of disk space left.`, href: "#/attention", label: t`View details` });
  const cluster = { href: "#/cluster", label: t`View details` };
  if (unhealthyPeers) reasons.push({ text: t`This node cannot currently pull from ${formatCount(unhealthyPeers, "node")}.`, ...cluster });
  if (laggingPeers) reasons.push({ text: t`Changes from ${formatCount(laggingPeers, "node")} are delayed.`, ...cluster });
  const check = tasks.find((task) => task.task_type === "verify" && task.result);
  const lost = Number(check?.result?.damaged_chunks ?? 0) - Number(check?.result?.recovered_chunks ?? 0);
  const files = /** @type {string[]} */ (check?.result?.unreadable_files ?? []);
  const verify = t`For details, stop the node and run “aeorsync verify -D DATA”.`;
  if (lost) {
    const damaged = t`${formatCount(lost, "damaged chunk")} could not be repaired, because no reachable node had a copy.`;
    const shown = files.slice(0, MAX_NAMED_FILES).map(displayName);
    const more = files.length > MAX_NAMED_FILES ? [t`${formatNumber(files.length - MAX_NAMED_FILES)} more`] : [];
    const unreadable = files.length ? t`Unreadable: ${formatList([...shown, ...more])}.` : "";
    reasons.push({ text: [damaged, unreadable, verify].filter(Boolean).join(" ") });
  }
  const records = Number(check?.result?.damaged_nodes ?? 0);
  if (records) reasons.push({ text: `${t`The database has damaged records (${records})`}. ${verify}` });
  return reasons;
}

/** @param {number} nodeBytes @param {number} total @param {number} free */
function diskUsageBar(nodeBytes, total, free) {
  const others = Math.max(0, total - free - nodeBytes);
  const share = (/** @type {string} */ kind, /** @type {number} */ bytes) => {
    const part = h("i", { class: kind });
    part.style.flexGrow = String(bytes / total);
    return part;
  };
  const legend = (/** @type {string} */ kind, /** @type {string} */ what, /** @type {number} */ bytes) =>
    listItem(h("i", { class: kind }), `${what} ${formatSize(bytes)}`);
  return h(
    "div",
    { class: "room" },
    h(
      "div",
      { class: "room-bar", "aria-hidden": "true" },
      share("own", nodeBytes),
      share("others", others),
      share("free", free),
    ),
    h(
      "ul",
      { "aria-label": t`${formatSize(total)} disk` },
      legend("own", t`Node data`, nodeBytes),
      legend("others", t`Other data`, others),
      legend("free", t`Free`, free),
    ),
  );
}
