/**
 * All UI text goes through `t` and is looked up by its English wording: t`Moved ${what}.` as "Moved {0}.".
 * `scripts/fix` collects the texts in `texts/en.json`. A translation is a copy of that file, and the node serves the
 * one that matches the browser's language. Missing entries fall back to English.
 */

const answer = await fetch(new URL("../../texts.json", import.meta.url)).catch(() => null);
/** @type {Record<string, string | Partial<Record<Intl.LDMLPluralRule, string>>>} */
const texts = (answer?.ok && (await answer.json().catch(() => null))) || {};
const language = answer?.headers.get("Content-Language") ?? "en";
const plurals = new Intl.PluralRules(language);
document.documentElement.lang = language;

/** @param {string} text @param {unknown[]} values */
const filled = (text, values) => text.replace(/\{(\d+)\}/g, (_, place) => String(values[place]));

/**
 * Translates a text. Surrounding spaces are not part of the key.
 *
 * @param {readonly string[]} parts @param {...unknown} values
 */
export function t(parts, ...values) {
  const english = parts.reduce((all, part, place) => `${all}{${place - 1}}${part}`);
  const found = texts[english.trim()];
  return filled(typeof found === "string" ? english.replace(english.trim(), () => found) : english, values);
}

/**
 * Formats a count with the language's plural form.
 *
 * @param {number} value @param {string} shown the number as it is written @param {string} one @param {string} many
 */
export function plural(value, shown, one, many) {
  const forms = texts[`{0} ${one}|${many}`];
  const found = typeof forms === "object" && (forms[plurals.select(value)] ?? forms.other);
  return filled(found || `{0} ${value === 1 ? one : many}`, [shown]);
}
