/** How the node is: a sentence, its reasons, what can be done about them, and how full the disk is. */
import { visible } from "../files/names.js";
import { state } from "../parts/bits.js";
import { h } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { t } from "../parts/texts.js";
import { count, list, long, size, some } from "../parts/words.js";

/** @typedef {import("../shapes.js").Stats} Stats @typedef {import("../shapes.js").Task} Task */
/** @typedef {{text: string, href?: string, label?: string}} Reason */

const MAX_NAMED = 5;

/** @param {Stats} stats @param {Task[]} tasks */
export function health(stats, tasks) {
  const { identity, counts, sizes, memory } = stats;
  const reasons = reasonsOf(stats, tasks);
  const isFull = stats.health.status !== "healthy";
  const own = sizes.chunk_bytes + sizes.metadata_bytes;
  const fact = (/** @type {string} */ name, /** @type {string} */ value) =>
    h("div", null, h("dt", null, name), h("dd", null, value));
  return h(
    "section",
    { class: "card health" },
    h(
      "header",
      null,
      h("h2", null, t`This node`),
      reasons.length ? state(isFull ? "bad" : "waiting", t`Needs a look`) : state("good", t`All is well`),
    ),
    reasons.map(({ text, href, label }) =>
      h("p", { class: "hint" }, icon("alert"), h("span", null, text), href && h("a", { class: "button", href }, label)),
    ),
    room(own, sizes.disk_total, sizes.disk_free),
    h(
      "dl",
      { class: "facts" },
      fact(t`Files and folders`, count(counts.entries - counts.system_entries)),
      fact(t`Snapshots`, count(counts.snapshots)),
      fact(t`Memory`, size(memory.resident_bytes)),
      fact(t`Running for`, long(identity.uptime_ms)),
      fact(t`Version`, identity.version),
    ),
  );
}

/** @param {Stats} stats @param {Task[]} tasks @returns {Reason[]} */
function reasonsOf({ sizes, health: { status, unhealthy_peers: away, laggy_peers: late } }, tasks) {
  /** @type {Reason[]} */
  const reasons = [];
  const left = t`${size(sizes.disk_free)} are left on the disk.`;
  if (status === "unhealthy")
    reasons.push({ text: t`${left} New files are refused soon. Free space below, or move to a larger disk.` });
  if (status === "degraded") reasons.push({ text: t`${left} Free space below before it is full.` });
  const cluster = { href: "#/cluster", label: t`See why` };
  if (away) reasons.push({ text: t`${some(away, "node")} can give this one nothing at the moment.`, ...cluster });
  if (late) reasons.push({ text: t`Changes of ${some(late, "node")} come late.`, ...cluster });
  const check = tasks.find((task) => task.task_type === "verify" && task.result);
  const lost = Number(check?.result?.damaged_chunks ?? 0) - Number(check?.result?.recovered_chunks ?? 0);
  const files = /** @type {string[]} */ (check?.result?.unreadable_files ?? []);
  const verify = t`For details, stop the node and run “aeorsync verify -D DATA”.`;
  if (lost) {
    const damaged = t`${some(lost, "piece")} of files were damaged, and no other node had them.`;
    const shown = files.slice(0, MAX_NAMED).map(visible);
    const more = files.length > MAX_NAMED ? [t`${count(files.length - MAX_NAMED)} more`] : [];
    const unreadable = files.length ? t`Unreadable: ${list([...shown, ...more])}.` : "";
    reasons.push({ text: [damaged, unreadable, verify].filter(Boolean).join(" ") });
  }
  const records = Number(check?.result?.damaged_nodes ?? 0);
  if (records) reasons.push({ text: `${t`The database has damaged records (${records})`}. ${verify}` });
  return reasons;
}

/** @param {number} own @param {number} total @param {number} free */
function room(own, total, free) {
  const others = Math.max(0, total - free - own);
  const share = (/** @type {string} */ kind, /** @type {number} */ bytes) => {
    const part = h("i", { class: kind });
    part.style.flexGrow = String(bytes / total);
    return part;
  };
  const legend = (/** @type {string} */ kind, /** @type {string} */ what, /** @type {number} */ bytes) =>
    h("li", null, h("i", { class: kind }), `${what} ${size(bytes)}`);
  return h(
    "div",
    { class: "room" },
    h(
      "div",
      { class: "room-bar", "aria-hidden": "true" },
      share("own", own),
      share("others", others),
      share("free", free),
    ),
    h(
      "ul",
      { "aria-label": t`Disk of ${size(total)}` },
      legend("own", t`These files`, own),
      legend("others", t`Other things`, others),
      legend("free", t`Free`, free),
    ),
  );
}
