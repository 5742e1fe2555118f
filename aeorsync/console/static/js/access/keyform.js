/** Dialogs for creating and editing API keys. */
import { call, get } from "../parts/api.js";
import { field, form } from "../parts/dialogs.js";
import { h } from "../parts/dom.js";
import { note } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { date } from "../parts/words.js";
import { who } from "../session.js";
import { ruleBuilder, ruleChanger } from "./builder.js";
import { showKey } from "./handing-over.js";

/** @typedef {import("../shapes.js").Key} Key */

const LIVES = /** @type {[number, string][]} */ ([
  [1, t`1 day`],
  [7, t`1 week`],
  [30, t`1 month`],
  [365, t`1 year`],
  [730, t`2 years`],
  [3650, t`10 years`],
]);
const A_YEAR = 365;
const SOMEBODY = t`the new user`;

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

export const NAMES = t`Letters, digits and . - _ + @`;

/** Creates the username input. */
export const nameInput = () =>
  h("input", {
    name: "username",
    required: true,
    maxlength: 64,
    pattern: "[A-Za-z0-9][A-Za-z0-9.\\-_+@]*",
    autocomplete: "off",
  });

/** @param {() => unknown} made @param {string} [userId] for whom, if that is known */
export async function newKey(made, userId) {
  /** @type {{items: {user_id: string, username: string}[]}} */
  const { items: users } = await get("/auth/keys/users");
  const builder = ruleBuilder();
  const user = h(
    "select",
    { name: "user" },
    users.map(({ user_id: id, username }) => h("option", { value: id, selected: id === userId }, username)),
    who().is_root && h("option", { value: SOMEBODY }, t`New user`),
  );
  const name = nameInput();
  const person = field(t`Username`, name, NAMES);
  const life = h("select", { name: "days" }, lives(A_YEAR));
  const whole = h("input", { type: "checkbox", name: "whole", checked: !!userId });
  const wholeLabel = h("span");
  const wholeRow = h("label", { class: "check" }, whole, wholeLabel);
  const draw = () => {
    const owner = user.selectedOptions[0]?.textContent ?? "";
    const isNew = user.value === SOMEBODY;
    person.hidden = name.disabled = !isNew;
    if (isNew) whole.checked = false;
    wholeLabel.textContent =
      owner === "root"
        ? t`Full access, including key and cluster management`
        : t`Same permissions as ${owner}, including future changes`;
    wholeRow.hidden = isNew;
    builder.element.hidden = whole.checked;
  };
  user.onchange = draw;
  whole.onchange = draw;
  draw();
  form(
    t`New key`,
    [
      field(t`Key name`, labelInput()),
      h("div", { class: "two" }, field(t`User`, user), field(t`Valid for`, life)),
      person,
      wholeRow,
      builder.element,
    ],
    t`Create key`,
    async (given) => {
      if (user.value === SOMEBODY) {
        const made = await call("POST", "/system/users", { json: { username: name.value } });
        user.append(h("option", { value: made.user_id, selected: true }, made.username));
        draw();
      }
      const { key, label, rules } = await call("POST", "/auth/keys", {
        json: {
          label: String(given.get("label")).trim(),
          user_id: user.value,
          expires_in_days: Number(life.value),
          rules: whole.checked ? [] : builder.rules(),
        },
      });
      made();
      showKey(key, label, rules);
    },
    { wide: true },
  );
}

/** Opens the edit dialog. Only root can change anything but the name. @param {Key} key @param {() => unknown} changed */
export function changeKey({ key_id: id, label, expires_at: end, rules, public_link: link }, changed) {
  const isRoot = who().is_root;
  const limit = isRoot && !link ? ruleChanger(rules) : null; // a public link's permissions derive from its path
  const life = h("select", null, h("option", { value: "" }, t`Until ${date(end)} (unchanged)`), lives());
  form(
    t`Edit key`,
    [
      field(t`Key name`, labelInput(label ?? "")),
      isRoot && field(t`Valid for`, life, t`Starting now.`),
      ...(limit?.parts ?? []),
    ],
    t`Save`,
    async (given) => {
      const json = {
        label: String(given.get("label")).trim(),
        ...(life.value && { expires_in_days: Number(life.value) }),
        ...limit?.change(),
      };
      await call("PATCH", `/auth/keys/${isRoot ? "admin/" : ""}${id}`, { json });
      note(t`Saved. It applies here immediately, and on other nodes once they have synced.`);
      await changed();
    },
    { wide: isRoot },
  );
}

/** @param {number} [chosen] */
const lives = (chosen) => LIVES.map(([days, label]) => h("option", { value: days, selected: days === chosen }, label));
