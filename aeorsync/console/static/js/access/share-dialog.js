/** The Share dialog: shares with a person or by a link, and lists who has access. */
import { fileName } from "../files/names.js";
import { findPrivateRoots } from "../files/private.js";
import { linkForm } from "../files/public-links.js";
import { fetchAllowedActions } from "../parts/allowed-actions.js";
import { getJson } from "../parts/api.js";
import { formField, openDialog } from "../parts/dialogs.js";
import { choiceGroup, errorAlert, footerRow, h, hiddenLegend, inlineCode, paragraph, plainButton, radioField, replaceContent, selectOption, stack, twoColumns } from "../parts/dom.js";
import { isWithin } from "../parts/formatting.js";
import { icon } from "../parts/icons.js";
import { createInvitation, invitationView, pollInvitation } from "../parts/invitation.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { EVERYONE, announceChange, roleSelect, saveShare } from "../sharing/shares.js";
import { folderAccessList } from "./folder-access.js";
import { folderChoice } from "./folder-choice.js";
import { lifetimeOptions, typedName, usernameInput } from "./key-dialogs.js";

/** @typedef {import("../api-types.js").Person} Person */

const isDesktopPage = () => "desktop" in document.documentElement.dataset;

/** @param {string} path */
const pathLabel = (path) => (path === "/" ? t`all files` : `“${fileName(path)}”`);

/** Whether the user may choose the people who have a path. @param {string} path */
const isOwned = (path) => !!currentSession().person.owned.some((folder) => isWithin(path, folder));

/** Finds a name that begins with a text only if accents are ignored. The browser suggests the others. @param {string} typed @param {string[]} names */
function findAccentedName(typed, names) {
  const compare = (/** @type {string} */ name, /** @type {"base" | "accent"} */ sensitivity) => name.slice(0, typed.length).localeCompare(typed, "en", { sensitivity });
  return names.find((name) => compare(name, "base") === 0 && compare(name, "accent") !== 0);
}

/** @param {Pick<import("../api-types.js").Entry, "path" | "name" | "entry_type">} [entry] without it, the dialog asks for a folder */
export async function openShareDialog(entry) {
  const page = location.hash;
  const mayListPeople = !!currentSession().person.owned.length && !isDesktopPage();
  /** @type {[{items: Person[]}, HTMLElement | undefined]} */
  const [{ items: people }, byLink] = await Promise.all([mayListPeople ? getJson("/auth/people") : { items: [] }, entry && linkForm(entry)]);
  if (location.hash !== page) return;
  const others = people.filter(({ name, is_active: isActive }) => isActive && name !== currentSession().person.name);
  const withPerson = personForm(entry, others);
  const options = { wide: true, onclose: withPerson.stop };
  if (!entry || !byLink) return void openDialog(t`Share a folder with a person`, () => [withPerson.element], options);
  const canHavePeople = isOwned(entry.path) && others.length > 0;
  // A guest is invited to a folder, so a file that no person can get has only links.
  if (!canHavePeople && entry.entry_type !== 3) return void openDialog(t`Share “${entry.name}”`, () => [byLink]);
  const container = h("div", null, canHavePeople ? withPerson.element : byLink);
  /** @param {string} label @param {HTMLElement} part */
  const choice = (label, part) =>
    radioField({ name: "way", checked: container.contains(part), onchange: () => container.replaceChildren(part) }, label);
  const ways = choiceGroup(hiddenLegend(t`How to share`), choice(t`With a person`, withPerson.element), choice(t`By link`, byLink));
  openDialog(t`Share “${entry.name}”`, () => [ways, container], options);
}

/**
 * Builds the form that shares with one of the people at once, or invites anyone else as a guest.
 *
 * @param {{path: string, entry_type: number} | undefined} entry @param {Person[]} people
 */
function personForm(entry, people) {
  const accessList = folderAccessList(announceChange);
  const choice = entry ? null : folderChoice((path) => (showPath(path), explain()));
  const chosenPath = () => entry?.path ?? choice?.path() ?? "/";
  const name = usernameInput();
  name.setAttribute("list", "known-people");
  name.autofocus = true;
  const level = roleSelect();
  const lifetime = h("select", null, selectOption("", t`Until you remove it`), lifetimeOptions());
  const errorMessage = errorAlert();
  const submitButton = h("button", { class: "primary", type: "submit" });
  const hint = h("span");
  const suggestion = h("div", { class: "row", role: "status" });
  const container = stack();
  let stopPolling = () => {};

  /** Nobody can grant more than they have. @param {string} path */
  const showPath = async (path) => {
    accessList.show(path);
    const allowed = await fetchAllowedActions(path);
    if (path !== chosenPath()) return;
    const editOption = level.options[1];
    editOption.disabled = editOption.hidden = !allowed.may_update && !allowed.may_change_contents;
    if (editOption.disabled) level.value = "view";
  };
  if (entry) showPath(entry.path);
  const knownNames = [...people.map((person) => person.name), EVERYONE];
  const isKnown = () => knownNames.some((known) => known.toLowerCase() === typedName(name).toLowerCase());
  const isGuest = () => (entry?.entry_type ?? 3) === 3 && !(isOwned(chosenPath()) && (isKnown() || (people.length > 0 && !name.value)));
  const choose = (/** @type {string} */ person) => {
    name.value = person;
    explain();
    name.focus();
  };
  const explain = () => {
    const meant = !isKnown() && findAccentedName(typedName(name), knownNames);
    suggestion.hidden = !meant;
    replaceContent(suggestion, meant && h("button", { type: "button", onclick: () => choose(meant) }, icon("person"), t`Did you mean ${meant}?`));
    submitButton.textContent = isGuest() ? t`Create invitation` : t`Share`;
    hint.textContent = isGuest() ? t`A guest gets a code for this folder, on one device.` : t`They get it on all of their devices at once. Enter “everyone” for all people, also those added later.`;
  };
  name.oninput = explain;
  explain();

  const share = async () => {
    const [path, person, days] = [chosenPath(), typedName(name), Number(lifetime.value) || null];
    const [privateRoot] = (await findPrivateRoots([path])).values();
    if (privateRoot && (privateRoot !== path || isGuest())) throw new Error(t`${privateRoot} is private, and an invitation cannot unlock it. Use “aeorsync private invite” instead.`);
    if (isGuest()) return invite(path, person, days);
    await saveShare({ path, person, role: level.value, expires_in_days: days }, t`${person} now has access to ${pathLabel(path)}.`, privateRoot && t`The folder is private, so they also need its passphrase.`);
    name.value = "";
    announceChange();
    await accessList.show(path);
  };
  /** @param {string} path @param {string} person @param {number | null} days */
  const invite = async (path, person, days) => {
    const mayWrite = level.value === "edit";
    const invitation = await createInvitation({ path, person, may_write: mayWrite, expires_in_days: days });
    announceChange(); // a user may have been created
    const purpose = mayWrite ? t`Send this to ${person}, to view and edit ${pathLabel(path)}.` : t`Send this to ${person}, to view ${pathLabel(path)}.`;
    const instructions = await invitationView(invitation, purpose, person);
    if (!container.closest("dialog")?.open) return;
    replaceContent(container, instructions, footerRow(plainButton(() => container.closest("dialog")?.close(), t`Done`)));
    container.querySelector("button")?.focus();
    stopPolling = pollInvitation(invitation, ({ state }) => {
      if (state === "used") showNotice(t`${person} now has access to ${pathLabel(path)}.`);
      errorMessage.textContent = state === "used" ? "" : t`The invitation expired before it was used. Create a new one.`;
      replaceContent(container, form);
      accessList.show(path);
      announceChange();
    });
  };
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    errorMessage.textContent = "";
    submitButton.disabled = true;
    await share().catch((error) => (errorMessage.textContent = error.message));
    submitButton.disabled = false;
  };
  const form = h(
    "form",
    { onsubmit: submit },
    choice?.element,
    formField(t`Person`, name, hint),
    suggestion,
    h("datalist", { id: "known-people" }, knownNames.map((value) => h("option", { value }))),
    twoColumns(formField(t`Access level`, level), formField(t`Valid for`, lifetime)),
    errorMessage,
    footerRow(submitButton),
  );
  container.append(isDesktopPage() ? desktopNotice() : form);
  return { element: stack(container, accessList.element), stop: () => stopPolling() };
}

/** The desktop page does not forward invitations, because their keys would outlast it. */
const desktopNotice = () =>
  paragraph(
    t`To invite someone, open `,
    h("a", { href: `${currentSession().node_url}/console/#/sharing`, target: "_blank", rel: "noreferrer" }, t`the server's console`),
    t`. To sign in there from this computer, run `,
    inlineCode("aeorsync console"),
    ".",
  );
