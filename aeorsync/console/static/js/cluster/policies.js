/** What holds in which folder, on all nodes, and what each node is there for. */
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
const SAME = t`As in the folder above`;
/** @type {[string, string][]} */
const CONFLICTS = [
  [ABOVE, SAME],
  ["keep", t`Both stay until somebody decides`],
  ["newest", t`The newest holds; others can be restored`],
];
/** @type {[string, string][]} */
const LEVELS = [
  [ABOVE, SAME],
  ["eventual", t`This node`],
  ["quorum", t`Most nodes`],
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
  [SOME, t`Only these nodes`],
];
/** @type {[string, string][]} */
const ZONES = [
  [ABOVE, SAME],
  ["all", t`All zones`],
  [SOME, t`Only these zones`],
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
        ? table([t`Folder`, t`Who changes files`, t`Two edits at once`, t`Saved when it is on`, t`Kept on`, ""], items.map(row), t`Rules for folders`)
        : h("p", { class: "soft" }, t`None: on every node, files can be changed everywhere, and two edits at once wait for somebody to decide.`),
    );
  };
  /** @param {Policy} policy */
  const row = (policy) => {
    const folder = shown(policy.path);
    const remove = async () => {
      const text = t`The folder above it decides from then on. Files stay as they are.`;
      if (!(await ask({ title: t`Remove the rules for ${folder}?`, text, yes: t`Remove` }))) return;
      await call("DELETE", `/sync/policies?path=${encodeURIComponent(policy.path)}`);
      await look();
    };
    /** @type {() => import("../parts/menus.js").Choice[]} */
    const choices = () => [
      { label: t`Change`, icon: "upkeep", go: () => edit(policy) },
      { label: t`Remove`, icon: "trash", danger: true, go: () => remove() },
    ];
    return [
      h("strong", null, folder),
      policy.writer_names === null ? "–" : policy.writer_names.join(", ") || t`All nodes`,
      worded(CONFLICTS, policy.conflicts),
      worded(LEVELS, policy.consistency),
      [kept(policy), ...policy.warnings.map((text) => h("p", { class: "soft" }, text))],
      h("div", { class: "row" }, menuButton(t`More for ${folder}`, choices, `policy ${policy.path}`)),
    ];
  };
  /** @param {Policy} [policy] */
  const edit = (policy) => {
    const places = [...new Set([...nodes.map((node) => node.zone ?? ""), ...(policy?.zones ?? [])])].filter(Boolean).sort();
    const writers = choice("writers", WRITERS, [t`These nodes`, t`Choose at least one node.`], new Map(nodes.map((node) => [String(node.node_id), peerName(node)])), policy?.writers?.map(String));
    const zones = choice("zones", ZONES, [t`These zones`, t`Choose at least one zone.`], new Map(places.map((zone) => [zone, zone])), policy?.zones);
    const path = h("input", { name: "path", required: true, spellcheck: "false", placeholder: "/Photos", value: policy ? shown(policy.path) : "", readonly: Boolean(policy) });
    form(
      policy ? t`Rules for ${shown(policy.path)}` : t`Rules for a folder`,
      [
        field(t`Folder`, path, t`With all that is in it; / for everything.`),
        field(t`Who changes files there`, writers.input, t`What is changed on another node stays on that node.`),
        writers.some,
        field(t`Two edits at once`, select("conflicts", CONFLICTS, policy?.conflicts)),
        field(t`A change is saved when it is on`, select("consistency", LEVELS, policy?.consistency)),
        field(t`The content of files is kept on`, select("copies", COPIES, policy?.copies?.toString()), t`If it is on one node only, files are lost when its disk breaks.`),
        ...(places.length ? [field(t`In which zones`, zones.input), zones.some] : []),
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
      box(`replica ${node.node_id}`, t`Only keeps copies`, node.replica_only),
      box(`reject ${node.node_id}`, t`Refuses changes by people`, node.reject_local_writes),
    ]);
    form(
      t`What nodes are for`,
      [
        h("p", null, t`A node that only keeps copies takes all files and gives none. One that refuses changes still gets those of the others.`),
        table([t`Node`, t`Gives nothing`, t`Takes no changes`], rows, t`Nodes`),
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
  // Somebody else has said how many copies a folder has.
  listen(signal, ({ type }) => type === "placement_changed" && look().catch(problem));
  // Which nodes there are to choose from is known a moment later.
  const add = h("button", { class: "quiet", hidden: true, onclick: () => edit() }, icon("plus"), t`Add rules`);
  const purpose = h("button", { class: "quiet", onclick: roles }, icon("upkeep"), t`What nodes are for`);
  const foot = h("footer", { class: "row foot", hidden: true }, purpose);
  return {
    element: section(t`Rules for folders`, [add], place, foot),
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

/** Who keeps the content of files, and where. @param {Policy} policy */
const kept = ({ copies, zones }) => {
  const where = zones && t`in ${zones.join(", ") || t`all zones`}`;
  return [copies && (COPIES.find(([one]) => one === String(copies))?.[1] ?? t`${copies} nodes`), where].filter(Boolean).join(" ") || "–";
};

/**
 * A choice between what the folder above says, all, and some of what there is.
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
