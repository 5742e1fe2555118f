/** The Sharing page: what is shared with people and by links, and for administrators the people themselves. */
import { openShareDialog } from "../access/share-dialog.js";
import { fetchEntry } from "../files/details.js";
import { displayName, fileIcon } from "../files/names.js";
import { folderTitle } from "../files/places.js";
import { SHARING_CHANGED_EVENT, fetchVisibleKeys, linkRow } from "../files/public-links.js";
import { encodePath, getJson } from "../parts/api.js";
import { cardSection, pageHeading } from "../parts/components.js";
import { h, isolatedText, lineList, listItem, replaceContent, smallText, softParagraph, statusTag, strongText } from "../parts/dom.js";
import { baseName } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { busyButton, showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { peopleSection } from "./people.js";
import { EVERYONE, ROLE_LABELS, announceChange, describeExpiry, endShare, roleChanger } from "./shares.js";

/** @typedef {import("../api-types.js").Share} Share */

export const title = t`Sharing`;

/** @param {HTMLElement} main @param {unknown} _ @param {AbortSignal} signal */
export async function show(main, _, signal) {
  const { is_root: isRoot, person } = currentSession();
  const [peopleArea, sharesArea] = [h("div"), h("div")];
  const drawShares = async () => {
    /** @type {[{items: Share[]}, import("../api-types.js").ApiKey[]]} */
    const [{ items }, keys] = await Promise.all([getJson("/auth/shares", signal), fetchVisibleKeys(signal)]);
    const shares = items.filter(({ role }) => role !== "own");
    // An administrator both receives someone else's share with everyone, and can end it.
    const received = shares.filter((share) => (share.person === EVERYONE ? share.owner !== person.name : share.person === person.name));
    const given = shares.filter((share) => (share.person === EVERYONE ? share.may_end : share.person !== person.name));
    const links = keys.filter(({ public_link: link }) => link && link.state !== "ended").reverse();
    replaceContent(
      sharesArea,
      !!person.name && listSection(t`Shared with you`, received.map((share) => shareRow(share, true)), t`Nothing from other people yet. What they share with you appears in Files.`),
      !!person.owned.length && listSection(t`Shared with people`, given.map((share) => shareRow(share, false)), t`Nothing yet. Guests are listed under Devices.`),
      listSection(t`Links`, links.map((key) => linkRow(key, () => {}, displayName(key.public_link?.path ?? ""))), t`No links. To create one, choose Share in the menu of a file or folder.`),
    );
  };
  const drawPeople = async () => replaceContent(peopleArea, peopleSection((await getJson("/auth/people?sizes=true", signal)).items, draw));
  /** @returns {Promise<unknown>} */
  const draw = () => Promise.all([drawShares(), isRoot && drawPeople()]).catch(showError);
  replaceContent(
    main,
    pageHeading(title, [busyButton(() => openShareDialog(), { class: "primary" }, icon("person"), t`Share a folder`)]),
    h("div", { class: "shares" }, peopleArea, sharesArea),
  );
  addEventListener(SHARING_CHANGED_EVENT, draw, { signal });
  await draw();
}

/** @param {string} heading @param {HTMLElement[]} rows @param {string} emptyText */
const listSection = (heading, rows, emptyText) => cardSection(heading, [], rows.length ? lineList(rows) : softParagraph(emptyText));

/** A share does not state its type, so the node is asked if the name looks like a file's. @param {string} path @param {boolean} [isUnavailable] */
function receivedIcon(path, isUnavailable) {
  const folderIcon = fileIcon({ entry_type: 3 });
  const hasExtension = /.\.\w+$/.test(baseName(path));
  if (hasExtension && !isUnavailable) fetchEntry(path, null).then((entry) => folderIcon.replaceWith(fileIcon(entry)), () => {});
  return folderIcon;
}

/** @param {Share} share @param {boolean} isReceived */
export function shareRow({ path, person, owner, role, expires_at: expiresAt, is_suspended: isSuspended, is_missing: isMissing, is_blocked: isBlocked, is_from_group: isFromGroup, may_end: mayEnd }, isReceived) {
  const isOwn = person === currentSession().person.name;
  const name = folderTitle(path, displayName(isReceived && owner ? baseName(path) : path.slice(1)));
  const canChange = !isReceived && mayEnd && !isFromGroup && !isSuspended && !isMissing;
  const sender = owner ?? t`an administrator`;
  const origin = person === EVERYONE ? t`From ${sender}, for everyone` : t`From ${sender}`;
  const facts = [isReceived ? origin : person, !canChange && ROLE_LABELS[role], isFromGroup && t`from a group`, describeExpiry(expiresAt)].filter(Boolean);
  const label = isOwn ? t`Leave ${name}` : t`Stop sharing ${name} with ${person}`;
  return listItem(
    isReceived ? receivedIcon(path, isMissing || isSuspended || isBlocked) : icon("guest"),
    h("a", { class: "grow", href: `#/files${encodePath(path)}` }, strongText(isolatedText(name)), smallText(facts.join(" · "))),
    isSuspended && statusTag("waiting", t`suspended`),
    isMissing && statusTag("waiting", t`deleted`),
    isBlocked && !isSuspended && statusTag("waiting", t`blocked`),
    canChange && roleChanger(path, person, role, announceChange),
    mayEnd && isOwn === isReceived && busyButton(() => endShare(path, person), { class: "quiet", "aria-label": label }, isOwn ? t`Leave` : t`Stop`),
  );
}
