/** Maintenance actions and their descriptions. */
import { requestJson } from "../parts/api.js";
import { cardSection } from "../parts/components.js";
import { openDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, footerRow, formButton, h, lineList, listItem, plainButton, replaceContent, softParagraph, strongText, titleAndDetail } from "../parts/dom.js";
import { formatCount, formatSize } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { busyButton, showError, showNotice, withBusyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { JOBS } from "./jobs.js";

/** @param {() => unknown} onStarted */
export function toolsSection(onStarted) {
  const start = async (/** @type {string} */ task, /** @type {object} */ json = {}) => {
    await requestJson("POST", `/system/tasks/${task}`, task === "gc" ? { json } : {});
    showNotice(t`The task has started and will continue if you leave this page.`);
    onStarted();
  };
  /** @type {[string, string, string, import("../parts/icons.js").IconName, () => Promise<unknown>][]} */
  const rows = [
    [JOBS.verify.name, JOBS.verify.description, t`Verify`, "check", () => start("verify")],
    [JOBS.gc.name, JOBS.gc.description, t`Estimate`, "trash", () => openGarbageCollectionDialog(start)],
    [
      t`Compare with other nodes`,
      t`Finds and transfers data that a node missed during syncing.`,
      t`Compare`,
      "cluster",
      repairFromPeers,
    ],
  ];
  return cardSection(
    t`Tools`,
    [],
    lineList(
      rows.map(([name, description, label, iconName, action]) =>
        listItem(
          icon(iconName),
          titleAndDetail(name, description),
          busyButton(action, { "aria-label": `${label}: ${name}`, "data-key": name }, label),
        ),
      ),
    ),
  );
}

async function repairFromPeers() {
  /** @type {{results: {node_id: number, ok: boolean, keys_repaired: number}[], skipped: object[]}} */
  const { results, skipped } = await requestJson("POST", "/sync/repair");
  const failed = results.filter(({ ok }) => !ok);
  const repairedCount = results.reduce((sum, { keys_repaired: keys }) => sum + keys, 0);
  if (failed.length)
    throw new Error(t`${formatCount(failed.length, "node")} could not be compared. See Nodes for details.`);
  if (!results.length) return showNotice(skipped.length ? t`No other nodes are reachable.` : t`There are no other nodes.`);
  const fetched = repairedCount ? t`Downloaded ${formatCount(repairedCount, "file")} missing from this node.` : "";
  const skippedText = skipped.length ? t`${formatCount(skipped.length, "node")} could not be contacted.` : "";
  const found = [fetched, skippedText].filter(Boolean).join(" ") || t`No files are missing from this node.`;
  showNotice(t`Compared with ${formatCount(results.length, "node")}. ${found}`);
}

/** Previews how much space would be freed. @param {(task: string, json: object) => Promise<void>} start */
async function openGarbageCollectionDialog(start) {
  const dryRun = (/** @type {boolean} */ deleted) => requestJson("POST", `/system/gc?dry_run=true&deleted=${deleted}`);
  const estimate = h("p", { role: "status" });
  const free = formButton(t`Free up now`);
  const purgeCheckbox = checkboxInput();
  const draw = async () => {
    free.disabled = true;
    const { reclaimed_bytes: bytes, held_back: reason, has_clones: hasClones } = await dryRun(purgeCheckbox.checked);
    const amount = hasClones ? t`Up to ${formatSize(bytes)} can be freed.` : t`${formatSize(bytes)} can be freed.`;
    replaceContent(
      estimate,
      bytes ? strongText(amount) : t`There is no space to free right now.`,
      reason && ` ${reason}`,
    );
    free.disabled = !bytes;
  };
  purgeCheckbox.onchange = () => draw().catch(showError);
  await draw();
  openDialog(t`Free up space`, (close) => {
    free.onclick = withBusyButton(() => start("gc", { deleted: purgeCheckbox.checked }).then(close));
    return [
      estimate,
      checkboxField(purgeCheckbox, t`Also purge deleted files and previous versions`),
      softParagraph(t`Purged files are lost, unless a snapshot or another node still has them.`),
      footerRow(plainButton(close, t`Cancel`), free),
    ];
  });
}
