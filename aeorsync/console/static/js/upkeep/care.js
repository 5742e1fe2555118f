/** What somebody can do for the node, each with what it is good for. */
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
    note(t`It has begun, and goes on when you leave this page.`);
    begun();
  };
  /** @type {[string, string, string, import("../parts/icons.js").IconName, () => Promise<unknown>][]} */
  const rows = [
    [JOBS.verify.name, JOBS.verify.why, t`Check`, "check", () => start("verify")],
    [JOBS.gc.name, JOBS.gc.why, t`See how much`, "trash", () => preview(start)],
    [
      t`Compare with the other nodes`,
      t`Finds what one of them lacks although it was told, and brings it.`,
      t`Compare`,
      "cluster",
      compare,
    ],
  ];
  return section(
    t`Care`,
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
    throw new Error(t`${some(failed.length, "node")} could not be compared. The page Cluster tells why.`);
  if (!results.length) return note(skipped.length ? t`No other node can be reached.` : t`There is no other node.`);
  const fetched = mended ? t`${some(mended, "file")} came that this one lacked.` : "";
  const unasked = skipped.length ? t`${some(skipped.length, "node")} could not be asked.` : "";
  const found = [fetched, unasked].filter(Boolean).join(" ") || t`This one lacks nothing.`;
  note(t`Compared with ${some(results.length, "node")}. ${found}`);
}

/** Tells what would be freed before anything is. @param {(task: string, json: object) => Promise<void>} start */
async function preview(start) {
  const look = (/** @type {boolean} */ deleted) => call("POST", `/system/gc?dry_run=true&deleted=${deleted}`);
  const told = h("p", { role: "status" });
  const free = h("button", { class: "primary" }, t`Free it`);
  const also = h("input", { type: "checkbox" });
  const draw = async () => {
    free.disabled = true;
    const { reclaimed_bytes: bytes, held_back: why } = await look(also.checked);
    refill(
      told,
      bytes ? h("strong", null, t`${size(bytes)} can be freed.`) : t`There is nothing to free at the moment.`,
      why && ` ${why}`,
    );
    free.disabled = !bytes;
  };
  also.onchange = () => draw().catch(problem);
  await draw();
  open(t`Free space`, (close) => {
    free.onclick = doing(() => start("gc", { deleted: also.checked }).then(close));
    return [
      told,
      h("label", { class: "check" }, also, t`Also deleted files and earlier versions`),
      h("p", { class: "soft" }, t`They can then be brought back only from snapshots and other nodes.`),
      h("footer", null, h("button", { onclick: close }, t`Cancel`), free),
    ];
  });
}
