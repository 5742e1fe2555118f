/** The Devices page: the computers that sync folders, and the addresses at which they reach the cluster. */
import { openAddDeviceDialog } from "../access/device.js";
import { emptyState, pageHeading } from "../parts/components.js";
import { h, replaceContent, replaceContentIfChanged } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { withBusyButton } from "../parts/notices.js";
import { pollJson } from "../parts/polling.js";
import { t } from "../parts/translation.js";
import { currentSession } from "../session.js";
import { addressesSection } from "./addresses.js";
import { clientCard, deviceCard } from "./cards.js";
import { portMappingSection } from "./port-mapping.js";

export const title = t`Devices`;

/** @param {HTMLElement} main @param {unknown} _ @param {AbortSignal} signal */
export function show(main, _, signal) {
  const devicesArea = h("div");
  const refresh = pollJson("/devices", signal, (/** @type {import("../api-types.js").DeviceList | Error} */ result) => {
    if (result instanceof Error) return replaceContentIfChanged(devicesArea, h("div", { class: "card" }, emptyState("alert", t`The state of your devices is unknown.`, result.message)));
    const cards = [...result.items.map((device) => deviceCard(device, refresh)), ...result.clients.map(clientCard)];
    replaceContentIfChanged(
      devicesArea,
      cards.length
        ? h("ul", { class: "devices" }, cards)
        : h("div", { class: "card" }, emptyState("devices", t`No devices yet`, t`Add a computer to keep a folder on it in sync.`)),
    );
  });
  const addresses = addressesSection(signal);
  replaceContent(
    main,
    pageHeading(
      t`Devices`,
      [h("button", { class: "primary", onclick: withBusyButton(() => openAddDeviceDialog(refresh)) }, icon("plus"), t`Add device`)],
      t`Computers that sync folders. The keys of phones and browsers are on the Access page.`,
    ),
    devicesArea,
    addresses.element,
    currentSession().is_root && portMappingSection(signal, addresses.refresh),
  );
}
