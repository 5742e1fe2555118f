/** Describes and ends the shares of people. */
import { displayName } from "../files/names.js";
import { SHARING_CHANGED_EVENT } from "../files/public-links.js";
import { limitAccess } from "../parts/access-changes.js";
import { confirmDialog } from "../parts/dialogs.js";
import { h, selectOption } from "../parts/dom.js";
import { NEVER_MS, formatDay, formatList } from "../parts/formatting.js";
import { showError, showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

/** The name that shares with all people, including those who are added later. */
export const EVERYONE = "everyone";

export const ROLE_LABELS = { view: t`Can view`, edit: t`Can edit`, own: t`Owner` };

/** @param {number} expiresAt */
export const describeExpiry = (expiresAt) => expiresAt < NEVER_MS && t`until ${formatDay(expiresAt)}`;

/** @param {string} path @param {string} person @returns {Promise<boolean>} whether the user confirmed */
export async function endShare(path, person) {
  const shown = displayName(path);
  const question =
    person === currentSession().person.name
      ? { title: t`Leave ${shown}?`, text: t`Your links and guests there also end. Files that you have downloaded stay with you.`, confirmLabel: t`Leave` }
      : { title: t`Stop sharing ${shown} with ${person}?`, text: t`Their links and guests there also end. Files that they have downloaded stay with them.`, confirmLabel: t`Stop sharing` };
  if (!(await confirmDialog({ ...question, danger: true }))) return false;
  /** @type {{remaining: string[], is_from_group?: boolean}} */
  const { remaining, is_from_group: isFromGroup } = await limitAccess("DELETE", `/auth/shares?${new URLSearchParams({ path, person })}`);
  const result = remaining.length ? t`The share has ended, but ${person} still has ${formatList(remaining.map(displayName))}.` : t`${shown} is no longer shared with ${person}.`;
  const group = isFromGroup ? ` ${t`${person} gets it back at the next sign-in, unless removed from the provider's group.`}` : "";
  showNotice(result + group);
  announceChange();
  return true;
}

/** Builds the choice between viewing and editing. @param {string} [role] @param {import("../parts/dom.js").Attributes} [attributes] */
export const roleSelect = (role, attributes) => h("select", attributes, selectOption("view", ROLE_LABELS.view), selectOption("edit", ROLE_LABELS.edit, role === "edit"));

/** Creates or changes a share, and reports the result. @param {{path: string, person: string, role: string, expires_in_days?: number | null}} json @param {string} summary @param {string} [note] */
export async function saveShare(json, summary, note) {
  const shared = await limitAccess("POST", "/auth/shares", json);
  const canStillEdit = json.role === "view" && shared.other_access.some((/** @type {{may_write: boolean}} */ item) => item.may_write);
  const sentences = [summary, canStillEdit && t`They can also edit there, through the other access in the list.`, shared.others && t`Their links and guests that could change files have ended.`, note];
  showNotice(sentences.filter(Boolean).join(" "));
}

/** Builds the control that changes the role in a share's row. @param {string} path @param {string} person @param {string} role @param {() => unknown} redraw */
export function roleChanger(path, person, role, redraw) {
  const select = roleSelect(role, { "aria-label": t`Access of ${person} to ${path}`, "data-key": `${person} ${path}` });
  select.onchange = () => saveShare({ path, person, role: select.value }, t`Changed the access of ${person}.`).catch(showError).then(redraw);
  return select;
}

export const announceChange = () => dispatchEvent(new Event(SHARING_CHANGED_EVENT));
