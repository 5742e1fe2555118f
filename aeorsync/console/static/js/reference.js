/**
 * Renders the node's OpenAPI document on `api.html`. Neither requires a key.
 *
 * @typedef {import("./parts/dom.js").Child} Child
 * @typedef {Record<string, any>} Json a part of the document
 */
import { find, h } from "./parts/dom.js";
import { t } from "./parts/texts.js";

const DOCUMENT = "/openapi.json";

/** Renders text between backticks as code. @param {string} [text] @returns {Child[]} */
const prose = (text = "") => text.split(/`+/).map((part, at) => (at % 2 ? h("code", null, part) : part));

/** @param {Child[][]} choices @returns {Child[]} */
const either = (choices) => choices.flatMap((choice, at) => (at ? [" | ", ...choice] : choice));

/** Renders a value's type, linking to its schema if it has one. @param {Json} schema @returns {Child[]} */
function typeOf(schema) {
  const body = schema.$ref?.split("/").at(-1);
  if (body) return [h("a", { href: `#${body}` }, body)];
  if (schema.enum) return [schema.enum.map((/** @type {unknown} */ value) => JSON.stringify(value)).join(" | ")];
  if (schema.anyOf) return either(schema.anyOf.map(typeOf));
  if (schema.items) return ["[", ...typeOf(schema.items), "]"];
  if (typeof schema.additionalProperties === "object") return ["{string: ", ...typeOf(schema.additionalProperties), "}"];
  return [schema.type ?? "any", "minimum" in schema && ` ≥ ${schema.minimum}`, Number.isSafeInteger(schema.maximum) && ` ≤ ${schema.maximum}`];
}

/** Describes the content of a request or response. @param {Json} [content] by media type @returns {Child[]} */
const contentOf = (content = {}) =>
  either(Object.entries(content).map(([media, { schema }]) => (media === "application/json" ? typeOf(schema) : [media])));

/** @param {string} name @param {Child[]} kind @param {string} [about] */
const row = (name, kind, about) => h("li", null, h("code", null, name), " ", h("span", { class: "soft" }, kind), " ", prose(about));

/** @param {string} title @param {HTMLElement[]} rows */
const list = (title, rows) => (rows.length ? [h("h4", null, title), h("ul", null, rows)] : []);

/** @param {string} title method and path @param {Json} operation */
function request(title, operation) {
  /** @type {Json[]} */
  const parameters = operation.parameters ?? [];
  const given = (/** @type {string} */ place) =>
    parameters.filter((one) => one.in === place).map((one) => row(one.name, typeOf(one.schema), one.description));
  /** @type {[string, Json][]} */
  const answers = Object.entries(operation.responses);
  const good = answers.filter(([status]) => status < "4");
  /** @type {[string, Json][]} */
  const told = Object.entries(good[0]?.[1].headers ?? {});
  const errors = answers.filter(([status]) => status >= "4").map(([status, { description }]) => row(status, [], description));
  return h(
    "section",
    { id: operation.operationId },
    h("h3", null, title),
    h("p", null, prose(`${operation.summary} ${operation.description}`)),
    list(t`Query`, given("query")),
    list(t`Headers`, given("header")),
    list(t`Body`, operation.requestBody ? [h("li", null, contentOf(operation.requestBody.content))] : []),
    list(t`Response`, [
      ...good.map(([status, { content }]) => row(status, contentOf(content))),
      ...told.map(([name, { schema, description }]) => row(name, typeOf(schema), description)),
    ]),
    h("details", null, h("summary", null, t`Errors`), h("ul", null, errors)),
  );
}

/** @param {string} name @param {Json} schema */
function body(name, schema) {
  const fields = Object.entries(schema.properties ?? {}).map(([field, one]) =>
    row(field, [...typeOf(one), !schema.required?.includes(field) && t`, optional`], one.description),
  );
  const content = schema.properties ? h("ul", null, fields) : h("p", null, typeOf(schema));
  return h("section", { id: name }, h("h3", null, name), h("p", null, prose(schema.description)), content);
}

/** @param {Json} api */
function reference(api) {
  const requests = Object.keys(api.paths)
    .sort()
    .flatMap((path) => Object.entries(api.paths[path]).map(([method, operation]) => ({ title: `${method.toUpperCase()} ${path}`, operation })));
  const links = requests.map(({ title, operation }) => h("li", null, h("a", { href: `#${operation.operationId}` }, title)));
  return [
    h("h1", null, t`aeorsync ${api.info.version} API`),
    h("p", null, t`All endpoints of this node. A machine-readable specification is available at `, h("a", { href: DOCUMENT }, DOCUMENT), "."),
    h("nav", null, h("ul", null, links)),
    h("h2", null, t`Endpoints`),
    ...requests.map(({ title, operation }) => request(title, operation)),
    h("h2", null, t`Schemas`),
    ...Object.entries(api.components.schemas).map(([name, schema]) => body(name, schema)),
  ];
}

const answer = await fetch(DOCUMENT).catch(() => null);
if (answer?.ok) {
  find("main").append(...reference(await answer.json()));
  // The browser tried to scroll to the URL fragment before its target existed.
  if (location.hash) location.replace(location.hash);
} else {
  find("main").append(h("p", { role: "alert" }, t`The node is not responding. Reload this page in a moment.`));
}
