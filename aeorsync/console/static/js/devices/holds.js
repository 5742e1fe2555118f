/** The paths that the node holds for Nextcloud desktop apps, with the buttons that release them. */
import { displayName } from "../files/names.js";
import { postJson } from "../parts/api.js";
import { openFormDialog } from "../parts/dialogs.js";
import { flexRow, h, lineList, listItem, listNote, paragraph, replaceContentIfChanged, smallText } from "../parts/dom.js";
import { formatCount } from "../parts/formatting.js";
import { busyButton, showNotice } from "../parts/notices.js";
import { pollJson } from "../parts/polling.js";
import { t } from "../parts/translation.js";

/**
 * @typedef {"deleted" | "refused" | "no-access" | "returned"} HoldReason
 * @typedef {{id: string, name: string, paths: {path: string, reason: HoldReason}[]}} AppHolds
 */

const MAX_SHOWN = 50;
const EXPLANATIONS = {
  deleted: t`These files were deleted on the server, but are still on the computer.`,
  refused: t`The server refused these files. The computer may have the only copy.`,
  "no-access": t`The app has no access to these paths. The computer may have the only copy.`,
  returned: t`The app may not delete or move files in these shares, because its copy may be incomplete.`,
};

/** @param {AbortSignal} signal */
export function holdsSection(signal) {
  const section = h("div");
  const refresh = pollJson("/devices/holds", signal, (/** @type {{items: AppHolds[]} | Error} */ result) => {
    const apps = result instanceof Error ? [] : result.items;
    const cards = apps.flatMap((app) => [...new Set(app.paths.map((held) => held.reason))].map((reason) => holdCard(app, reason, refresh)));
    replaceContentIfChanged(section, cards.length > 0 && h("ul", { class: "devices" }, cards));
  });
  return section;
}

/** @param {AppHolds} app @param {HoldReason} reason @param {() => unknown} onReleased */
function holdCard(app, reason, onReleased) {
  const paths = app.paths.filter((held) => held.reason === reason).map((held) => held.path);
  const count = formatCount(paths.length, "item");
  /** @param {string} label @param {string} effect @param {boolean} deletes */
  const action = (label, effect, deletes) => {
    const release = async () => {
      await postJson(`/devices/holds/${app.id}`, { paths, delete: deletes });
      showNotice(t`This takes effect at the app's next sync.`);
      await onReleased();
    };
    const ask = async () => openFormDialog(t`Release ${count}?`, [paragraph(effect)], label, release, { danger: deletes });
    return busyButton(ask, { class: deletes ? "danger" : "", "data-key": `${app.id} ${reason} ${deletes}` }, label);
  };
  const actions =
    reason === "returned"
      ? [action(t`Release`, t`Let the app sync first. Files that are then missing on the computer are deleted for everyone.`, false)]
      : [
          action(t`Upload`, t`The app uploads the files that it still has. First remove any that you do not want from the computer.`, false),
          action(t`Delete`, t`The app deletes these files from the computer.`, true),
        ];
  const heading = t`Held for ${displayName(app.name)}`;
  const rows = paths.slice(0, MAX_SHOWN).map((path) => listItem(displayName(path)));
  if (paths.length > MAX_SHOWN) rows.push(listNote(t`${count} in all. To list them, run: aeorsync devices release`));
  return h(
    "li",
    { class: "card device", "aria-label": heading },
    h("header", null, h("div", null, h("h2", null, heading), smallText(EXPLANATIONS[reason])), flexRow(actions)),
    lineList(rows),
  );
}
