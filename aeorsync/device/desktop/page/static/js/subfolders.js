/** A tree of checkboxes that selects the synced subfolders. Each level is loaded when it is expanded. */
import { asSentence } from "/console/js/parts/api.js";
import { doneFooter, openDialog } from "/console/js/parts/dialogs.js";
import { checkboxField, checkboxInput, errorAlert, h, isolatedText, listItem, smallText, softParagraph } from "/console/js/parts/dom.js";
import { icon } from "/console/js/parts/icons.js";
import { announce } from "/console/js/parts/notices.js";
import { t } from "/console/js/parts/translation.js";
import { callPage } from "./session.js";

/** @param {import("./types.js").Folder} folder */
export function openSubfolderDialog(folder) {
  const tree = h("ul", { class: "subfolder-tree", "aria-label": t`Subfolders` });
  const errorMessage = errorAlert();
  const note = (/** @type {string} */ text) => listItem(smallText(text));

  /** @param {HTMLElement} list @param {string} path @param {(isPartial: boolean) => void} reportPartial */
  async function loadLevel(list, path, reportPartial) {
    list.replaceChildren(note(t`Loading…`));
    /** @type {import("./types.js").Subfolders | Error} */
    const level = await callPage("GET", `subfolders?${new URLSearchParams({ path })}`, folder.id).catch((error) => error);
    if (level instanceof Error) return list.replaceChildren(listItem(errorAlert(level.message)));
    const onChange = () => reportPartial(level.items.some((one) => !one.is_locked && (!one.is_synced || one.is_partial)));
    list.replaceChildren(...level.items.map((one) => subfolderRow(one, path ? `${path}/${one.name}` : one.name, onChange)));
    if (level.server_problem) list.append(note(t`Subfolders that only the server has are missing: ${asSentence(level.server_problem)}`));
    else if (!level.items.length) list.append(note(t`No subfolders`));
    if (level.has_more) list.append(note(t`There are too many subfolders to show them all.`));
  }

  /** @param {import("./types.js").Subfolder} subfolder @param {string} path @param {() => void} onChange */
  function subfolderRow(subfolder, path, onChange) {
    const checkbox = checkboxInput();
    const children = h("ul", { hidden: true });
    const toggle = h("button", { class: "quiet only-icon", "aria-label": t`Subfolders of ${subfolder.name}` }, icon("next"));
    const update = () => {
      checkbox.checked = subfolder.is_synced;
      checkbox.indeterminate = subfolder.is_synced && subfolder.is_partial;
      checkbox.disabled = subfolder.is_locked;
      toggle.disabled = !subfolder.is_synced;
      children.hidden ||= !subfolder.is_synced;
      toggle.setAttribute("aria-expanded", String(!children.hidden));
    };
    toggle.onclick = () => {
      children.hidden = !children.hidden;
      update();
      if (!children.hidden) loadLevel(children, path, (isPartial) => ((subfolder.is_partial = isPartial), update(), onChange()));
    };
    checkbox.onchange = async () => {
      const isSynced = checkbox.checked;
      checkbox.disabled = true;
      errorMessage.textContent = "";
      try {
        await callPage("PUT", "subfolders", folder.id, { path, is_synced: isSynced });
        subfolder.is_synced = isSynced;
        announce(isSynced ? t`${subfolder.name} will be synced.` : t`${subfolder.name} will not be synced.`);
      } catch (error) {
        errorMessage.textContent = /** @type {Error} */ (error).message;
      }
      update();
      onChange();
      if (document.activeElement === document.body) checkbox.focus();
    };
    update();
    const label = checkboxField(checkbox, isolatedText(subfolder.name));
    return listItem(h("div", null, toggle, label, subfolder.is_locked && smallText(t`excluded in aeorsync.toml`)), children);
  }

  openDialog(t`Subfolders of ${folder.name}`, (close) => [
    softParagraph(t`Clear a checkbox to stop syncing that subfolder on this computer. Nothing is deleted. To remove its files from this computer afterwards, use “Free space”.`),
    folder.is_private && softParagraph(t`This folder is private, so only the subfolders that this computer knows are listed.`),
    tree,
    errorMessage,
    doneFooter(close),
  ]);
  loadLevel(tree, "", () => {});
}
