/** Cluster-wide folder policies and node roles. */
import { limitAccess } from "../parts/access-changes.js";
import { getJson, putJson } from "../parts/api.js";
import { cardSection, dataTable } from "../parts/components.js";
import { confirmDialog, formField, openFormDialog } from "../parts/dialogs.js";
import { checkboxField, checkboxInput, flexRow, h, paragraph, quietButton, replaceContent, selectOptions, softParagraph, strongText } from "../parts/dom.js";
import { subscribeToEvents } from "../parts/events.js";
import { icon } from "../parts/icons.js";
import { dangerMenuItem, menuButton, menuItem } from "../parts/menus.js";
import { notifyPeersChanged, peerName } from "../parts/nodes.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";

/** @typedef {import("../api-types.js").Policy} Policy @typedef {import("../api-types.js").Member} Member */

const INHERIT = "";
const INHERIT_LABEL = t`Inherit from parent folder`;
/** @type {[string, string][]} */
const CONFLICT_OPTIONS = [
  [INHERIT, INHERIT_LABEL],
  ["keep", t`Keep both until resolved`],
  ["newest", t`Newest wins (others can be restored)`],
];
/** @type {[string, string][]} */
const CONSISTENCY_OPTIONS = [
  [INHERIT, INHERIT_LABEL],
  ["eventual", t`This node`],
  ["quorum", t`Majority of nodes`],
  ["strong", t`All nodes`],
];
/** @type {[string, string][]} */
const COPY_COUNT_OPTIONS = [
  [INHERIT, INHERIT_LABEL],
  ["all", t`All nodes`],
  ["1", t`One node`],
  ["2", t`Two nodes`],
  ["3", t`Three nodes`],
];
const SELECTED = "some";
/** @type {[string, string][]} */
const WRITER_OPTIONS = [
  [INHERIT, INHERIT_LABEL],
  ["all", t`All nodes`],
  [SELECTED, t`Selected nodes`],
];
/** @type {[string, string][]} */
const ZONE_OPTIONS = [
  [INHERIT, INHERIT_LABEL],
  ["all", t`All zones`],
  [SELECTED, t`Selected zones`],
];

/** @param {AbortSignal} signal */
export function policiesSection(signal) {
  const container = h("div");
  /** @type {Member[]} */
  let nodes = [];
  const refresh = async () => {
    /** @type {{items: Policy[]}} */
    const { items } = await getJson("/sync/policies", signal);
    replaceContent(
      container,
      items.length
        ? dataTable([t`Folder`, t`Writable on`, t`Concurrent edits`, t`Write quorum`, t`Stored on`, ""], items.map(row), t`Folder policies`)
        : softParagraph(t`No policies. All folders are writable on every node, and concurrent edits are kept as conflicts until resolved.`),
    );
  };
  /** @param {Policy} policy */
  const row = (policy) => {
    const folder = policyFolder(policy.path);
    const remove = async () => {
      const text = t`The folder will inherit its parent's policy. Files are not changed.`;
      if (!(await confirmDialog({ title: t`Remove the policy for ${folder}?`, text, confirmLabel: t`Remove` }))) return;
      await limitAccess("DELETE", `/sync/policies?path=${encodeURIComponent(policy.path)}`);
      await refresh();
    };
    /** @type {() => import("../parts/menus.js").MenuItem[]} */
    const menuItems = () => [
      menuItem("upkeep", t`Edit`, () => edit(policy)),
      dangerMenuItem("trash", t`Remove`, remove),
    ];
    return [
      strongText(folder),
      policy.writer_names === null ? "–" : policy.writer_names.join(", ") || t`All nodes`,
      optionLabel(CONFLICT_OPTIONS, policy.conflicts),
      optionLabel(CONSISTENCY_OPTIONS, policy.consistency),
      [describeStorage(policy), ...policy.warnings.map((text) => softParagraph(text))],
      flexRow(menuButton(t`More actions for ${folder}`, menuItems, `policy ${policy.path}`)),
    ];
  };
  /** @param {Policy} [policy] */
  const edit = (policy) => {
    const zoneNames = [...new Set([...nodes.map((node) => node.zone ?? ""), ...(policy?.zones ?? [])])].filter(Boolean).sort();
    const writers = multiSelectField("writers", WRITER_OPTIONS, [t`Allowed nodes`, t`Select at least one node.`], new Map(nodes.map((node) => [String(node.node_id), peerName(node)])), policy?.writers?.map(String));
    const zones = multiSelectField("zones", ZONE_OPTIONS, [t`Allowed zones`, t`Select at least one zone.`], new Map(zoneNames.map((zone) => [zone, zone])), policy?.zones);
    const path = h("input", { name: "path", required: true, spellcheck: "false", placeholder: "/Photos", value: policy ? policyFolder(policy.path) : "", readonly: Boolean(policy) });
    openFormDialog(
      policy ? t`Policy for ${policyFolder(policy.path)}` : t`New folder policy`,
      [
        formField(t`Folder`, path, t`Includes subfolders. Enter / for all files.`),
        formField(t`Writable on`, writers.input, t`Changes made on any other node stay on that node.`),
        writers.checkboxGroup,
        formField(t`Concurrent edits`, selectInput("conflicts", CONFLICT_OPTIONS, policy?.conflicts)),
        formField(t`Confirm a write once it reaches`, selectInput("consistency", CONSISTENCY_OPTIONS, policy?.consistency)),
        formField(t`Store file contents on`, selectInput("copies", COPY_COUNT_OPTIONS, policy?.copies?.toString()), t`Files stored on only one node are lost if its disk fails.`),
        ...(zoneNames.length ? [formField(t`Storage zones`, zones.input), zones.checkboxGroup] : []),
      ],
      t`Save`,
      async (formData) => {
        const valueOf = (/** @type {string} */ name) => formData.get(name) || null;
        const json = { path: formData.get("path"), writers: writers.selectedValues(formData), conflicts: valueOf("conflicts"), consistency: valueOf("consistency"), copies: valueOf("copies"), zones: zones.selectedValues(formData) };
        await (json.writers?.length ? limitAccess("PUT", "/sync/policies", json) : putJson("/sync/policies", json));
        await refresh();
      },
    );
  };
  const editRoles = () => {
    const rows = nodes.map((node) => [
      strongText(peerName(node)),
      checkbox(`replica ${node.node_id}`, t`Replica only`, node.replica_only),
      checkbox(`reject ${node.node_id}`, t`Rejects local writes`, node.reject_local_writes),
    ]);
    openFormDialog(
      t`Node roles`,
      [
        paragraph(t`A replica-only node receives all files but sends none. A node that rejects local writes still receives changes from other nodes.`),
        dataTable([t`Node`, t`Replica only`, t`Rejects local writes`], rows, t`Nodes`),
      ],
      t`Save`,
      async (formData) => {
        for (const node of nodes) {
          const json = { replica_only: formData.has(`replica ${node.node_id}`), reject_local_writes: formData.has(`reject ${node.node_id}`) };
          const changed = Object.entries(json).filter(([name, value]) => node[/** @type {"replica_only"} */ (name)] !== value);
          if (changed.length) await limitAccess("PATCH", `/sync/members/${node.node_id}`, Object.fromEntries(changed));
        }
        notifyPeersChanged();
      },
      { wide: true },
    );
  };
  // Refresh when the number of copies is changed elsewhere.
  subscribeToEvents(signal, ({ type }) => type === "placement_changed" && refresh().catch(showError));
  // The button stays hidden until the list of nodes has loaded.
  const add = h("button", { class: "quiet", hidden: true, onclick: () => edit() }, icon("plus"), t`Add policy`);
  const rolesButton = quietButton(editRoles, icon("upkeep"), t`Node roles`);
  const foot = h("footer", { class: "row foot", hidden: true }, rolesButton);
  return {
    element: cardSection(t`Folder policies`, [add], container, foot),
    /** @param {Member[]} members */
    async draw(members) {
      nodes = members.filter((member) => !member.removed_at);
      foot.hidden = !nodes.length;
      add.hidden = false;
      await refresh();
    },
  };
}

/** @param {string} path the policy's path as the node reports it */
const policyFolder = (path) => path.replace(/\/\*\*$/, "") || "/";

/** @param {[string, string][]} options @param {string | null} value */
const optionLabel = (options, value) => (value === null ? "–" : (options.find(([one]) => one === value)?.[1] ?? t`${value} other nodes`));

/** Describes how many nodes store file contents, and in which zones. @param {Policy} policy */
const describeStorage = ({ copies, zones }) => {
  const where = zones && t`in ${zones.join(", ") || t`all zones`}`;
  return [copies && (COPY_COUNT_OPTIONS.find(([one]) => one === String(copies))?.[1] ?? t`${copies} nodes`), where].filter(Boolean).join(" ") || "–";
};

/**
 * Builds a choice between inheriting from the parent folder, all options and selected options.
 *
 * @param {string} name
 * @param {[string, string][]} options
 * @param {[string, string]} texts the label of the checkbox group, and the error shown if nothing is selected
 * @param {Map<string, string>} labels the label of each value
 * @param {string[] | null} [initialValues]
 */
function multiSelectField(name, options, [groupLabel, emptyError], labels, initialValues) {
  const boxes = [...labels].map(([value, label]) => checkbox(`${name} ${value}`, label, initialValues?.includes(value)));
  const checkboxGroup = h("div", { class: "stack", role: "group", "aria-label": groupLabel }, boxes);
  const input = selectInput(name, labels.size ? options : options.slice(0, 2), initialValues && (initialValues.length ? SELECTED : "all"));
  const updateVisibility = () => (checkboxGroup.hidden = input.value !== SELECTED);
  input.addEventListener("change", updateVisibility);
  updateVisibility();
  /** @param {FormData} formData */
  const selectedValues = (formData) => {
    if (input.value !== SELECTED) return input.value === INHERIT ? null : [];
    const found = [...labels.keys()].filter((value) => formData.has(`${name} ${value}`));
    if (!found.length) throw new Error(emptyError);
    return found;
  };
  return { input, checkboxGroup, selectedValues };
}

/** @param {string} name @param {[string, string][]} all @param {string | null} [current] */
function selectInput(name, all, current) {
  const known = all.some(([value]) => value === (current ?? INHERIT)) ? all : [...all, /** @type {[string, string]} */ ([current, optionLabel(all, current ?? null)])];
  return h("select", { name }, selectOptions(known, current ?? INHERIT));
}

/** @param {string} name @param {string} label @param {boolean} [isChecked] */
const checkbox = (name, label, isChecked) => checkboxField(checkboxInput({ name, checked: Boolean(isChecked) }), ` ${label}`);
