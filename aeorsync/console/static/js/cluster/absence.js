/** Lets the user keep or delete files that other nodes deleted and forgot while this node was offline. */
import { postJson } from "../parts/api.js";
import { openDialog } from "../parts/dialogs.js";
import { footerRow, h, listItem, paragraph, plainButton, softParagraph } from "../parts/dom.js";
import { formatCount, formatDate } from "../parts/formatting.js";
import { notifyPeersChanged } from "../parts/nodes.js";
import { showNotice, withBusyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").Absence & {apart?: boolean}} Absence */

/** Describes how many files are affected. @param {Absence} absence */
export function describeAbsence({ since, files, apart }) {
  if (files === null) return t`Offline since ${formatDate(since)}. Another node must respond before the deleted files can be identified.`;
  if (apart) return t`This node was in a cluster of its own. Only one side has deleted ${formatCount(files, "file")}.`;
  return files === 1
    ? t`Offline since ${formatDate(since)}. 1 file that was deleted on other nodes is still on this node.`
    : t`Offline since ${formatDate(since)}. ${formatCount(files, "file")} that were deleted on other nodes are still on this node.`;
}

/** @param {Absence} absence */
export function openAbsenceDialog(absence) {
  const { examples, files } = absence;
  const more = (files ?? 0) - examples.length;
  openDialog(
    t`Deleted while this node was offline`,
    (close) => {
      const decide = (/** @type {"keep" | "delete"} */ choice) =>
        withBusyButton(async () => {
          const { deleted } = await postJson("/sync/absence", { files: choice });
          close();
          showNotice(
            choice === "keep"
              ? t`The files are kept and will be restored on all nodes.`
              : t`Deleted ${formatCount(deleted, "file")} on this node. You can restore deleted files on the Files page.`,
          );
          notifyPeersChanged();
        });
      return [
        paragraph(describeAbsence(absence)),
        examples.length > 0 && h("ul", { class: "paths", tabindex: 0 }, examples.map((path) => listItem(path))),
        more > 0 && examples.length > 0 && softParagraph(t`and ${formatCount(more, "other")}`),
        softParagraph(t`This node will not sync until you decide. Files edited on this node in the meantime are kept either way.`),
        footerRow(
          plainButton(decide("keep"), t`Keep them on all nodes`),
          h("button", { class: "primary", disabled: files === null, onclick: decide("delete") }, absence.apart ? t`Delete them on all nodes` : t`Delete them on this node`),
        ),
      ];
    },
    { wide: true },
  );
}
