/**
 * All UI text goes through `t` and is looked up by its English wording: t`Moved ${what}.` as "Moved {0}.".
 * `scripts/fix` collects the texts in `texts/en.json`. A translation is a copy of that file, and the node serves the
 * one that matches the browser's language. Missing entries fall back to English.
 */

const response = await fetch(new URL("../../texts.json", import.meta.url)).catch(() => null);
/** @type {Record<string, string | Partial<Record<Intl.LDMLPluralRule, string>>>} */
const translations = (response?.ok && (await response.json().catch(() => null))) || {};
const language = response?.headers.get("Content-Language") ?? "en";
const plurals = new Intl.PluralRules(language);
document.documentElement.lang = language;

/** @param {string} text @param {unknown[]} values */
const fillPlaceholders = (text, values) => text.replace(/\{(\d+)\}/g, (_, index) => String(values[index]));

/**
 * Translates a text. Surrounding spaces are not part of the key.
 *
 * @param {readonly string[]} parts @param {...unknown} values
 */
export function t(parts, ...values) {
  const english = parts.reduce((all, part, index) => `${all}{${index - 1}}${part}`);
  const found = translations[english.trim()];
  return fillPlaceholders(typeof found === "string" ? english.replace(english.trim(), () => found) : english, values);
}

/**
 * Formats a count with the language's plural form.
 *
 * @param {number} value @param {string} formattedValue the number, formatted for display @param {string} singular @param {string} pluralForm
 */
export function formatPlural(value, formattedValue, singular, pluralForm) {
  const forms = translations[`{0} ${singular}|${pluralForm}`];
  const found = typeof forms === "object" && (forms[plurals.select(value)] ?? forms.other);
  return fillPlaceholders(found || `{0} ${value === 1 ? singular : pluralForm}`, [formattedValue]);
}
