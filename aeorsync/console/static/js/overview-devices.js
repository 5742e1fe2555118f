/** A summary of each device: state, reason and last contact. */
import { pastTime } from "./devices/states.js";
import { cardSection, statusBadge } from "./parts/components.js";
import { clippedTitle, h, quietLinkButton, smallText } from "./parts/dom.js";
import { t } from "./parts/translation.js";

/** @typedef {import("./devices/states.js").DeviceSummary} DeviceSummary */

const MAX_SHOWN_DEVICES = 8;

/** @param {DeviceSummary[]} devices the most urgent first */
export function devicesSection(devices) {
  if (!devices.length) return null;
  const all = devices.length > MAX_SHOWN_DEVICES && quietLinkButton("#/devices", t`View all ${devices.length}`);
  return cardSection(t`Devices`, [all], h("ul", { class: "lines links" }, devices.slice(0, MAX_SHOWN_DEVICES).map(deviceRow)));
}

/** @param {DeviceSummary} device */
const deviceRow = ({ id, name, severity, label, reason, lastContact }) =>
  h(
    "li",
    { class: "node" },
    h("a", { class: "grow", href: "#/devices", "data-key": `device ${id}` }, clippedTitle(name), smallText(reason)),
    h("span", { class: "last" }, lastContact !== null && [t`Last contact: `, pastTime(lastContact)]),
    statusBadge(severity, label),
    h("span"),
  );
