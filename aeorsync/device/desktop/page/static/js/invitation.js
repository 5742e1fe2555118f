/** The form for an invitation code. The page's server runs `aeorsync accept` with it. */
import { ApiError } from "/console/js/parts/api.js";
import { confirmDanger, doneFooter, formField, openDialog } from "/console/js/parts/dialogs.js";
import { errorAlert, h, inlineCode, paragraph, softParagraph } from "/console/js/parts/dom.js";
import { formatCount } from "/console/js/parts/formatting.js";
import { showError, showNotice } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { callPage } from "./session.js";

/** The line that `aeorsync invite` prints: the address, the code, and optionally a folder. */
const ACCEPT_COMMAND = /aeorsync accept\s+(\S+)\s+(\S+)(?:\s+(.+))?/;

export const welcomeCard = () =>
  h(
    "section",
    { class: "card desktop-welcome" },
    h("h1", null, t`Welcome to aeorsync`),
    softParagraph(
      t`To sync a folder with this computer, enter an invitation. You get one from the folder's owner, from your server's console, or by running `,
      inlineCode("aeorsync invite"),
      t` on the computer that has the files.`,
    ),
    invitationForm(() => {}),
  );

export const openInvitationDialog = () => openDialog(t`Add a folder`, (close) => [invitationForm(close)]);

/** @param {() => void} onAccepted */
function invitationForm(onAccepted) {
  const plainText = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const address = h("input", { ...plainText, required: true, placeholder: "nas.local" });
  const code = h("input", { ...plainText, required: true, placeholder: "7-river-lamp" });
  const folder = h("input", { ...plainText, placeholder: "~/notes" });
  const progress = h("p", { class: "soft", role: "status", hidden: true }, t`Connecting and syncing. A large folder takes a while; this continues if you close the page.`);
  const errorMessage = errorAlert();
  const button = h("button", { class: "primary", type: "submit" }, t`Accept invitation`);

  /** Fills in all fields if the whole command was pasted into one. @param {Event} event */
  const splitCommand = (event) => {
    const found = event instanceof InputEvent && event.inputType.startsWith("insert") && (event.data?.length ?? 2) > 1 && ACCEPT_COMMAND.exec(/** @type {HTMLInputElement} */ (event.target).value.trim());
    if (found) [address.value, code.value, folder.value] = found.slice(1).map((word = "") => word.replace(/["']/g, ""));
  };
  /** @param {SubmitEvent} event */
  const submit = async (event) => {
    event.preventDefault();
    errorMessage.textContent = "";
    button.disabled = true;
    progress.hidden = false;
    try {
      if (!(await accept({ address: address.value, code: code.value, folder: folder.value }))) return;
      form.reset();
      onAccepted();
    } catch (error) {
      if (form.isConnected) errorMessage.textContent = /** @type {Error} */ (error).message;
      else showError(error);
    } finally {
      button.disabled = false;
      progress.hidden = true;
    }
  };
  const form = h(
    "form",
    { onsubmit: submit, oninput: splitCommand },
    formField(t`Server address`, address, t`You can also paste the whole invitation line here.`),
    formField(t`Invitation code`, code),
    formField(t`Folder on this computer`, folder, t`Optional. By default, a folder of the same name in your home folder.`),
    progress,
    errorMessage,
    button,
  );
  return form;
}

/** @param {{address: string, code: string, folder: string}} invitation @returns {Promise<boolean>} false if the user cancelled */
async function accept(invitation) {
  const result = await callPage("POST", "invitations", null, invitation).catch(async (error) => {
    if (!(error instanceof ApiError) || error.code !== "CONFIRMATION_REQUIRED") throw error;
    const isConfirmed = await confirmDanger(t`Share the files in this folder?`, error.message, t`Share them`);
    return isConfirmed && callPage("POST", "invitations", null, { ...invitation, shares_existing_files: true });
  });
  if (!result) return false;
  const warnings = [
    !result.url.startsWith("https:") && t`The connection to this server is not encrypted.`,
    result.problems && t`${formatCount(result.problems, "item")} could not be synced.`,
    result.stays === "no" && t`No background service could be set up, so the folder does not stay in sync.`,
    result.limit,
  ].filter(Boolean);
  if (warnings.length) openDialog(t`Folder added`, (close) => [...warnings.map((text) => paragraph(text)), doneFooter(close)]);
  else showNotice(t`${result.folder} is in sync.`);
  return true;
}
