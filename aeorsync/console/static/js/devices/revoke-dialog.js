/** Revokes a device or one of its folders, or removes a user, after listing everything that ends. */
import { displayName } from "../files/names.js";
import { limitAccess } from "../parts/access-changes.js";
import { getJson, requestJson } from "../parts/api.js";
import { openFormDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, h, listItem, paragraph, softParagraph, subheading } from "../parts/dom.js";
import { formatCount, formatList } from "../parts/formatting.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";

/** @typedef {import("../api-types.js").DeviceRevoked & {ends_password: boolean, has_password: boolean}} DeviceRevoked */

/** @param {string} id @param {() => unknown} onRevoked @param {string} [path] the only folder to revoke */
export async function openRevokeDeviceDialog(id, onRevoked, path) {
  /** @param {Record<string, string>} options */
  const url = (options) => `/devices/${id}?${new URLSearchParams({ ...options, ...(path && { folder: path }) })}`;
  const page = location.hash;
  /** @type {DeviceRevoked} */
  const preview = await requestJson("DELETE", url({ dry_run: "true" }));
  if (location.hash !== page) return;
  const name = displayName(preview.name);
  const madeHeading = h("h3", { "aria-live": "polite" });
  const keepMade = checkboxInput();
  const passwordNote = h("p");
  const drawMadeHeading = () => {
    passwordNote.textContent =
      preview.ends_password && !keepMade.checked
        ? t`The account's password was set on this device, and ends too. Set a new one under Settings on another device.`
        : t`The account's password stays valid. Change it if someone else may know it.`;
    madeHeading.textContent = keepMade.checked ? t`Created with this access, and kept` : t`Created with this access, and also revoked`;
  };
  keepMade.onchange = drawMadeHeading;
  drawMadeHeading();
  const made = [...preview.made.map(describeMadeItem), ...(preview.hidden ? [t`${formatCount(preview.hidden, "item")} that you cannot see`] : [])];
  const enclosing = preview.remaining.find((folder) => path && (folder.path === "/" || path.startsWith(`${folder.path}/`)));
  openFormDialog(
    path ? t`Revoke ${displayName(path)} from “${name}”?` : t`Revoke “${name}”?`,
    [
      preview.folders.length > 0 && titledList(subheading(t`The device loses access to`), preview.folders.map(describeFolder)),
      paragraph(describeKeyOutcome(preview)),
      enclosing && h("p", { class: "hint" }, t`The device can still access these files through ${describeFolder(enclosing)}.`),
      made.length ? titledList(madeHeading, made) : paragraph(t`No links or guests that were added with this access are known.`),
      (made.length > 0 || preview.ends_password) && checkboxField(keepMade, t`Keep these. Do not select this if the device was lost or stolen.`),
      preview.has_password && preview.ends_key && passwordNote,
      keptList(preview.kept),
      softParagraph(t`Files that are already on the device stay there. This cannot be undone.`),
    ],
    t`Revoke`,
    async () => {
      showNotice(describeResult(await limitAccess("DELETE", url({ keep_made: String(keepMade.checked) }))));
      await onRevoked();
    },
    { danger: true },
  );
}

/** @param {string} id @param {string} name @param {() => unknown} onRemoved */
export async function openRemoveUserDialog(id, name, onRemoved) {
  const page = location.hash;
  const preview = await getJson(`/system/users/${id}/removal`);
  if (location.hash !== page) return;
  const parts = [...endingLists(preview, t`This ends`), softParagraph(t`Their files on the server are kept, but their devices can no longer upload unsent changes. This cannot be undone.`)];
  const remove = async () => {
    await limitAccess("DELETE", `/system/users/${id}`);
    await onRemoved();
  };
  openFormDialog(t`Remove ${name}?`, parts, t`Remove`, remove, { danger: true });
}

/** @param {Partial<DeviceRevoked>} ending @param {string} heading */
export const endingLists = ({ made = [], kept = [] }, heading) => [made.length > 0 && titledList(subheading(heading), made.map(describeMadeItem)), keptList(kept)];

/** @param {DeviceRevoked["kept"]} kept */
const keptList = (kept) => kept.length > 0 && titledList(subheading(t`Added with this access, and kept. Remove any that you do not know.`), kept.map(describeMadeItem));

/** @param {HTMLElement} heading @param {string[]} lines */
const titledList = (heading, lines) =>
  h("section", { class: "revoked" }, heading, h("ul", null, lines.map((line) => listItem(line))));

/** @param {import("../api-types.js").GrantedFolder} folder */
const describeFolder = ({ path, may_write: mayWrite }) => (mayWrite ? displayName(path) : t`${displayName(path)} (read only)`);

/** @param {DeviceRevoked} preview */
function describeKeyOutcome({ id, ends_key: endsKey, remaining }) {
  if (!endsKey) return remaining.length ? t`It keeps ${formatList(remaining.map(describeFolder))}.` : t`It stays signed in.`;
  return id === currentSession().key_id ? t`This is the device that you are using. You will be signed out.` : t`It will be signed out.`;
}

/** @param {DeviceRevoked["made"][number]} item */
function describeMadeItem({ kind, id, name: label, path }) {
  const name = displayName(label || id.slice(0, 8));
  if (kind === "link") return path ? t`Public link to ${displayName(path)}` : t`Public link “${name}”`;
  if (kind === "share") return t`Access of ${name} to ${displayName(path ?? "")}`;
  if (kind === "folder") return path ? t`Access of “${name}” to ${displayName(path)}` : t`Access of “${name}” to a folder`;
  return kind === "device" ? t`Device “${name}”` : t`Access for “${name}”`;
}

/** Describes the response, which can differ from the preview. @param {DeviceRevoked} result */
function describeResult({ name, ends_key: endsKey, folders, made, hidden, keeps_made: keepsMade }) {
  const count = formatCount(made.length + hidden, "item");
  return [
    endsKey ? t`Revoked “${displayName(name)}”.` : t`Revoked ${formatList(folders.map(({ path }) => displayName(path)))} from “${displayName(name)}”.`,
    made.length + hidden > 0 && (keepsMade ? t`Kept ${count} that it created.` : t`Also revoked ${count} that it created.`),
  ]
    .filter(Boolean)
    .join(" ");
}
