/** The addresses at which devices can reach the cluster. Only root can add and remove them. */
import { displayName } from "../files/names.js";
import { postJson, requestJson } from "../parts/api.js";
import { cardSection } from "../parts/components.js";
import { confirmDanger, formField, openFormDialog } from "../parts/dialogs.js";
import { h, inlineCode, isolatedText, lineList, listItem, listNote, quietButton, replaceContent, replaceContentIfChanged, rowBody, smallText, softParagraph } from "../parts/dom.js";
import { icon, warningHint } from "../parts/icons.js";
import { busyButton, showNotice } from "../parts/notices.js";
import { pollJson } from "../parts/polling.js";
import { t } from "../parts/translation.js";
import { isAdministrator } from "../session.js";

/** @typedef {import("../api-types.js").ClusterAddress} ClusterAddress */

const SOURCE_LABELS = /** @type {Record<string, string>} */ ({
  interface: t`network interface`,
  advertised: t`from the node's settings`,
  mapping: t`port mapping`,
  added: t`added manually`,
});

/** The roles of nodes that devices do not switch to by themselves. */
const ROLE_LABELS = /** @type {Record<string, string>} */ ({
  leaving: t`leaving the cluster`,
  replica: t`replica only`,
  "read-only": t`rejects local writes`,
  filtered: t`syncs only some changes`,
  outdated: t`has not published its addresses`,
});

/** @param {AbortSignal} signal */
export function addressesSection(signal) {
  const isRoot = isAdministrator();
  const list = lineList();
  const warningArea = h("div", { role: "status" });
  const refresh = pollJson("/addresses", signal, (/** @type {{items: ClusterAddress[]} | Error} */ result) => {
    if (result instanceof Error) return replaceContentIfChanged(list, h("li", { class: "refused" }, result.message));
    const rows = result.items.map((address) => addressRow(address, isRoot && address.source === "added" && removeButton(address, onChanged)));
    replaceContentIfChanged(list, rows.length ? rows : listNote(t`No addresses. Devices use only the address from their invitation.`));
  });
  /** @param {string} [warning] */
  const onChanged = async (warning) => {
    replaceContent(warningArea, warning && warningHint(warning));
    await refresh();
  };
  const element = cardSection(
    t`Addresses`,
    [isRoot && quietButton(() => openAddAddressDialog(onChanged), icon("plus"), t`Add address`)],
    softParagraph(t`Devices learn these addresses and use whichever one works from where they are.`),
    warningArea,
    list,
  );
  element.classList.add("addresses");
  return { element, refresh };
}

/** @param {ClusterAddress} address @param {import("../parts/dom.js").Child} action */
const addressRow = ({ url, node, source, role }, action) =>
  listItem(
    rowBody(
      inlineCode(displayName(url)),
      smallText(isolatedText(displayName(node)), ` · ${SOURCE_LABELS[source] ?? source}`),
      role !== "full" && smallText(t`Devices do not switch to this node: ${ROLE_LABELS[role] ?? role}.`),
    ),
    action,
  );

/** @param {ClusterAddress} address @param {() => Promise<void>} onRemoved */
function removeButton({ url }, onRemoved) {
  const remove = async () => {
    const text = t`Devices that can reach the cluster only at this address may stop syncing. The address itself keeps working until you close it on your router or tunnel.`;
    if (!(await confirmDanger(t`Remove ${url}?`, text, t`Remove`))) return;
    await requestJson("DELETE", `/addresses?${new URLSearchParams({ url })}`);
    showNotice(t`Removed ${url}.`);
    await onRemoved();
  };
  return busyButton(remove, { "aria-label": t`Remove ${url}`, "data-key": `remove ${url}` }, t`Remove`);
}

/** @param {(warning?: string) => Promise<void>} onAdded */
function openAddAddressDialog(onAdded) {
  const input = h("input", { name: "url", required: true, inputmode: "url", autocomplete: "off", autocapitalize: "none", spellcheck: "false", placeholder: "home.example.org:6830" });
  const hint = t`A dynamic DNS name, tunnel or VPN address that leads to this node. The default port is 6830.`;
  openFormDialog(t`Add address`, [formField(t`Address`, input, hint)], t`Add`, async () => {
    /** @type {ClusterAddress & {warning: string | null}} */
    const { url, warning } = await postJson("/addresses", { url: input.value.trim() });
    if (!warning) showNotice(t`Added ${url}.`);
    await onAdded(warning ? `${t`Added ${url}.`} ${warning}` : undefined);
  });
}
