/** Lists who has access to a folder, and removes that access. */
import { isRootKeyName } from "../conflicts/version-names.js";
import { openRevokeDeviceDialog } from "../devices/revoke-dialog.js";
import { displayName } from "../files/names.js";
import { folderTitle } from "../files/places.js";
import { limitAccess } from "../parts/access-changes.js";
import { getJson } from "../parts/api.js";
import { confirmDanger } from "../parts/dialogs.js";
import { clippedTitle, h, isolatedText, lineList, listItem, replaceContent, rowBody, smallText, statusTag, subheading } from "../parts/dom.js";
import { isWithin } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { busyButton, showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession, isAdministrator } from "../session.js";
import { EVERYONE, ROLE_LABELS, describeExpiry, endShare, roleChanger } from "../sharing/shares.js";

/**
 * @typedef {object} FolderAccess
 * @property {string} key_id
 * @property {string | null} username
 * @property {string | null} label
 * @property {boolean} is_device
 * @property {boolean} is_current
 * @property {boolean} may_write
 * @property {number} expires_at
 * @property {string | null} folder
 * @property {boolean} may_revoke
 * @property {import("../api-types.js").Share["role"] | null} [role] set for the share of a person
 * @property {string} through
 * @property {boolean} may_read
 */


/** @param {() => unknown} onRemoved @returns {{element: HTMLElement, show: (path: string) => Promise<void>}} */
export function folderAccessList(onRemoved) {
  const element = h("section", { class: "people", "aria-label": t`Who has access` });
  let latestRequest = 0;
  const show = async (/** @type {string} */ path) => {
    const request = (latestRequest += 1);
    const refresh = () => (onRemoved(), show(path));
    const content = await getJson(`/auth/access?path=${encodeURIComponent(path)}`).then(
      (/** @type {{items: FolderAccess[], links?: FolderAccess[], is_complete?: boolean}} */ { items, links = [], is_complete: isComplete }) => {
        const sorted = [...withoutFirstRootKey(items), ...links].sort((a, b) => Number(b.folder === path) - Number(a.folder === path));
        const list = lineList(groupByHolder(sorted).map((routes) => accessRow(routes, path, refresh)));
        return isComplete ? list : h("div", null, list, smallText(t`Only the folder's owner sees everyone who has access.`));
      },
      (error) => h("p", { class: "refused" }, error.message),
    );
    if (request !== latestRequest) return;
    replaceContent(element, subheading(t`Who has access`), content);
  };
  return { element, show };
}

/** @param {FolderAccess} item */
const isOfPerson = ({ role, through }) => !!role || through === "rules";

/**
 * Omits the node's first root key once a person is an administrator. Any key can have its label, so it must also be older than
 * all other routes of administrators.
 *
 * @param {FolderAccess[]} items oldest first
 */
function withoutFirstRootKey(items) {
  const administrators = items.filter((item) => item.through === "administrator");
  if (!administrators.some(isOfPerson)) return items;
  const [oldest] = administrators;
  const isFirstRootKey = oldest.username === "root" && isRootKeyName(oldest.label);
  return isFirstRootKey && !oldest.is_current ? items.filter((item) => item !== oldest) : items;
}

/** Groups the routes of each person, device, key and link. @param {FolderAccess[]} items @returns {FolderAccess[][]} */
function groupByHolder(items) {
  /** @type {Map<string | null, FolderAccess[]>} */
  const groups = new Map();
  for (const item of items) {
    const holder = isOfPerson(item) ? item.username : item.key_id;
    groups.set(holder, [...(groups.get(holder) ?? []), item]);
  }
  return [...groups.values()];
}

/** Whether the caller can end a route in the list of this folder. @param {FolderAccess} item @param {string} path */
function isRemovable({ may_revoke: mayRevoke, role, folder }, path) {
  if (!mayRevoke || role === "own") return false;
  return folder ? isWithin(folder, path) : !isAdministrator();
}

/** @param {FolderAccess} item @param {string} path */
function describeAccess({ through, folder, may_read: mayRead, may_write: mayWrite, expires_at: expiresAt }, path) {
  if (through === "administrator") return t`Administrator`;
  const role = through === "ownership" ? "own" : mayWrite ? "edit" : "view";
  const facts = [
    through === "link" && t`Public link`,
    mayRead === false ? t`Can upload` : ROLE_LABELS[role],
    through === "group" && t`from a group`,
    folder !== path && (folder ? t`through ${folderTitle(folder, displayName(folder))}` : t`set by an administrator`),
    describeExpiry(expiresAt),
  ];
  return facts.filter(Boolean).join(" · ");
}

/** @param {FolderAccess[]} routes all of one holder @param {string} path @param {() => Promise<void>} refresh */
function accessRow(routes, path, refresh) {
  const item = routes.find((route) => isRemovable(route, path)) ?? routes[0];
  const descriptions = new Set([item, ...routes].map((route) => describeAccess(route, path)));
  const { key_id: id, username, folder } = item;
  const label = item.label || t`Key ${id.slice(0, 8)}`;
  // Guests of a limited key belong to its user, and their labels name them.
  const isOtherUser = !!username && username !== "root" && username !== currentSession().username;
  const isLink = item.through === "link";
  const name = isOfPerson(item) ? String(username) : isOtherUser ? `${username} (${label})` : label;
  const isSelf = item.is_current && username !== EVERYONE;
  const canChange = !!item.role && item.role !== "own" && item.through !== "group" && item.may_revoke && isOtherUser && folder === path;
  const remove = async () => {
    if (item.role) return void ((await endShare(folder ?? path, name)) && (await refresh()));
    if (item.is_device) return openRevokeDeviceDialog(id, refresh, folder ?? path);
    const text = isLink ? t`The link will stop working. This cannot be undone.` : t`The links and guests that they have added also end. Files that they have downloaded stay with them.`;
    if (!(await confirmDanger(t`Remove the access of ${name}?`, text, t`Remove access`))) return;
    await limitAccess("DELETE", `/auth/keys/${id}?with_made=true`);
    showNotice(t`Removed the access of ${name}.`);
    await refresh();
  };
  return listItem(
    icon(isLink ? "link" : item.is_device ? "devices" : "person"),
    rowBody(clippedTitle(isolatedText(name)), [...descriptions].map((text) => smallText(text))),
    canChange && roleChanger(path, name, String(item.role), refresh),
    isSelf ? statusTag("good", t`you`) : isRemovable(item, path) && busyButton(remove, { class: "quiet", "aria-label": t`Remove ${name}` }, t`Remove`),
  );
}
