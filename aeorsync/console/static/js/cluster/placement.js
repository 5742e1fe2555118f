/** Shows how much each node is assigned and has left to transfer, when policies limit the number of copies. */
import { getJson } from "../parts/api.js";
import { cardSection, statusBadge, dataTable } from "../parts/components.js";
import { h, repeatWhileVisible, replaceContent, softParagraph, strongText } from "../parts/dom.js";
import { refreshOnEvents } from "../parts/events.js";
import { formatCount, formatDuration, formatList, formatSize } from "../parts/formatting.js";
import { capitalize, nodeName } from "../parts/nodes.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").Placement} Placement @typedef {import("../api-types.js").NodePlacementStatus} NodePlacementStatus */

const POLL_INTERVAL_MS = 3000;

/** Creates a section that is hidden while it has no content. @param {AbortSignal} signal */
export function placementSection(signal) {
  const container = h("div", { hidden: true });
  const refresh = async () => {
    /** @type {Placement} */
    const placement = await getJson("/sync/placement", signal);
    const rules = placement.items.filter((rule) => rule.copies !== "all" || rule.zones.length);
    container.hidden = !rules.length && !placement.leaving.length;
    if (container.hidden) return;
    /** @type {{items: NodePlacementStatus[]}} */
    const { items } = await getJson("/sync/placement/nodes", signal);
    const work = new Map(items.map((one) => [one.node_id, one]));
    const rows = placement.items[0].nodes.map(({ node_id: node, name }) => [
      strongText(capitalize(nodeName(node, name))),
      formatList(rules.map((rule) => describeAssignedShare(rule, node))) || t`Everything`,
      placementStatusCell(work.get(node), placement.failed.includes(node)),
    ]);
    replaceContent(container, cardSection(t`Data placement`, [], dataTable([t`Node`, t`Assigned`, t`Status`], rows, t`Data placement`)));
  };
  const scheduleRefresh = refreshOnEvents(signal, /^(placement|reset)/, 250, refresh);
  repeatWhileVisible(POLL_INTERVAL_MS, signal, () => container.hidden || scheduleRefresh());
  scheduleRefresh();
  return container;
}

/** @param {Placement["items"][0]} rule @param {number} node */
function describeAssignedShare({ folders, nodes, partitions }, node) {
  const assigned = nodes.find((one) => one.node_id === node)?.copies ?? 0;
  return t`${Math.round((100 * assigned) / partitions.length)}% of ${formatList(folders.map((folder) => folder.replace(/\/\*\*$/, "") || "/"))}`;
}

/** @param {NodePlacementStatus | undefined} work @param {boolean} isReplaced */
function placementStatusCell(work, isReplaced) {
  if (isReplaced) return [statusBadge("bad", t`Offline`), detailText(t`Its copies are assigned to other nodes. Files that only it had are unavailable.`)];
  if (!work) return [statusBadge("off", t`No response`)];
  const { moves, leaving } = work;
  if (leaving.done && leaving.deleted)
    return [statusBadge("bad", t`Leaving`), detailText(t`Some deleted files or previous versions exist only on this node.`)];
  if (leaving.done) return [statusBadge("good", t`Safe to shut down`)];
  if (leaving.leaving) {
    const left = leaving.files ? t`${formatCount(leaving.files, "file")} (${formatSize(leaving.bytes)}) left to transfer.` : "";
    return [statusBadge("waiting", t`Leaving`), detailText(leaving.problem ? `${capitalize(leaving.problem)}.` : left)];
  }
  if (!moves.lacking) return [statusBadge("good", t`Up to date`)];
  const seconds = moves.bytes_per_s ? moves.lacking_bytes / moves.bytes_per_s : 0;
  const time = seconds > 1 ? t`, about ${formatDuration(seconds * 1000)} left` : "";
  const text = t`${formatCount(moves.lacking, "file")} (${formatSize(moves.lacking_bytes)}) to download${time}.`;
  return [statusBadge(moves.problem ? "bad" : "waiting", t`Downloading`), detailText(text), moves.problem && detailText(`${capitalize(moves.problem)}.`)];
}

/** @param {string} text */
const detailText = (text) => text && softParagraph(text);
