/** Offers an account to whoever holds the root key, while there is no administrator. */
import { getJson } from "./parts/api.js";
import { cardSection } from "./parts/components.js";
import { h, paragraph, replaceContent } from "./parts/dom.js";
import { busyButton } from "./parts/notices.js";
import { t } from "./parts/translation.js";
import { currentSession } from "./session.js";

/** @param {AbortSignal} signal @param {HTMLElement} container */
export async function offerAccount(signal, container) {
  if (currentSession().person.name || !currentSession().key_id) return;
  /** @type {{items: import("./api-types.js").Person[]}} */
  const { items } = await getJson("/auth/people", signal);
  if (items.some((person) => person.is_admin)) return;
  const open = async () => (await import("./settings/password.js")).openCreateAccountDialog();
  const text = t`Sign in with a name and a password from now on, and add the people of your household.`;
  const button = busyButton(open, { class: "primary" }, t`Create your account`);
  replaceContent(container, cardSection(t`Your account`, [], h("div", { class: "stack settings" }, paragraph(text), button)));
}
