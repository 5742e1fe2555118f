/** The list in which administrators add, suspend and remove people. */
import { USERNAME_HINT, typedName, usernameInput } from "../access/key-dialogs.js";
import { openPermissionsDialog } from "../access/users.js";
import { openRemoveUserDialog } from "../devices/revoke-dialog.js";
import { displayName } from "../files/names.js";
import { limitAccess } from "../parts/access-changes.js";
import { getJson, patchJson, postJson } from "../parts/api.js";
import { cardSection } from "../parts/components.js";
import { confirmDialog, formField, openFormDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, h, isolatedText, lineList, listItem, softParagraph, statusTag, titleAndDetail } from "../parts/dom.js";
import { formatSize } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { dangerMenuItem, menuButton, menuItem } from "../parts/menus.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { getSsoOffer } from "../sso.js";
import { openSignInCodeDialog } from "./sign-in-code.js";

/** @typedef {import("../api-types.js").Person} Person */

/** @param {Person[]} people @param {() => Promise<unknown>} onChanged */
export const peopleSection = (people, onChanged) =>
  cardSection(
    t`People`,
    [h("button", { class: "quiet", "data-key": "add person", onclick: () => openAddPersonDialog(people, onChanged) }, icon("plus"), t`Add person`)],
    people.length
      ? lineList(people.map((person) => personRow(person, onChanged)))
      : softParagraph(t`Each person signs in with a name, and has a folder of their own.`),
  );

/** @param {Person[]} people @param {() => Promise<unknown>} onChanged */
function openAddPersonDialog(people, onChanged) {
  const name = usernameInput();
  const hasFolder = checkboxInput({ checked: true });
  const isAdmin = checkboxInput();
  const fields = [
    formField(t`Name`, name, USERNAME_HINT),
    checkboxField(hasFolder, t`Give them a folder of their own`),
    checkboxField(isAdmin, t`Make them an administrator, who can read everyone's files`),
  ];
  openFormDialog(t`Add person`, fields, t`Add`, async () => {
    const typed = typedName(name);
    // A guest is a user, but has no row in this list from which to sign them in.
    /** @type {{items: {username: string}[]}} */
    const users = await getJson("/auth/keys/users");
    const isUnlisted = users.items.some((user) => user.username === typed) && !people.some((person) => person.name === typed);
    const question = { title: t`Is this the same ${typed}?`, text: t`A guest or user has this name already. The code would sign in to that account.`, confirmLabel: t`Same person` };
    const isKnown = isUnlisted && (await confirmDialog(question));
    await openSignInCodeDialog(typed, onChanged, { is_new: !isKnown, is_admin: isAdmin.checked, has_folder: hasFolder.checked });
  });
}

/** @param {Person} person @param {() => Promise<unknown>} onChanged */
function personRow({ user_id: id, name, is_admin: isAdmin, is_active: isActive, folder, bytes, history_bytes: historyBytes }, onChanged) {
  const isSelf = name === currentSession().person.name;
  const switchAdministrator = async () => {
    const question = isAdmin
      ? { title: t`Make ${name} an ordinary member?`, text: t`The links and guests that they have added outside their own folders end.` }
      : { title: t`Make ${name} an administrator?`, text: t`An administrator can read and change everyone's files, except for private folders.` };
    if (!isAdmin && (await getSsoOffer())) question.text += ` ${t`Administrators cannot use single sign-on. They need a password or a code.`}`;
    if (!(await confirmDialog({ ...question, confirmLabel: t`Confirm` }))) return;
    if (isAdmin) await limitAccess("DELETE", `/auth/shares?${new URLSearchParams({ path: "/", person: name })}`);
    else await postJson("/auth/shares", { path: "/", person: name, role: "own" });
    await onChanged();
  };
  const switchActive = () => (isActive ? limitAccess("PATCH", `/system/users/${id}`, { is_active: false }) : patchJson(`/system/users/${id}`, { is_active: true })).then(onChanged);
  const createFolder = () => postJson("/auth/shares", { person: name, role: "own" }).then(() => (isSelf ? location.reload() : onChanged()));
  const remove = () => openRemoveUserDialog(id, name, onChanged);
  const editPermissions = async () => openPermissionsDialog(await getJson(`/system/users/${id}`), onChanged);
  const menuItems = [
    isActive && menuItem("access", t`New sign-in code`, () => openSignInCodeDialog(name, onChanged)),
    (isActive || isAdmin) && menuItem("person", isAdmin ? t`Make ordinary member` : t`Make administrator`, switchAdministrator),
    menuItem("lock", t`Edit permissions`, editPermissions),
    menuItem(isActive ? "pause" : "play", isActive ? t`Suspend` : t`Reactivate`, switchActive),
    dangerMenuItem("trash", t`Remove`, remove),
  ].filter((item) => item !== false);
  const facts = [isAdmin && t`Administrator`, folder ? `${displayName(folder)}, ${formatSize(bytes ?? 0)}` : t`No folder of their own`];
  if (historyBytes) facts.push(t`${formatSize(historyBytes)} in earlier versions and deleted files`);
  return listItem(
    icon("person"),
    titleAndDetail(isolatedText(name), facts.filter(Boolean).join(" · ")),
    !folder && isActive && busyButton(createFolder, { class: "quiet", "aria-label": t`Create folder for ${name}` }, t`Create folder`),
    !isActive && statusTag("waiting", t`suspended`),
    isSelf ? statusTag("good", t`you`) : menuButton(t`More actions for ${name}`, () => menuItems, id),
  );
}
