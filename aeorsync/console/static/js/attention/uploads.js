/** The dialog in which the owner hides the new paths of vanished items, and resumes their denied reader. */
import { getJson, hasStatus } from "../parts/api.js";
import { formField, openFormDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, h, isolatedText, paragraph, replaceContent, softParagraph, titleAndDetail } from "../parts/dom.js";
import { formatAbsoluteTime, formatCount, formatNumber, formatRelativeTime } from "../parts/formatting.js";
import { t } from "../parts/translation.js";

/** @typedef {{path: string, is_folder: boolean, is_new: boolean, is_deleted: boolean, files: number, uploaded_at: number}} Upload */
/** @typedef {{since: number, uploads: Upload[], more: number, state: string}} Uploads */

/** @param {Upload} upload */
function describe({ is_folder: isFolder, is_new: isNew, is_deleted: isDeleted, files, uploaded_at: uploadedAt }) {
  const when = formatRelativeTime(uploadedAt);
  if (isDeleted && isFolder) return t`Deleted folder with ${formatCount(files, "file")}, still in the history, ${when}`;
  if (isDeleted) return t`Deleted file, still in the history, ${when}`;
  if (isFolder) return t`New folder with ${formatCount(files, "file")}, ${when}`;
  return isNew ? t`New file, ${when}` : t`Changed file, ${when}`;
}

/** @param {Uploads} reply @param {string[]} checked */
function uploadChoices({ since, uploads, more }, checked) {
  const start = formatAbsoluteTime(since);
  if (!uploads.length) return [paragraph(t`Nothing that they could read was uploaded since ${start}.`)];
  /** @param {Upload} upload */
  const choice = (upload) =>
    checkboxField(
      checkboxInput({ name: "deny", value: upload.path, checked: checked.includes(upload.path) }),
      titleAndDetail(isolatedText(upload.path), describe(upload)),
    );
  return [
    h("fieldset", { class: "uploads" }, h("legend", null, t`Select what to hide`), uploads.map(choice)),
    more > 0 && paragraph(t`Not listed: ${formatNumber(more)} more. The timeline shows all changes.`),
    softParagraph(t`These were uploaded since ${start}. What you do not hide becomes readable.`),
  ];
}

/**
 * @param {string} id The id of the suspension.
 * @param {string} title
 * @param {string} explanation
 * @param {(decision: {deny: string[], state: string}) => Promise<void>} resume
 */
export async function openUploadsDialog(id, title, explanation, resume) {
  const choices = h("div", { class: "stack" });
  let state = "";
  /** @param {string[]} checked */
  const load = async (checked) => {
    /** @type {Uploads} */
    const reply = await getJson(`/auth/suspensions/${id}/uploads`);
    state = reply.state;
    replaceContent(choices, uploadChoices(reply, checked));
    // A selected path may have dropped off the end of a longer list.
    const unlisted = checked.filter((path) => !reply.uploads.some((upload) => upload.path === path));
    otherPaths.value = [otherPaths.value, ...unlisted].filter(Boolean).join("\n");
  };
  const otherPaths = h("textarea", { rows: 2, spellcheck: "false", autocapitalize: "off" });
  await load([]);
  const hint = t`One path on each line. A computer may still be uploading, so you can hide a path that is not here yet.`;
  /** @param {FormData} formData */
  const submit = async (formData) => {
    const checked = formData.getAll("deny").map(String);
    const typed = otherPaths.value.split("\n").map((line) => line.trim());
    try {
      await resume({ deny: [...checked, ...typed.filter(Boolean)], state });
    } catch (error) {
      if (hasStatus(error, 409)) await load(checked);
      throw error;
    }
  };
  openFormDialog(title, [paragraph(explanation), choices, formField(t`Other paths to hide`, otherPaths, hint)], t`Resume`, submit, { wide: true });
}
