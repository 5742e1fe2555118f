/** Maintenance actions and their descriptions. */
import { call } from "../parts/api.js";
import { section } from "../parts/bits.js";
import { open } from "../parts/dialogs.js";
import { h, refill } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { doing, note, problem } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { size, some } from "../parts/words.js";
import { JOBS } from "./jobs.js";

/** @param {() => unknown} begun */
export function care(begun) {
  const start = async (/** @type {string} */ task, /** @type {object} */ json = {}) => {
    await call("POST", `/system/tasks/${task}`, task === "gc" ? { json } : {});
    note(t`The task has started and will continue if you leave this page.`);
    begun();
  };
  /** @type {[string, string, string, import("../parts/icons.js").IconName, () => Promise<unknown>][]} */
  const rows = [
    [JOBS.verify.name, JOBS.verify.why, t`Verify`, "check", () => start("verify")],
    [JOBS.gc.name, JOBS.gc.why, t`Estimate`, "trash", () => preview(start)],
    [
      t`Compare with other nodes`,
      t`Finds and transfers data that a node missed during syncing.`,
      t`Compare`,
      "cluster",
      compare,
    ],
  ];
  return section(
    t`Tools`,
    [],
    h(
      "ul",
      { class: "lines" },
      rows.map(([name, why, label, picture, go]) =>
        h(
          "li",
          null,
          icon(picture),
          h("div", { class: "grow" }, h("strong", null, name), h("small", null, why)),
          h("button", { "aria-label": `${label}: ${name}`, "data-key": name, onclick: doing(go) }, label),
        ),
      ),
    ),
  );
}

async function compare() {
  /** @type {{results: {node_id: number, ok: boolean, keys_repaired: number}[], skipped: object[]}} */
  const { results, skipped } = await call("POST", "/sync/repair");
  const failed = results.filter(({ ok }) => !ok);
  const mended = results.reduce((sum, { keys_repaired: keys }) => sum + keys, 0);
  if (failed.length)
    throw new Error(t`${some(failed.length, "node")} could not be compared. See the Cluster page for details.`);
  if (!results.length) return note(skipped.length ? t`No other nodes are reachable.` : t`There are no other nodes.`);
  const fetched = mended ? t`Downloaded ${some(mended, "file")} missing from this node.` : "";
  const unasked = skipped.length ? t`${some(skipped.length, "node")} could not be contacted.` : "";
  const found = [fetched, unasked].filter(Boolean).join(" ") || t`No files are missing from this node.`;
  note(t`Compared with ${some(results.length, "node")}. ${found}`);
}

/** Previews how much space would be freed. @param {(task: string, json: object) => Promise<void>} start */
async function preview(start) {
  const look = (/** @type {boolean} */ deleted) => call("POST", `/system/gc?dry_run=true&deleted=${deleted}`);
  const told = h("p", { role: "status" });
  const free = h("button", { class: "primary" }, t`Free up now`);
  const also = h("input", { type: "checkbox" });
  const draw = async () => {
    free.disabled = true;
    const { reclaimed_bytes: bytes, held_back: why } = await look(also.checked);
    refill(
      told,
      bytes ? h("strong", null, t`${size(bytes)} can be freed.`) : t`There is no space to free right now.`,
      why && ` ${why}`,
    );
    free.disabled = !bytes;
  };
  also.onchange = () => draw().catch(problem);
  await draw();
  open(t`Free up space`, (close) => {
    free.onclick = doing(() => start("gc", { deleted: also.checked }).then(close));
    return [
      told,
      h("label", { class: "check" }, also, t`Also purge deleted files and previous versions`),
      h("p", { class: "soft" }, t`Purged files can be restored only from snapshots or other nodes.`),
      h("footer", null, h("button", { onclick: close }, t`Cancel`), free),
    ];
  });
}
