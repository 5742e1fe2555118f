/** The list in which administrators add, suspend and remove people. */
import { USERNAME_HINT, typedName, usernameInput } from "../access/key-dialogs.js";
import { displayName } from "../files/names.js";
import { requestJson } from "../parts/api.js";
import { cardSection } from "../parts/components.js";
import { confirmDialog, formField, openFormDialog } from "../parts/dialogs.js";
import { h } from "../parts/dom.js";
import { formatSize } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { menuButton } from "../parts/menus.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { openSignInCodeDialog } from "./sign-in-code.js";

/** @typedef {import("../api-types.js").Person} Person */

/** @param {Person[]} people @param {() => Promise<unknown>} onChanged */
export const peopleSection = (people, onChanged) =>
  cardSection(
    t`People`,
    [h("button", { class: "quiet", "data-key": "add person", onclick: () => openAddPersonDialog(onChanged) }, icon("plus"), t`Add person`)],
    people.length
      ? h("ul", { class: "lines" }, people.map((person) => personRow(person, onChanged)))
      : h("p", { class: "soft" }, t`Each person signs in with a name, and has a folder of their own.`),
  );

/** @param {() => Promise<unknown>} onChanged */
function openAddPersonDialog(onChanged) {
  const name = usernameInput();
  const hasFolder = h("input", { type: "checkbox", checked: true });
  const isAdmin = h("input", { type: "checkbox" });
  const fields = [
    formField(t`Name`, name, USERNAME_HINT),
    h("label", { class: "check" }, hasFolder, t`Give them a folder of their own`),
    h("label", { class: "check" }, isAdmin, t`Make them an administrator, who can read everyone's files`),
  ];
  openFormDialog(t`Add person`, fields, t`Add`, () => openSignInCodeDialog(typedName(name), onChanged, { is_admin: isAdmin.checked, has_folder: hasFolder.checked }));
}

/** @param {Person} person @param {() => Promise<unknown>} onChanged */
function personRow({ user_id: id, name, is_admin: isAdmin, is_active: isActive, folder, bytes }, onChanged) {
  const isSelf = name === currentSession().person?.name;
  const switchAdministrator = async () => {
    const question = isAdmin
      ? { title: t`Make ${name} an ordinary member?`, text: t`The links and guests that they have added outside their own folders end.` }
      : { title: t`Make ${name} an administrator?`, text: t`An administrator can read and change everyone's files, except for private folders.` };
    if (!(await confirmDialog({ ...question, confirmLabel: t`Confirm` }))) return;
    if (isAdmin) await requestJson("DELETE", `/auth/shares?${new URLSearchParams({ path: "/", person: name })}`);
    else await requestJson("POST", "/auth/shares", { json: { path: "/", person: name, role: "own" } });
    await onChanged();
  };
  const switchActive = () => requestJson("PATCH", `/system/users/${id}`, { json: { is_active: !isActive } }).then(onChanged);
  const remove = async () => {
    const text = t`They are signed out everywhere, and their links and guests end. Their files are kept.`;
    if (await confirmDialog({ title: t`Remove ${name}?`, text, confirmLabel: t`Remove`, danger: true })) await requestJson("DELETE", `/system/users/${id}`).then(onChanged);
  };
  /** @type {import("../parts/menus.js").MenuItem[]} */
  const menuItems = [
    { label: t`New sign-in code`, icon: "access", action: () => openSignInCodeDialog(name, onChanged) },
    { label: isAdmin ? t`Make ordinary member` : t`Make administrator`, icon: "person", action: switchAdministrator },
    { label: isActive ? t`Suspend` : t`Reactivate`, icon: isActive ? "pause" : "play", action: switchActive },
    { label: t`Remove`, icon: "trash", danger: true, action: remove },
  ];
  const facts = [isAdmin && t`Administrator`, folder ? `${displayName(folder)}, ${formatSize(bytes ?? 0)}` : t`No folder of their own`];
  return h(
    "li",
    null,
    icon("person"),
    h("div", { class: "grow" }, h("strong", null, h("bdi", null, name)), h("small", null, facts.filter(Boolean).join(" · "))),
    !isActive && h("span", { class: "tag waiting" }, t`suspended`),
    isSelf ? h("span", { class: "tag good" }, t`you`) : menuButton(t`More actions for ${name}`, () => menuItems, id),
  );
}
