/** The overview's heading: the node's answer to "are my files safe?", in the same words as in the command line. */
import { h, linkButton, paragraph, softParagraph } from "./parts/dom.js";
import { icon } from "./parts/icons.js";
import { t } from "./parts/translation.js";

/** @type {Record<string, [import("./parts/nodes.js").Severity, import("./parts/icons.js").IconName]>} */
const LAMPS = { safe: ["good", "check"], "at-risk": ["bad", "alert"], unknown: ["waiting", "alert"], single: ["off", "cluster"] };

/** The node sends its answer in English only. @param {import("./api-types.js").Safety | Error} safety */
export function safetyHeading(safety) {
  if (safety instanceof Error) return heading("unknown", t`It is unknown whether your files are safe.`, null, softParagraph(safety.message));
  const hasList = safety.files_at_risk > 0 && safety.state !== "single";
  return heading(safety.state, safety.answer, "en", hasList && paragraph(linkButton("#/at-risk", t`Show files at risk`)));
}

/** @param {string} state @param {string} text @param {string | null} lang @param {import("./parts/dom.js").Child} detail */
function heading(state, text, lang, detail) {
  const [severity, iconName] = LAMPS[state] ?? LAMPS.unknown;
  return [
    h("span", { class: `lamp ${severity}` }, icon(iconName)),
    h("div", null, h("h1", { tabindex: -1, "data-key": "title", lang }, text), detail),
  ];
}
