/** What can be done with a node, now and at once. */
import { call } from "../parts/api.js";
import { ask } from "../parts/dialogs.js";
import { CHANGED, peerName } from "../parts/nodes.js";
import { note } from "../parts/notices.js";
import { t } from "../parts/texts.js";
import { some } from "../parts/words.js";

/** @typedef {import("../shapes.js").Peer} Peer @typedef {import("../shapes.js").Member} Member */

const changed = () => dispatchEvent(new Event(CHANGED));

/** @param {"pull" | "push"} direction @param {Peer} [peer] all of them without */
export async function exchange(direction, peer) {
  /** @type {{results: {ok: boolean, error?: string, operations_applied?: number}[], skipped: unknown[]}} */
  const { results, skipped } = await call(
    "POST",
    `/sync/trigger?direction=${direction}${peer ? `&peer=${peer.node_id}` : ""}`,
  );
  changed();
  const failed = results.find((result) => !result.ok);
  if (failed) throw new Error(failed.error);
  const applied = results.reduce((sum, result) => sum + (result.operations_applied ?? 0), 0);
  const moved = applied ? `${some(applied, "change")} ${direction === "pull" ? t`taken over` : t`sent`}.` : "";
  const missing = skipped.length ? t`${some(skipped.length, "node")} could not be asked.` : "";
  note([moved || (results.length ? t`Nothing was missing.` : ""), missing].filter(Boolean).join(" "));
}

/** @param {Peer} peer */
export async function compareAll(peer) {
  const { results, skipped } = await call("POST", `/sync/repair?peer=${peer.node_id}`);
  if (skipped.length || !results[0]?.ok)
    throw new Error(t`${peerName(peer)} could not be compared: ${skipped[0]?.reason ?? results[0]?.error}.`);
  const [{ keys_repaired: repaired, equal }] = results;
  if (repaired) note(t`${some(repaired, "difference")} repaired.`);
  else if (equal) note(t`${peerName(peer)} has exactly what is here.`);
  else note(t`Nothing had to be fetched from ${peerName(peer)}, but the two nodes still differ.`);
}

/** Stops what runs now; what has arrived stays. @param {Peer} peer */
export async function stop(peer) {
  await call("POST", `/sync/stop?peer=${peer.node_id}`);
  changed();
  const pause = async () => {
    await call("PATCH", `/sync/peers/${peer.node_id}`, { json: { enabled: false } });
    changed();
  };
  note(t`Stopped. It goes on by itself in half a minute.`, { label: t`Pause it`, go: pause });
}

/** @param {Peer} peer */
export async function unlink(peer) {
  const name = peerName(peer);
  const isSure = await ask({
    title: t`Unlink ${name}?`,
    text: t`These two nodes keep all their files, but exchange nothing any more, except through others. They can be linked again.`,
    yes: t`Unlink`,
    danger: true,
  });
  if (!isSure) return;
  const { peer_told: isTold } = await call("DELETE", `/sync/peers/${peer.node_id}`);
  note(isTold ? t`${name} is unlinked.` : t`${name} is unlinked here. It did not answer: unlink this node there, too.`);
  changed();
}

/** @param {Peer | Member} node */
export async function remove(node) {
  const name = peerName(node);
  const isSure = await ask({
    title: t`Remove ${name} for good?`,
    text: t`For a machine that is lost, sold or broken. All nodes refuse it from then on, and it keeps the files that it has. It can only come back as a new node, with an empty folder.`,
    yes: t`Remove for good`,
    danger: true,
  });
  if (!isSure) return;
  await call("DELETE", `/sync/members/${node.node_id}`);
  note(t`${name} is removed. Other nodes refuse it once they have synced.`);
  changed();
}
