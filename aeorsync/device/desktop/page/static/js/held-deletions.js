/** Deletions that exceed a folder's limit, and the two choices: restore the files, or delete them on the other side too. */
import { openFormDialog } from "/console/js/parts/dialogs.js";
import { h, paragraph, smallText, strongText } from "/console/js/parts/dom.js";
import { formatCount } from "/console/js/parts/formatting.js";
import { icon } from "/console/js/parts/icons.js";
import { showNotice } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { callPage } from "./session.js";

/** @param {import("./types.js").Folder} folder @param {import("./types.js").HeldDeletions} held */
export function heldDeletionsRow(folder, { side, count, can_release: canRelease }) {
  const files = formatCount(count, "file");
  const isKeptHere = side === "local";
  const restore = () => {
    const text = t`The deleted files are brought back, here and on the server. Changes to other files are kept.`;
    openFormDialog(t`Restore ${files}?`, [paragraph(text)], t`Restore`, async () => {
      await callPage("POST", "held/restore", folder.id, { side, count });
      showNotice(t`The files were restored.`);
    });
  };
  const release = () => {
    const text = isKeptHere ? t`They will be deleted from this computer too.` : t`They will be deleted from the server, and then from your other devices.`;
    const confirm = async () => {
      await callPage("POST", "held/release", folder.id, { side, count });
      showNotice(t`The files will be deleted with the next sync.`);
    };
    openFormDialog(t`Delete ${files}?`, [paragraph(text)], t`Delete`, confirm, { danger: true });
  };
  const detail = isKeptHere ? t`That is unusually many, so they are still on this computer.` : t`That may be a mistake, so this computer has not deleted them on the server.`;
  return h(
    "li",
    { class: "held-deletions" },
    icon("alert"),
    h(
      "span",
      { class: "grow" },
      strongText(isKeptHere ? t`${files} deleted on the server` : t`${files} deleted on this computer`),
      smallText(detail, !canRelease && t` The server seems to have been restored since.`),
    ),
    h(
      "span",
      { class: "row" },
      h("button", { class: "primary", "data-key": `restore-${side}`, onclick: restore }, t`Restore files`),
      canRelease && h("button", { class: "danger", "data-key": `release-${side}`, onclick: release }, isKeptHere ? t`Delete here too` : t`Delete on the server too`),
    ),
  );
}
