/** Marks shared files and folders. The marks come from the keys and shares that the user may list, so they reveal nothing new. */
import { sharedFolders } from "../access/shared-folders.js";
import { getJson, hasStatus } from "../parts/api.js";
import { h, isolatedText } from "../parts/dom.js";
import { formatList, parentPath } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { SHARING_CHANGED_EVENT, fetchVisibleKeys } from "./public-links.js";

/** @typedef {{hasLink: boolean, hasUploadLink: boolean, people: string[]}} Sharing */

/** How each path is shared, as last fetched with this key. */
let known = { keyId: /** @type {unknown} */ (null), byPath: /** @type {Map<string, Sharing>} */ (new Map()) };

/** Fetches what is shared, now and after each change in this window. @param {() => void} onChanged @param {AbortSignal} signal */
export function watchSharing(onChanged, signal) {
  const { key_id: keyId } = currentSession();
  if (known.keyId !== keyId) known = { keyId, byPath: new Map() };
  /** @param {[import("../api-types.js").ApiKey[], {items: import("../api-types.js").Share[]}]} responses */
  const apply = ([keys, shares]) => {
    const byPath = groupByPath(keys, shares.items);
    if (JSON.stringify([...byPath]) === JSON.stringify([...known.byPath])) return;
    known = { keyId, byPath };
    onChanged();
  };
  const fetchShares = () => (currentSession().person.owned.length ? getJson("/auth/shares", signal) : { items: [] });
  const refresh = () => Promise.all([fetchVisibleKeys(signal), fetchShares()]).then(apply, (error) => hasStatus(error, 403, 404) || showError(error));
  addEventListener(SHARING_CHANGED_EVENT, refresh, { signal });
  refresh();
  return refresh;
}

/** @param {import("../api-types.js").ApiKey[]} keys @param {import("../api-types.js").Share[]} shares */
function groupByPath(keys, shares) {
  /** @type {Map<string, Sharing>} */
  const byPath = new Map();
  const sharingOf = (/** @type {string} */ path) => {
    const sharing = byPath.get(path) ?? { hasLink: false, hasUploadLink: false, people: [] };
    byPath.set(path, sharing);
    return sharing;
  };
  for (const { public_link: link } of keys) if (link?.state === "open") sharingOf(link.path)[link.hand_in ? "hasUploadLink" : "hasLink"] = true;
  for (const { path, name } of sharedFolders(keys)) sharingOf(path).people.push(name);
  for (const { path, person, role, is_suspended: isSuspended } of shares) if (role !== "own" && !isSuspended && person !== currentSession().username) sharingOf(path).people.push(person);
  return byPath;
}

/** Whether a path itself is shared. @param {string} path */
export const isShared = (path) => known.byPath.has(path);

/** Builds the marks of a path. @param {string} path */
export const sharedMarks = (path) => renderMarks([known.byPath.get(path)]);

/** Builds the marks of a folder's contents, which are also shared through every parent folder. @param {string} folder */
export function inheritedSharedMarks(folder) {
  const paths = [folder];
  while (folder !== "/") paths.push((folder = parentPath(folder)));
  return renderMarks(paths.map((path) => known.byPath.get(path)));
}

/** @param {(Sharing | undefined)[]} sharings */
function renderMarks(sharings) {
  const people = [...new Set(sharings.flatMap((one) => one?.people ?? []))];
  /** @param {import("../parts/icons.js").IconName} name @param {string} text @param {string} label */
  const mark = (name, text, label) => h("span", { class: "tag good shared", role: "img", "aria-label": label, title: label }, icon(name), isolatedText(text));
  return [
    sharings.some((one) => one?.hasLink) && mark("link", t`Public`, t`Has a public link`),
    sharings.some((one) => one?.hasUploadLink) && mark("upload", t`Uploads`, t`Has an upload link`),
    people.length > 0 && mark("guest", people.length > 1 ? `${people[0]} +${people.length - 1}` : people[0], t`Shared with ${formatList(people)}`),
  ].filter((one) => one !== false);
}
