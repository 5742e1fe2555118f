/** The Settings page: the password, single sign-on, app passwords and the appearance. */
import { openRevokeDeviceDialog } from "../devices/revoke-dialog.js";
import { displayName } from "../files/names.js";
import { limitAccess } from "../parts/access-changes.js";
import { getJson, postJson } from "../parts/api.js";
import { setTheme } from "../parts/appearance.js";
import { cardSection, pageHeading, relativeTime } from "../parts/components.js";
import { copyableText, formField, openDialog, openFormDialog } from "../parts/dialogs.js";
import { clippedTitle, footerRow, h, lineList, listItem, paragraph, plainButton, replaceContent, rowBody, selectOptions, smallText, softParagraph } from "../parts/dom.js";
import { icon, warningHint } from "../parts/icons.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession, isAdministrator } from "../session.js";
import { getSsoOffer, startSso } from "../sso.js";
import { openPasswordDialog } from "./password.js";

export const title = t`Settings`;

/** @param {HTMLElement} main @param {unknown} _ @param {AbortSignal} signal */
export async function show(main, _, signal) {
  const isPerson = currentSession().person.login === "person";
  const accountArea = h("div");
  const draw = async () => {
    /** @type {import("../api-types.js").DeviceList} */
    const { items } = await getJson("/devices", signal);
    const apps = items.filter(({ kind, username }) => kind === "app" && username === currentSession().username);
    const offer = await getSsoOffer();
    const isSso = currentSession().person.is_sso;
    const ssoCard = offer && !isAdministrator() && ssoSection(offer, draw);
    replaceContent(accountArea, !isSso && passwordSection(draw), ssoCard, appPasswordSection(apps, draw));
  };
  replaceContent(main, pageHeading(title), accountArea, appearanceSection());
  if (isPerson) await draw();
}

/** @param {() => unknown} onSet */
function passwordSection(onSet) {
  const { person, username } = currentSession();
  const text = person.has_password ? t`You sign in as ${username}, with your password.` : t`You have no password yet, so each new device needs a code.`;
  const action = isSecureContext
    ? busyButton(() => openPasswordDialog({ onSet }), { "data-key": "password" }, person.has_password ? t`Change password` : t`Choose a password`)
    : warningHint(t`Passwords need an encrypted connection, and this one is not.`);
  return cardSection(t`Password`, [], h("div", { class: "stack settings" }, paragraph(text), action));
}

/** @param {import("../sso.js").SsoOffer} offer @param {() => unknown} onUnlinked */
function ssoSection({ provider, url, account, is_linked: isLinked }, onUnlinked) {
  const card = (/** @type {string} */ text, /** @type {HTMLElement[]} */ ...action) => cardSection(t`Single sign-on`, [], h("div", { class: "stack settings" }, paragraph(text), action));
  if (currentSession().person.is_sso) return card(t`You signed in through ${provider}. This browser stays signed in for a day.`);
  if (isLinked) {
    const unlink = () => limitAccess("PUT", "/auth/sso-link", { subject: null }).then(onUnlinked);
    const text = account
      ? t`The account “${displayName(account)}” at ${provider} signs in as you. If it is not yours, unlink it.`
      : t`An account at ${provider} signs in as you. To be sure that it is yours, unlink it and link it again.`;
    return card(text, busyButton(unlink, { "data-key": "sso" }, t`Unlink account`));
  }
  const link = async () => location.assign(await startSso({ link: true }));
  const action =
    new URL(url).origin === location.origin
      ? busyButton(link, { "data-key": "sso" }, t`Link account`)
      : h("a", { href: `${url}/console/#/settings` }, t`Continue at ${url}`);
  return card(t`Link your account at ${provider} to sign in with it.`, action);
}

/** @param {import("../api-types.js").Device[]} apps @param {() => unknown} onChanged */
function appPasswordSection(apps, onChanged) {
  const row = (/** @type {import("../api-types.js").Device} */ { id, name, created_at: createdAt }) =>
    listItem(
      rowBody(clippedTitle(displayName(name)), smallText(t`Created `, relativeTime(createdAt))),
      busyButton(() => openRevokeDeviceDialog(id, onChanged), { class: "quiet", "aria-label": t`Revoke ${displayName(name)}` }, t`Revoke`),
    );
  const isSso = currentSession().person.is_sso;
  const emptyText = isSso ? t`Apps that you approve are listed here.` : t`An app that connects with WebDAV needs a password of its own. It opens all of your folders.`;
  return cardSection(
    t`App passwords`,
    isSso ? [] : [h("button", { class: "quiet", "data-key": "app", onclick: () => openNewAppPasswordDialog(onChanged) }, icon("plus"), t`New app password`)],
    apps.length ? lineList(apps.map(row)) : softParagraph(emptyText),
  );
}

/** @param {() => unknown} onCreated */
function openNewAppPasswordDialog(onCreated) {
  const name = h("input", { required: true, maxlength: 100, autocomplete: "off", dir: "auto", placeholder: t`Scanner` });
  openFormDialog(t`New app password`, [formField(t`Name of the app`, name)], t`Create`, async () => {
    const { key, label } = await postJson("/auth/keys", { label: name.value.trim() });
    const { public_url: publicUrl, node_url: nodeUrl, username } = currentSession();
    onCreated();
    openDialog(
      t`App password for “${label}”`,
      (close) => [
        paragraph(t`Enter this address in the app, with ${username} as the user name.`),
        copyableText(`${publicUrl ?? nodeUrl}/dav/`, t`WebDAV address`),
        paragraph(t`Copy the password now. It will not be shown again.`),
        copyableText(key, t`App password`),
        footerRow(plainButton(close, t`Done`)),
      ],
      { wide: true },
    );
  });
}

function appearanceSection() {
  const themes = [["", t`Like the system`], ["light", t`Light`], ["dark", t`Dark`]];
  const select = h("select", null, selectOptions(themes, document.documentElement.dataset.theme ?? ""));
  select.onchange = () => setTheme(select.value);
  return cardSection(t`Appearance`, [], h("div", { class: "settings" }, formField(t`Theme`, select)));
}
