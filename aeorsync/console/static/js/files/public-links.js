/** Creates, lists and revokes public links, which share a file or folder with people who do not sign in. */
import { limitAccess } from "../parts/access-changes.js";
import { fetchAllowedActions } from "../parts/allowed-actions.js";
import { getJson, postJson } from "../parts/api.js";
import { copyToClipboard } from "../parts/clipboard.js";
import { confirmDanger, copyableText, dialogForm, doneFooter, formField, openDialog } from "../parts/dialogs.js";
import { h, hiddenLegend, isolatedText, lineList, listItem, paragraph, radioField, replaceContent, selectOption, smallText, strongText, subheading, twoColumns } from "../parts/dom.js";
import { formatCount, formatDay, formatRelativeTime, formatSize } from "../parts/formatting.js";
import { iconButton, warningHint } from "../parts/icons.js";
import { busyButton, showNotice, withBusyButton } from "../parts/notices.js";
import { qrCode } from "../parts/qr.js";
import { t } from "../parts/translation.js";
import { currentSession, isAdministrator } from "../session.js";

/** @typedef {import("../api-types.js").Entry} Entry @typedef {import("../api-types.js").ApiKey} ApiKey @typedef {import("../api-types.js").PublicLink} PublicLink */

/** The event that reports a new or revoked link or invitation. */
export const SHARING_CHANGED_EVENT = "sharing-changed";
const DAY_MS = 86_400_000;
const LOOPBACK_HOST = /^(localhost|127\.|\[::1\])/;
const PRIVATE_NETWORK_HOST = /^(10\.|192\.168\.|172\.(1[6-9]|2\d|3[01])\.|169\.254\.|\[f[cde]|[^.]+$)|\.(local|lan)$/;

/** Builds the part of the Share dialog that creates links. @param {Pick<Entry, "path" | "name" | "entry_type">} entry */
export async function linkForm({ path, name, entry_type: kind }) {
  const [links, allowed] = await Promise.all([fetchActiveLinks(path), fetchAllowedActions(path)]);
  if (!allowed.has_public_links) return paragraph(t`Public links are turned off on this server.`);
  const isFolder = kind === 3;
  const senderName = currentSession().person.name;
  const title = h("input", { name: "title", maxlength: 128, value: name, autocomplete: "off", dir: "auto" });
  const expiryDate = h("input", { name: "last", type: "date", min: dateInputValue(1), max: dateInputValue(3649), "aria-label": t`Expiration date`, hidden: true });
  const lifetime = h(
    "select",
    { name: "days" },
    selectOption(7, t`in 1 week`),
    selectOption(30, t`in 30 days`, true),
    selectOption(365, t`in 1 year`),
    selectOption("", t`on a date…`),
  );
  lifetime.onchange = () => {
    expiryDate.hidden = lifetime.value !== "";
    expiryDate.required = !expiryDate.hidden;
  };
  const password = h("input", { name: "password", placeholder: t`none`, maxlength: 256, autocomplete: "off" });
  const maxDownloads = h("input", { name: "downloads", type: "number", min: 1, placeholder: t`unlimited` });
  const space = h("input", { name: "space", type: "number", min: 1, value: 10 });
  const downloadLimitField = formField(t`Maximum downloads`, maxDownloads, t`Each file or archive counts as one download. A limit disables previews and thumbnails.`);
  const sizeLimitField = formField(t`Maximum size (GB)`, space);
  sizeLimitField.hidden = true;
  const selectPurpose = (/** @type {boolean} */ isUploadLink) => () => {
    sizeLimitField.hidden = !isUploadLink;
    downloadLimitField.hidden = isUploadLink;
  };
  const linkList = h("div", { class: "made" });
  drawLinks(linkList, links, isFolder);
  return dialogForm(
    [
      isFolder &&
        allowed.may_add &&
        !allowed.is_read_only &&
        h(
          "fieldset",
          { class: "purpose" },
          hiddenLegend(t`What visitors can do`),
          purposeOption("look", t`View and download`, t`Everything in this folder, including files added later`, selectPurpose(false), true),
          purposeOption("hand-in", t`Upload files`, t`The link does not reveal the folder's contents`, selectPurpose(true)),
        ),
      formField(t`Page title`, title, senderName ? t`The page also shows your name, ${senderName}.` : undefined),
      twoColumns(h("div", null, formField(t`Expires`, lifetime), expiryDate), formField(t`Password`, password)),
      h("details", { class: "limits" }, h("summary", null, t`Limits`), downloadLimitField, sizeLimitField),
      linkList,
    ],
    t`Create and copy link`,
    async (formData) => {
      const isUploadLink = formData.get("purpose") === "hand-in";
      const lifetimeMs = Number(lifetime.value) * DAY_MS || Date.parse(`${expiryDate.value}T23:59`) - Date.now();
      const link = {
        path,
        title: title.value.trim() || null,
        hand_in: isUploadLink,
        password: password.value || null,
        downloads: isUploadLink || !maxDownloads.value ? null : Number(maxDownloads.value),
        space: isUploadLink ? Number(space.value) * 1e9 : null,
      };
      const json = { public_link: link, expires_in_minutes: Math.floor(lifetimeMs / 60_000) };
      const { url, expires_at: expiresAt, warnings = [] } = await postJson("/auth/keys", json);
      dispatchEvent(new Event(SHARING_CHANGED_EVENT));
      await showCreatedLink(url, expiresAt, isUploadLink, isFolder, path, warnings);
    },
  );
}

/** @param {string} value @param {string} label @param {string} hint @param {() => void} onchange @param {boolean} [checked] */
const purposeOption = (value, label, hint, onchange, checked) =>
  radioField({ name: "purpose", value, checked, onchange }, strongText(label), smallText(hint));

/** @param {number} daysAhead in days */
const dateInputValue = (daysAhead) => new Date(Date.now() + daysAhead * DAY_MS).toLocaleDateString("sv"); // in the date input's format

/** @param {string} url @param {number} expiresAt @param {boolean} isUploadLink @param {boolean} isFolder @param {string} path @param {string[]} warnings */
async function showCreatedLink(url, expiresAt, isUploadLink, isFolder, path, warnings) {
  // Some browsers allow copying only during a click, so the URL also has its own Copy button.
  const isCopied = await copyToClipboard(url).then(() => true, () => false);
  const until = formatDay(expiresAt);
  const what = isUploadLink ? t`upload files to this folder` : isFolder ? t`view and download everything in the folder` : t`view and download the file`;
  const linkList = h("div", { class: "made" });
  drawLinks(linkList, await fetchActiveLinks(path), isFolder);
  const page = h("a", { href: url, target: "_blank", rel: "noopener" }, t`Preview the shared page`);
  const scan = await qrCode(url, t`QR code for the link`, t`Or scan this code with a phone.`, h("br"), page);
  openDialog(isCopied ? t`Link copied` : t`Link created`, (close) => [
    copyableText(url, t`Public link`),
    paragraph(t`Anyone with this link can ${what} until ${until}. No account is needed.`),
    ...warnings.map((text) => warningHint(text)),
    describeUrlReach(url) && warningHint(t`The link works only ${describeUrlReach(url)}.`),
    scan,
    linkList,
    doneFooter(close),
  ]);
}

/** Describes where a URL is reachable from, if it is local or private. @param {string} url */
function describeUrlReach(url) {
  const { hostname } = new URL(url);
  return LOOPBACK_HOST.test(hostname) ? t`on this machine` : PRIVATE_NETWORK_HOST.test(hostname) ? t`on your network` : "";
}

/** Lists the keys and links that the user may see. @param {AbortSignal} [signal] @returns {Promise<ApiKey[]>} */
export const fetchVisibleKeys = async (signal) => (isAdministrator() ? (await getJson("/auth/keys/admin", signal)).items : getJson("/auth/keys", signal));

/** Lists the active links to a path. @param {string} path @returns {Promise<ApiKey[]>} */
async function fetchActiveLinks(path) {
  const keys = await fetchVisibleKeys();
  return keys.filter(({ public_link: link }) => link?.path === path && link.state !== "ended").reverse();
}

/** @param {HTMLElement} container @param {ApiKey[]} keys @param {boolean} isFolder */
function drawLinks(container, keys, isFolder) {
  const row = (/** @type {ApiKey} */ key) => linkRow(key, () => drawLinks(container, keys.filter((other) => other !== key), isFolder));
  container.hidden = !keys.length;
  replaceContent(container, subheading(isFolder ? t`Links to this folder` : t`Links to this file`), lineList(keys.map(row)));
}

/** @param {ApiKey} key @param {() => unknown} onRevoked @param {string} [place] */
export function linkRow(key, onRevoked, place) {
  const link = /** @type {PublicLink} */ (key.public_link);
  const copyUrl = async () => {
    await copyToClipboard(link.url ?? "");
    showNotice(t`Copied.`);
  };
  const edit = async () => (await import("../access/key-dialogs.js")).openEditKeyDialog(key, () => dispatchEvent(new Event(SHARING_CHANGED_EVENT)));
  const revoke = async () => (await revokeLink(key)) && onRevoked();
  return listItem(
    h("span", { class: "grow" }, h("strong", { dir: "auto" }, link.title), smallText(place && [isolatedText(place), " · "], describeLinkUsage(key, link))),
    link.url && busyButton(copyUrl, { type: "button", class: "quiet", "aria-label": t`Copy ${link.title}` }, t`Copy`),
    !!place && isAdministrator() && iconButton("edit", t`Edit ${link.title}`, withBusyButton(edit)),
    busyButton(revoke, { type: "button", class: "quiet", "aria-label": t`Revoke ${link.title}` }, t`Revoke`),
  );
}

/**
 * Summarizes a link: "password, expires 3 Mar, 4 downloads, last used yesterday".
 *
 * @param {ApiKey} key @param {PublicLink} link
 */
function describeLinkUsage(key, link) {
  const times = link.hand_in ? link.handed_in && t`${formatCount(link.handed_in, "file")} uploaded` : link.downloads && formatCount(link.downloads, "download");
  return [
    !link.url && key.username && t`by ${key.username}`,
    link.hand_in ? t`accepts uploads up to ${formatSize(link.space)}` : "",
    link.has_password && t`password`,
    t`expires ${formatDay(key.expires_at)}`,
    times || (link.hand_in ? t`no uploads` : t`no downloads`),
    link.last_used_at && t`last used ${formatRelativeTime(link.last_used_at)}`,
    link.state === "resting" && t`suspended because the path no longer exists for its creator`,
  ]
    .filter(Boolean)
    .join(", ");
}

/** @param {ApiKey} key @returns {Promise<boolean>} whether the user confirmed */
async function revokeLink({ key_id: id, public_link: link }) {
  const text = t`The link will stop working. This cannot be undone.`;
  if (!(await confirmDanger(t`Revoke “${link?.title}”?`, text, t`Revoke`))) return false;
  await limitAccess("DELETE", `/auth/keys/${isAdministrator() ? "admin/" : ""}${id}`);
  dispatchEvent(new Event(SHARING_CHANGED_EVENT));
  return true;
}
