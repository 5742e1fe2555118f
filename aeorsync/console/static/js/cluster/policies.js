/** Cluster-wide folder policies and node roles. */
import { call, get } from "../parts/api.js";
import { section, table } from "../parts/bits.js";
import { ask, field, form } from "../parts/dialogs.js";
import { h, refill } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { listen } from "../parts/live.js";
import { menuButton } from "../parts/menus.js";
import { CHANGED, peerName } from "../parts/nodes.js";
import { problem } from "../parts/notices.js";
import { t } from "../parts/texts.js";

/** @typedef {import("../shapes.js").Policy} Policy @typedef {import("../shapes.js").Member} Member */

const ABOVE = "";
const SAME = t`Inherit from parent folder`;
/** @type {[string, string][]} */
const CONFLICTS = [
  [ABOVE, SAME],
  ["keep", t`Keep both until resolved`],
  ["newest", t`Newest wins (others can be restored)`],
];
/** @type {[string, string][]} */
const LEVELS = [
  [ABOVE, SAME],
  ["eventual", t`This node`],
  ["quorum", t`Majority of nodes`],
  ["strong", t`All nodes`],
];
/** @type {[string, string][]} */
const COPIES = [
  [ABOVE, SAME],
  ["all", t`All nodes`],
  ["1", t`One node`],
  ["2", t`Two nodes`],
  ["3", t`Three nodes`],
];
const SOME = "some";
/** @type {[string, string][]} */
const WRITERS = [
  [ABOVE, SAME],
  ["all", t`All nodes`],
  [SOME, t`Selected nodes`],
];
/** @type {[string, string][]} */
const ZONES = [
  [ABOVE, SAME],
  ["all", t`All zones`],
  [SOME, t`Selected zones`],
];

/** @param {AbortSignal} signal */
export function policies(signal) {
  const place = h("div");
  /** @type {Member[]} */
  let nodes = [];
  const look = async () => {
    /** @type {{items: Policy[]}} */
    const { items } = await get("/sync/policies", signal);
    refill(
      place,
      items.length
        ? table([t`Folder`, t`Writable on`, t`Concurrent edits`, t`Write quorum`, t`Stored on`, ""], items.map(row), t`Folder policies`)
        : h("p", { class: "soft" }, t`No policies. All folders are writable on every node, and concurrent edits are kept as conflicts until resolved.`),
    );
  };
  /** @param {Policy} policy */
  const row = (policy) => {
    const folder = shown(policy.path);
    const remove = async () => {
      const text = t`The folder will inherit its parent's policy. Files are not changed.`;
      if (!(await ask({ title: t`Remove the policy for ${folder}?`, text, yes: t`Remove` }))) return;
      await call("DELETE", `/sync/policies?path=${encodeURIComponent(policy.path)}`);
      await look();
    };
    /** @type {() => import("../parts/menus.js").Choice[]} */
    const choices = () => [
      { label: t`Edit`, icon: "upkeep", go: () => edit(policy) },
      { label: t`Remove`, icon: "trash", danger: true, go: () => remove() },
    ];
    return [
      h("strong", null, folder),
      policy.writer_names === null ? "–" : policy.writer_names.join(", ") || t`All nodes`,
      worded(CONFLICTS, policy.conflicts),
      worded(LEVELS, policy.consistency),
      [kept(policy), ...policy.warnings.map((text) => h("p", { class: "soft" }, text))],
      h("div", { class: "row" }, menuButton(t`More actions for ${folder}`, choices, `policy ${policy.path}`)),
    ];
  };
  /** @param {Policy} [policy] */
  const edit = (policy) => {
    const places = [...new Set([...nodes.map((node) => node.zone ?? ""), ...(policy?.zones ?? [])])].filter(Boolean).sort();
    const writers = choice("writers", WRITERS, [t`Allowed nodes`, t`Select at least one node.`], new Map(nodes.map((node) => [String(node.node_id), peerName(node)])), policy?.writers?.map(String));
    const zones = choice("zones", ZONES, [t`Allowed zones`, t`Select at least one zone.`], new Map(places.map((zone) => [zone, zone])), policy?.zones);
    const path = h("input", { name: "path", required: true, spellcheck: "false", placeholder: "/Photos", value: policy ? shown(policy.path) : "", readonly: Boolean(policy) });
    form(
      policy ? t`Policy for ${shown(policy.path)}` : t`New folder policy`,
      [
        field(t`Folder`, path, t`Includes subfolders. Enter / for all files.`),
        field(t`Writable on`, writers.input, t`Changes made on any other node stay on that node.`),
        writers.some,
        field(t`Concurrent edits`, select("conflicts", CONFLICTS, policy?.conflicts)),
        field(t`Confirm a write once it reaches`, select("consistency", LEVELS, policy?.consistency)),
        field(t`Store file contents on`, select("copies", COPIES, policy?.copies?.toString()), t`Files stored on only one node are lost if its disk fails.`),
        ...(places.length ? [field(t`Storage zones`, zones.input), zones.some] : []),
      ],
      t`Save`,
      async (said) => {
        const word = (/** @type {string} */ name) => said.get(name) || null;
        const json = { path: said.get("path"), writers: writers.chosen(said), conflicts: word("conflicts"), consistency: word("consistency"), copies: word("copies"), zones: zones.chosen(said) };
        await call("PUT", "/sync/policies", { json });
        await look();
      },
    );
  };
  const roles = () => {
    const rows = nodes.map((node) => [
      h("strong", null, peerName(node)),
      box(`replica ${node.node_id}`, t`Replica only`, node.replica_only),
      box(`reject ${node.node_id}`, t`Rejects local writes`, node.reject_local_writes),
    ]);
    form(
      t`Node roles`,
      [
        h("p", null, t`A replica-only node receives all files but sends none. A node that rejects local writes still receives changes from other nodes.`),
        table([t`Node`, t`Replica only`, t`Rejects local writes`], rows, t`Nodes`),
      ],
      t`Save`,
      async (said) => {
        for (const node of nodes) {
          const json = { replica_only: said.has(`replica ${node.node_id}`), reject_local_writes: said.has(`reject ${node.node_id}`) };
          const changed = Object.entries(json).filter(([name, value]) => node[/** @type {"replica_only"} */ (name)] !== value);
          if (changed.length) await call("PATCH", `/sync/members/${node.node_id}`, { json: Object.fromEntries(changed) });
        }
        dispatchEvent(new Event(CHANGED));
      },
      { wide: true },
    );
  };
  // Refresh when the number of copies is changed elsewhere.
  listen(signal, ({ type }) => type === "placement_changed" && look().catch(problem));
  // The button stays hidden until the list of nodes has loaded.
  const add = h("button", { class: "quiet", hidden: true, onclick: () => edit() }, icon("plus"), t`Add policy`);
  const purpose = h("button", { class: "quiet", onclick: roles }, icon("upkeep"), t`Node roles`);
  const foot = h("footer", { class: "row foot", hidden: true }, purpose);
  return {
    element: section(t`Folder policies`, [add], place, foot),
    /** @param {Member[]} members */
    async draw(members) {
      nodes = members.filter((member) => !member.removed_at);
      foot.hidden = !nodes.length;
      add.hidden = false;
      await look();
    },
  };
}

/** @param {string} path as the node writes it */
const shown = (path) => path.replace(/\/\*\*$/, "") || "/";

/** @param {[string, string][]} words @param {string | null} value */
const worded = (words, value) => (value === null ? "–" : (words.find(([one]) => one === value)?.[1] ?? t`${value} other nodes`));

/** Describes how many nodes store file contents, and in which zones. @param {Policy} policy */
const kept = ({ copies, zones }) => {
  const where = zones && t`in ${zones.join(", ") || t`all zones`}`;
  return [copies && (COPIES.find(([one]) => one === String(copies))?.[1] ?? t`${copies} nodes`), where].filter(Boolean).join(" ") || "–";
};

/**
 * Builds a choice between inheriting from the parent folder, all options and selected options.
 *
 * @param {string} name
 * @param {[string, string][]} words
 * @param {[string, string]} texts what they are called, and what is said if none is chosen
 * what one of them is called
 * @param {Map<string, string>} there what to call each of them
 * @param {string[] | null} [given]
 */
function choice(name, words, [these, lack], there, given) {
  const boxes = [...there].map(([value, label]) => box(`${name} ${value}`, label, given?.includes(value)));
  const some = h("div", { class: "stack", role: "group", "aria-label": these }, ...boxes);
  const input = select(name, there.size ? words : words.slice(0, 2), given && (given.length ? SOME : "all"));
  const fold = () => (some.hidden = input.value !== SOME);
  input.addEventListener("change", fold);
  fold();
  /** @param {FormData} said */
  const chosen = (said) => {
    if (input.value !== SOME) return input.value === ABOVE ? null : [];
    const found = [...there.keys()].filter((value) => said.has(`${name} ${value}`));
    if (!found.length) throw new Error(lack);
    return found;
  };
  return { input, some, chosen };
}

/** @param {string} name @param {[string, string][]} all @param {string | null} [now] */
function select(name, all, now) {
  const known = all.some(([value]) => value === (now ?? ABOVE)) ? all : [...all, /** @type {[string, string]} */ ([now, worded(all, now ?? null)])];
  return h("select", { name }, known.map(([value, label]) => h("option", { value, selected: value === (now ?? ABOVE) }, label)));
}

/** @param {string} name @param {string} label @param {boolean} [on] */
const box = (name, label, on) => h("label", { class: "check" }, h("input", { type: "checkbox", name, checked: Boolean(on) }), ` ${label}`);
