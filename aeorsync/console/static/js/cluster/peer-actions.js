/** Actions on a peer: sync, compare, stop, disconnect and remove. */
import { limitAccess } from "../parts/access-changes.js";
import { requestJson } from "../parts/api.js";
import { confirmDanger } from "../parts/dialogs.js";
import { formatCount } from "../parts/formatting.js";
import { changePeer, notifyPeersChanged, peerName } from "../parts/nodes.js";
import { showNotice } from "../parts/notices.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").Peer} Peer @typedef {import("../api-types.js").Member} Member */

/** @param {"pull" | "push"} direction @param {Peer} [peer] all peers if omitted */
export async function triggerSync(direction, peer) {
  /** @type {{results: {ok: boolean, error?: string, operations_applied?: number}[], skipped: unknown[]}} */
  const { results, skipped } = await requestJson(
    "POST",
    `/sync/trigger?direction=${direction}${peer ? `&peer=${peer.node_id}` : ""}`,
  );
  notifyPeersChanged();
  const failed = results.find((result) => !result.ok);
  if (failed) throw new Error(failed.error);
  const applied = results.reduce((sum, result) => sum + (result.operations_applied ?? 0), 0);
  const moved = applied ? `${formatCount(applied, "change")} ${direction === "pull" ? t`received` : t`sent`}.` : "";
  const missing = skipped.length ? t`${formatCount(skipped.length, "node")} could not be contacted.` : "";
  showNotice([moved || (results.length ? t`Nothing was missing.` : ""), missing].filter(Boolean).join(" "));
}

/** @param {Peer} peer */
export async function repairFromPeer(peer) {
  const { results, skipped } = await requestJson("POST", `/sync/repair?peer=${peer.node_id}`);
  if (skipped.length || !results[0]?.ok)
    throw new Error(t`${peerName(peer)} could not be compared: ${skipped[0]?.reason ?? results[0]?.error}.`);
  const [{ keys_repaired: repaired, equal }] = results;
  if (repaired) showNotice(t`${formatCount(repaired, "difference")} repaired.`);
  else if (equal) showNotice(t`${peerName(peer)} is identical to this node.`);
  else showNotice(t`Nothing had to be fetched from ${peerName(peer)}, but the two nodes still differ.`);
}

/** Stops the current sync run. Data already received is kept. @param {Peer} peer */
export async function stopSync(peer) {
  await requestJson("POST", `/sync/stop?peer=${peer.node_id}`);
  notifyPeersChanged();
  const pause = () => changePeer(peer, { enabled: false });
  showNotice(t`Stopped. Syncing will resume automatically in 30 seconds.`, { label: t`Pause syncing`, run: pause });
}

/** @param {Peer} peer */
export async function disconnectPeer(peer) {
  const name = peerName(peer);
  const isConfirmed = await confirmDanger(
    t`Disconnect ${name}?`,
    t`No files are deleted, but changes that have not synced yet can then arrive only through other nodes. You can reconnect them later.`,
    t`Disconnect`,
  );
  if (!isConfirmed) return;
  const { peer_told: wasPeerNotified } = await requestJson("DELETE", `/sync/peers/${peer.node_id}`);
  showNotice(wasPeerNotified ? t`Disconnected ${name}.` : t`Disconnected ${name} on this node, but the peer did not respond. Disconnect this node there too.`);
  notifyPeersChanged();
}

/** @param {Peer | Member} node */
export async function removeMember(node) {
  const name = peerName(node);
  const page = location.hash;
  /** @type {{lines: string[]}} */
  const { lines } = await requestJson("GET", `/sync/members/${node.node_id}/orphans`).catch((error) => {
    if (error.status !== 404) throw error;
    return { lines: [] }; // a peer that never became a member
  });
  if (location.hash !== page) return;
  const text = t`Use this for a machine that is lost, sold or broken. Data that exists only on that node stays there, and is lost to the cluster. All nodes will reject it. It can rejoin only as a new node.`;
  const isConfirmed = await confirmDanger(t`Remove ${name} permanently?`, [...lines, text].join(" "), t`Remove permanently`);
  if (!isConfirmed) return;
  await limitAccess("DELETE", `/sync/members/${node.node_id}`);
  showNotice(t`Removed ${name}.`);
  notifyPeersChanged();
}
