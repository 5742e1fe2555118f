/** The sync states of devices and their folders. The node decides the state and words the reason. */
import { displayName } from "../files/names.js";
import { asSentence } from "../parts/api.js";
import { relativeTime } from "../parts/components.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").FolderStatus} FolderStatus @typedef {import("../parts/nodes.js").Severity} Severity */
/** @typedef {{severity: Severity, label: string, describe: (name: string) => string}} StateSummary */
/**
 * A device or sync client, with the state of the folder that most needs attention.
 *
 * @typedef {StateSummary & {name: string, id: string, reason: string, lastContact: number | null}} DeviceSummary
 */

/** @type {Record<FolderStatus["state"], StateSummary>} */
const STATES = {
  "in-sync": { severity: "good", label: t`In sync`, describe: (name) => t`${name} is in sync` },
  syncing: { severity: "waiting", label: t`Syncing`, describe: (name) => t`${name} is syncing` },
  paused: { severity: "off", label: t`Paused`, describe: (name) => t`${name} is paused` },
  held: { severity: "bad", label: t`Held`, describe: (name) => t`${name} is holding back changes` },
  stopped: { severity: "bad", label: t`Stopped`, describe: (name) => t`${name} has stopped syncing` },
  unknown: { severity: "off", label: t`Unknown`, describe: (name) => t`${name} has not reported its state` },
};

/**
 * Causes of `stopped` that are part of normal use, such as closing a laptop or syncing once.
 */
const ORDINARY_STOPS = new Map(/** @type {[string, StateSummary][]} */ ([
  ["silent", { ...STATES.stopped, severity: "waiting", describe: (name) => t`${name} is offline` }],
  ["server", { ...STATES.stopped, severity: "waiting" }],
  ["exited", { ...STATES.stopped, severity: "waiting" }],
  ["finished", { ...STATES.stopped, severity: "off", describe: (name) => t`${name} is not syncing now` }],
]));

/** A folder that has nothing left to sync, but has files in conflict. @type {StateSummary} */
const IN_CONFLICT = { severity: "waiting", label: t`Conflicts`, describe: (name) => t`${name} has files in conflict` };

/** @type {Severity[]} */
const MOST_URGENT_FIRST = ["bad", "waiting", "off", "good"];

/** @param {{severity: Severity}} one @param {{severity: Severity}} other */
export const byUrgency = (one, other) => MOST_URGENT_FIRST.indexOf(one.severity) - MOST_URGENT_FIRST.indexOf(other.severity);

/** @param {FolderStatus} folder @returns {StateSummary & {reason: string}} */
export const summarizeFolder = ({ state, cause, reason }) => ({
  ...((state === "stopped" && ORDINARY_STOPS.get(cause)) || (state === "in-sync" && cause === "conflicts" && IN_CONFLICT) || STATES[state] || STATES.unknown),
  reason: reason && asSentence(displayName(reason)),
});

/**
 * Summarizes every computer that has a folder, the most urgent first.
 *
 * @param {import("../api-types.js").DeviceList} list @returns {DeviceSummary[]}
 */
export const summarizeDevices = ({ items, clients }) =>
  [...items, ...clients]
    .filter((device) => device.folders.length && (!("kind" in device) || device.kind === "computer"))
    .map((device) => {
      const [{ path, reason, ...state }] = device.folders.map((folder) => ({ path: folder.path, ...summarizeFolder(folder) })).sort(byUrgency);
      return {
        ...state,
        id: "id" in device ? device.id : `${device.key_id} ${device.name}`,
        name: displayName(device.name),
        reason: reason && `${displayName(path)}: ${reason}`,
        lastContact: device.last_contact,
      };
    })
    .sort(byUrgency);

/** Renders a past time from the node's clock, which may be ahead of the browser's. @param {number | null} timestamp */
export const pastTime = (timestamp) => relativeTime(timestamp && Math.min(timestamp, Date.now()));
