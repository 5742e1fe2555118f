/** Dialogs for creating and editing API keys. */
import { limitAccess } from "../parts/access-changes.js";
import { getJson, patchJson, postJson } from "../parts/api.js";
import { formField, openFormDialog, trimmedField } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, h, selectOption, selectOptions, twoColumns } from "../parts/dom.js";
import { NEVER_MS, formatDate } from "../parts/formatting.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession, isAdministrator } from "../session.js";
import { showNewKey } from "./new-key.js";
import { ruleBuilder, ruleEditor } from "./rule-builder.js";

/** @typedef {import("../api-types.js").ApiKey} ApiKey */

const KEY_LIFETIMES = /** @type {[number, string][]} */ ([
  [1, t`1 day`],
  [7, t`1 week`],
  [30, t`1 month`],
  [365, t`1 year`],
  [730, t`2 years`],
  [3650, t`10 years`],
]);
const DEFAULT_LIFETIME_DAYS = 365;
const NEW_USER_OPTION = t`the new user`;

/** @param {string} [value] */
const labelInput = (value) =>
  h("input", {
    name: "label",
    required: true,
    maxlength: 100,
    placeholder: t`Mira's laptop`,
    autocomplete: "off",
    value,
  });

export const USERNAME_HINT = t`Letters, digits, spaces and . - _ + @ '`;

/** Returns a typed name without stray spaces. The node checks the rest. @param {HTMLInputElement} input */
export const typedName = (input) => input.value.trim().replace(/\s+/g, " ");

/** Creates the username input. */
export const usernameInput = () =>
  h("input", {
    name: "username",
    required: true,
    maxlength: 64,
    dir: "auto",
    autocomplete: "off",
  });

/** @param {() => unknown} onCreated @param {string} [userId] the user to preselect as the key's owner */
export async function openNewKeyDialog(onCreated, userId) {
  /** @type {{items: {user_id: string, username: string}[]}} */
  const { items: users } = await getJson("/auth/keys/users");
  const builder = ruleBuilder();
  const user = h(
    "select",
    { name: "user" },
    users.map(({ user_id: id, username }) => selectOption(id, username, id === userId)),
    isAdministrator() && selectOption(NEW_USER_OPTION, t`New user`),
  );
  const name = usernameInput();
  const usernameField = formField(t`Username`, name, USERNAME_HINT);
  const lifetime = h("select", { name: "days" }, lifetimeOptions(DEFAULT_LIFETIME_DAYS));
  const fullAccess = checkboxInput({ name: "whole", checked: !!userId });
  const fullAccessLabel = h("span");
  const fullAccessRow = checkboxField(fullAccess, fullAccessLabel);
  const draw = () => {
    const owner = user.selectedOptions[0]?.textContent ?? "";
    const isNew = user.value === NEW_USER_OPTION;
    usernameField.hidden = name.disabled = !isNew;
    const needsRules = isNew || (owner === "root" && !!currentSession().person.login); // only a root key can create another
    if (needsRules) fullAccess.checked = false;
    fullAccessLabel.textContent =
      owner === "root"
        ? t`Full access, including key and cluster management`
        : t`Same permissions as ${owner}, including future changes`;
    fullAccessRow.hidden = needsRules;
    builder.element.hidden = fullAccess.checked;
  };
  user.onchange = draw;
  fullAccess.onchange = draw;
  draw();
  openFormDialog(
    t`New key`,
    [
      formField(t`Key name`, labelInput()),
      twoColumns(formField(t`User`, user), formField(t`Valid for`, lifetime)),
      usernameField,
      fullAccessRow,
      builder.element,
    ],
    t`Create key`,
    async (formData) => {
      const chosenRules = fullAccess.checked ? [] : builder.rules();
      if (user.value === NEW_USER_OPTION) {
        const onCreated = await postJson("/system/users", { username: typedName(name) });
        user.append(selectOption(onCreated.user_id, onCreated.username, true));
        draw();
      }
      const { key, label, rules } = await postJson("/auth/keys", {
          label: trimmedField(formData, "label"),
          user_id: user.value,
          expires_in_days: Number(lifetime.value),
          rules: chosenRules,
          follow: fullAccess.checked ? [] : builder.follow(),
        });
      onCreated();
      showNewKey(key, label, rules);
    },
    { wide: true },
  );
}

/** Opens the edit dialog of a key or link. Only root can change anything but the name. @param {ApiKey} key @param {() => unknown} onChanged */
export function openEditKeyDialog({ key_id: id, label, expires_at: expiresAt, rules, public_link: link }, onChanged) {
  const isRoot = isAdministrator();
  const editor = isRoot && !link ? ruleEditor(rules) : null; // a public link's permissions derive from its path
  const lifetime = h("select", null, selectOption("", expiresAt >= NEVER_MS ? t`Until you remove it` : t`Until ${formatDate(expiresAt)} (unchanged)`), lifetimeOptions());
  openFormDialog(
    link ? t`Edit link` : t`Edit key`,
    [
      formField(link ? t`Name` : t`Key name`, labelInput(label ?? "")),
      isRoot && formField(t`Valid for`, lifetime, t`Starting now.`),
      ...(editor?.parts ?? []),
    ],
    t`Save`,
    async (formData) => {
      const json = {
        label: trimmedField(formData, "label"),
        ...(lifetime.value && { expires_in_days: Number(lifetime.value) }),
        ...editor?.change(),
      };
      const url = `/auth/keys/${isRoot ? "admin/" : ""}${id}`;
      const isOnlyRenamed = Object.keys(json).length === 1;
      await (isOnlyRenamed ? patchJson(url, json) : limitAccess("PATCH", url, json));
      showNotice(t`Saved.`);
      await onChanged();
    },
    { wide: isRoot },
  );
}

/** @param {import("../api-types.js").Device} device @param {() => unknown} onChanged */
export function openRenameDeviceDialog({ id, name }, onChanged) {
  openFormDialog(t`Rename device`, [formField(t`Name`, labelInput(name))], t`Save`, async (formData) => {
    await patchJson(`/auth/keys/${id}`, { label: trimmedField(formData, "label") });
    await onChanged();
  });
}

/** @param {number} [selected] */
export const lifetimeOptions = (selected) => selectOptions(KEY_LIFETIMES, selected);
