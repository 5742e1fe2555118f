/** Displays file names and types, exposing characters that could disguise a name. */
import { baseName } from "../parts/formatting.js";
import { icon, iconNameForEntry } from "../parts/icons.js";
import { t } from "../parts/translation.js";

/** Bidirectional control characters: "a[override]txt.exe" would look like "aexe.txt". */
const BIDI_CONTROLS = /[\u202a-\u202e\u2066-\u2069]/g;

/** @param {string} name */
export function displayName(name) {
  const plain = name.replace(BIDI_CONTROLS, "\ufffd");
  return plain === plain.trim() ? plain : `“${plain}”`;
}

const nameCollator = new Intl.Collator(undefined, { numeric: true });

/**
 * Orders names for listings. A dot counts as a tab, which sorts first, so "scan.pdf" precedes "scan (2).pdf".
 *
 * @param {string} a @param {string} b
 */
export const compareNames = (a, b) => nameCollator.compare(a.replaceAll(".", "\t"), b.replaceAll(".", "\t"));

/** Returns the icon of an entry, in the color of its type. @param {Parameters<typeof iconNameForEntry>[0]} entry */
export function fileIcon(entry) {
  const name = iconNameForEntry(entry);
  const element = icon(name);
  element.dataset.type = name;
  return element;
}

const MEDIA_TYPE_LABELS = /** @type {[RegExp, string][]} */ ([
  [/^image\//, t`Image`],
  [/^audio\//, t`Audio`],
  [/^video\//, t`Video`],
  [/pdf$/, t`PDF`],
  [/json$/, t`JSON`],
  [/csv|spreadsheet|excel/, t`Spreadsheet`],
  [/wordprocessing|msword|opendocument\.text|rtf/, t`Document`],
  [/presentation|powerpoint/, t`Presentation`],
  [/zip|x-tar|gzip|x-7z|x-xz|zstd|compressed/, t`Archive`],
  [/^text\/html/, t`Web page`],
  [/^text\//, t`Text`],
]);

/** Returns a readable name for a media type. @param {string} type */
export const mediaTypeLabel = (type) => MEDIA_TYPE_LABELS.find(([pattern]) => pattern.test(type))?.[1] ?? t`File`;

/** Returns the last name of a path, for display. @param {string} path */
export const fileName = (path) => displayName(baseName(path));
