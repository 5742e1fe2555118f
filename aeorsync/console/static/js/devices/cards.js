/** The cards of devices and sync clients, with the state of each folder. */
import { openRenameDeviceDialog } from "../access/key-dialogs.js";
import { displayName } from "../files/names.js";
import { statusBadge } from "../parts/components.js";
import { flexRow, h, isolatedText, lineList, listItem, listNote, neutralTag, smallText, statusTag, strongText } from "../parts/dom.js";
import { formatDay } from "../parts/formatting.js";
import { iconButton } from "../parts/icons.js";
import { dangerMenuItem, menuButton } from "../parts/menus.js";
import { busyButton } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { isMember } from "../session.js";
import { openRevokeDeviceDialog } from "./revoke-dialog.js";
import { pastTime, summarizeFolder } from "./states.js";

/** @typedef {import("../parts/dom.js").Child} Child */

const EXPIRY_WARNING_MS = 30 * 86_400_000;
const KIND_LABELS = { computer: /** @type {const} */ (false), browser: t`browser`, app: t`app password` };

/** @param {import("../api-types.js").Device} device @param {() => unknown} onChanged */
export function deviceCard(device, onChanged) {
  const name = displayName(device.name);
  /** @param {string} [path] */
  const revoke = (path) => openRevokeDeviceDialog(device.id, onChanged, path);
  const folders = device.folders.map((folder) =>
    folderRow(
      folder,
      [
        !folder.may_write && neutralTag(t`read only`),
        folder.expires_at - Date.now() < EXPIRY_WARNING_MS && statusTag("waiting", t`expires ${formatDay(folder.expires_at)}`),
      ],
      device.may_revoke &&
        folder.is_granted &&
        menuButton(
          t`More actions for ${displayName(folder.path)} on ${name}`,
          () => [dangerMenuItem("trash", t`Revoke this folder`, () => revoke(folder.path))],
          `${device.id} ${folder.path}`,
        ),
      device.kind === "computer",
    ),
  );
  return card(
    device,
    [device.is_current && t`this device`, device.username ?? t`removed user`, KIND_LABELS[device.kind]],
    device.may_revoke &&
      flexRow(
        iconButton("edit", t`Rename ${name}`, () => openRenameDeviceDialog(device, onChanged)),
        busyButton(revoke, { class: "danger", "aria-label": t`Revoke ${name}`, "data-key": device.id }, t`Revoke`),
      ),
    folders.length || !device.is_login ? folders : [listNote(t`Opens all folders of ${device.username}.`)],
  );
}

/** A computer that syncs with an ordinary key, which is managed among the API keys. @param {import("../api-types.js").SyncClient} client */
export const clientCard = (client) =>
  card(
    client,
    isMember() ? [] : [client.key_label ? t`uses the key “${displayName(client.key_label)}”` : t`uses an ordinary key`],
    !isMember() && h("a", { class: "button", href: "#/keys", "data-key": `keys ${client.key_id} ${client.name}` }, t`Manage keys`),
    client.folders.map((folder) => folderRow(folder, [], null)),
  );

/**
 * @param {import("../api-types.js").Device | import("../api-types.js").SyncClient} device
 * @param {(string | false)[]} details @param {Child} action @param {Child[]} folderRows
 */
function card(device, details, action, folderRows) {
  const { name, system, version, last_contact: lastContact } = device;
  const refusal = "kind" in device && device.refused_upload;
  const facts = [...details, system && displayName(system), version && `aeorsync ${displayName(version)}`].filter(Boolean);
  return h(
    "li",
    { class: "card device", "aria-label": displayName(name) },
    h(
      "header",
      null,
      h(
        "div",
        null,
        h("h2", null, displayName(name)),
        smallText(facts.flatMap((fact, index) => [index > 0 && " · ", isolatedText(fact)])),
        // Only sync clients and apps report a contact, so a device without one may well be in use.
        "kind" in device && !lastContact ? smallText(t`Added: `, pastTime(device.created_at)) : smallText(t`Last contact: `, pastTime(lastContact)),
        refusal && smallText(t`Last refused upload: `, pastTime(refusal.refused_at), refusal.path && ` · ${displayName(refusal.path)}`, ` · ${refusal.reason}`),
      ),
      action,
    ),
    lineList(folderRows.length ? folderRows : listNote(t`No folders.`)),
  );
}

/** @param {import("../api-types.js").FolderStatus} folder @param {Child[]} tags @param {Child} action @param {boolean} [hasState] */
function folderRow(folder, tags, action, hasState = true) {
  const { severity, label, reason } = summarizeFolder(folder);
  return listItem(
    h("div", { class: "row grow" }, strongText(displayName(folder.path)), tags),
    hasState && statusBadge(severity, label),
    action,
    hasState && reason && smallText(reason),
    severity !== "good" && folder.last_in_sync !== null && smallText(t`Last in sync: `, pastTime(folder.last_in_sync)),
  );
}
