/** Describes and ends the shares of people. */
import { displayName } from "../files/names.js";
import { SHARING_CHANGED_EVENT } from "../files/public-links.js";
import { requestJson } from "../parts/api.js";
import { confirmDialog } from "../parts/dialogs.js";
import { formatDay, formatList } from "../parts/formatting.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession, isMember } from "../session.js";

/** Older nodes report ten years for access without an expiry, which is not worth showing. */
const DISTANT_EXPIRY_MS = 5 * 365 * 86_400_000;

export const ROLE_LABELS = { view: t`Can view`, edit: t`Can edit`, own: t`Owner` };

/** @param {number} expiresAt */
export const describeExpiry = (expiresAt) => expiresAt - Date.now() < DISTANT_EXPIRY_MS && t`until ${formatDay(expiresAt)}`;

/** Returns a sentence to append to the report of a revocation, for those who know of nodes. */
export const otherNodesNote = () => (isMember() ? "" : ` ${t`Other nodes apply this once they have synced.`}`);

/** @param {string} path @param {string} person @returns {Promise<boolean>} whether the user confirmed */
export async function endShare(path, person) {
  const shown = displayName(path);
  const question =
    person === currentSession().person?.name
      ? { title: t`Leave ${shown}?`, text: t`Your links and guests there also end. Files that you have downloaded stay with you.`, confirmLabel: t`Leave` }
      : { title: t`Stop sharing ${shown} with ${person}?`, text: t`Their links and guests there also end. Files that they have downloaded stay with them.`, confirmLabel: t`Stop sharing` };
  if (!(await confirmDialog({ ...question, danger: true }))) return false;
  /** @type {{remaining: string[], is_from_group?: boolean}} */
  const { remaining, is_from_group: isFromGroup } = await requestJson("DELETE", `/auth/shares?${new URLSearchParams({ path, person })}`);
  const result = remaining.length ? t`The share has ended, but ${person} still has ${formatList(remaining.map(displayName))}.` : t`${shown} is no longer shared with ${person}.`;
  const group = isFromGroup ? ` ${t`${person} gets it back at the next sign-in, unless removed from the provider's group.`}` : "";
  showNotice(result + group + otherNodesNote());
  dispatchEvent(new Event(SHARING_CHANGED_EVENT));
  return true;
}
