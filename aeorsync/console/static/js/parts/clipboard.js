/** Copies text, with a fallback for browsers that block the clipboard API without TLS. */
import { t } from "./translation.js";

/** @param {string} text */
export async function copyToClipboard(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Elements outside an open dialog cannot be selected.
  const container = [...document.querySelectorAll("dialog[open]")].at(-1) ?? document.body;
  const focused = /** @type {HTMLElement | null} */ (document.activeElement);
  const area = document.createElement("textarea");
  area.className = "unseen";
  area.value = text;
  container.append(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  focused?.focus();
  if (!isCopied) throw new Error(t`This browser cannot copy to the clipboard without HTTPS. Select the text and copy it manually.`);
}
