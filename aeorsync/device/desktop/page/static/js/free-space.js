/** "Free space": removes the excluded files that the server has unchanged, after a preview. */
import { asSentence } from "/console/js/parts/api.js";
import { doneFooter, openDialog, openFormDialog } from "/console/js/parts/dialogs.js";
import { h, isolatedText, listItem, listNote, paragraph, smallText, subheading } from "/console/js/parts/dom.js";
import { formatCount, formatSize } from "/console/js/parts/formatting.js";
import { t } from "/console/js/parts/translation.js";
import { callPage } from "./session.js";

/** @typedef {import("./types.js").FreedSpace} FreedSpace */

/** @param {import("./types.js").Folder} folder */
export async function previewFreeSpace(folder) {
  /** @type {FreedSpace} */
  const preview = await callPage("GET", "free-space", folder.id);
  if (!preview.files) return showResult(t`Nothing to remove`, t`This computer has no excluded files that the server has unchanged.`, preview);
  const text = t`${formatCount(preview.files, "excluded file")} (${formatSize(preview.size)}) can be removed from this computer. The server has the same content and keeps it.`;
  openFormDialog(t`Free space in ${folder.name}`, [paragraph(text), ...keptFiles(preview)], t`Remove from this computer`, async () => {
    /** @type {FreedSpace} */
    const result = await callPage("POST", "free-space", folder.id);
    const title = result.files ? t`Space freed` : t`Nothing was removed`;
    showResult(title, t`Removed ${formatCount(result.files, "file")} (${formatSize(result.size)}) from this computer.`, result);
  });
}

/** @param {string} title @param {string} text @param {FreedSpace} result */
function showResult(title, text, result) {
  openDialog(title, (close) => [paragraph(text), ...keptFiles(result), doneFooter(close)]);
}

/** @param {FreedSpace} result */
function keptFiles({ kept, kept_count: count }) {
  if (!count) return [];
  const rows = kept.map(({ name, why }) => listItem(isolatedText(name), smallText(asSentence(why))));
  const more = count > kept.length && listNote(t`${formatCount(count - kept.length, "file")} not shown`);
  return [subheading(t`Kept on this computer: ${formatCount(count, "file")}`), h("ul", { class: "kept-files", tabindex: 0 }, rows, more)];
}
