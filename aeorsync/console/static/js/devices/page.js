/** The Devices page: computers, browsers and apps, and the addresses at which they reach the cluster. */
import { openAddDeviceDialog } from "../access/device.js";
import { emptyState, pageHeading } from "../parts/components.js";
import { h, replaceContent, replaceContentIfChanged } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { busyButton } from "../parts/notices.js";
import { pollJson } from "../parts/polling.js";
import { t } from "../parts/translation.js";
import { currentSession, isAdministrator, isMember } from "../session.js";
import { openSignInCodeDialog } from "../sharing/sign-in-code.js";
import { addressesSection } from "./addresses.js";
import { clientCard, deviceCard } from "./cards.js";
import { holdsSection } from "./holds.js";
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
  const addresses = isMember() ? null : addressesSection(signal);
  const { person } = currentSession();
  const addDevice = () => (person.login === "person" && person.name ? openSignInCodeDialog(person.name, refresh) : openAddDeviceDialog(refresh));
  replaceContent(
    main,
    pageHeading(
      t`Devices`,
      [busyButton(addDevice, { class: "primary" }, icon("plus"), t`Add device`)],
      t`Computers, phones, browsers and apps. Revoke any that you have lost.`,
    ),
    holdsSection(signal),
    devicesArea,
    addresses?.element,
    isAdministrator() && addresses && portMappingSection(signal, addresses.refresh),
  );
}
