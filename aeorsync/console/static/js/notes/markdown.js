/**
 * Displays Markdown. The node parses the text into a tree, and this module builds only the elements and attributes that
 * it lists. The browser fetches linked files itself, so the viewer's own permissions apply.
 *
 * @typedef {{tag: string, children?: (MarkdownElement | string)[], target?: string, is_wiki_link?: boolean, number?: number, is_checked?: boolean, line?: number, align?: string}} MarkdownElement
 * @typedef {import("./links.js").FileTarget} FileTarget @typedef {import("../parts/dom.js").Child} Child
 * @typedef {object} NoteLocation where a note is, and how to reach the files around it
 * @property {string[]} names the note's path
 * @property {string} renderUrl the route that parses Markdown
 * @property {(names: string[]) => string} imageUrl
 * @property {(target: FileTarget) => import("../parts/dom.js").Attributes} linkAttributes
 * @property {(names: string[], written: string) => Promise<string[] | null>} [findByName] finds the file of a wiki link, which may be in any
 *   folder. Returns null if the note was closed.
 * @property {string} [heading] the heading to scroll to
 * @property {(change: import("./tasks.js").TaskChange) => Promise<string>} [changeTask] returns the note's new text. Without it, tasks are read-only.
 */
import { MAX_PIXELS, countPixels, reducedCopy } from "../files/pixel-limit.js";
import { requestJson } from "../parts/api.js";
import { checkboxInput, clippedText, h, insteadOfDefault, listItem, plainButton, replaceContent, setAttributes } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { showError } from "../parts/notices.js";
import { t } from "../parts/translation.js";
import { headingSlug, isSafeUrl, resolveTarget } from "./links.js";
import { applyTaskChange } from "./tasks.js";
import { withLineFeeds } from "./text-format.js";

const PLAIN_TAGS = /** @type {const} */ (["p", "ul", "blockquote", "em", "strong", "s", "code", "br", "hr", "thead", "tbody", "tr"]);
const IMAGE_NAME = /\.(png|jpe?g|gif|webp|avif|svg|bmp)(#|$)/i;
const BARE_URL = /(https?:\/\/[^\s<>]{0,2000}[^\s<>.,;:!?'")\]])/;
/** Further images of a note are shown only on request. */
const [MAX_IMAGES, MAX_TOTAL_PIXELS] = [200, MAX_PIXELS];
/** Wider images are replaced by a copy of this width, which is twice that of the text. */
const MAX_IMAGE_WIDTH = 1600;

export class MarkdownView {
  element = h("div", { class: "markdown" });
  /** Images by target. They are reused, so that the editor's preview does not flicker. @type {Map<string, HTMLElement[]>} */
  #images = new Map();
  /** @type {Map<string, HTMLElement[]>} */
  #previousImages = new Map();
  /** The number of images and pixels that have been loaded. */
  #loaded = { images: 0, pixels: 0 };
  #note;
  #text = "";
  #signal = new AbortController().signal;
  /** Tasks are changed one after another. */
  #taskChanges = Promise.resolve();

  /** @param {NoteLocation} note */
  constructor(note) {
    this.#note = note;
  }

  /** Displays a text. Throws if the node rejects it. @param {string} text @param {AbortSignal} signal */
  async show(text, signal) {
    /** @type {MarkdownElement} */
    const tree = await requestJson("POST", this.#note.renderUrl, { json: { text: text.replace(/\p{Cs}/gu, "\ufffd") }, signal });
    [this.#text, this.#signal] = [withLineFeeds(text), signal];
    [this.#previousImages, this.#images] = [this.#images, new Map()];
    replaceContent(this.element, this.#buildChildren(tree, false));
    const counts = new Map();
    for (const heading of this.element.querySelectorAll(".heading")) {
      const slug = headingSlug(heading.textContent ?? "");
      const count = counts.get(slug) ?? 0;
      counts.set(slug, count + 1);
      heading.setAttribute("data-anchor", count ? `${slug}-${count}` : slug);
    }
  }

  /** Anchors are not ids, which could collide with those of the page. @param {string} anchor */
  scrollTo(anchor) {
    (anchor ? this.element.querySelector(`[data-anchor="${CSS.escape(anchor)}"]`) : this.element)?.scrollIntoView();
  }

  /** @param {MarkdownElement} parent @param {boolean} isLiteral whether URLs in the text stay text */
  #buildChildren(parent, isLiteral) {
    const fragment = document.createDocumentFragment();
    for (const child of parent.children ?? []) {
      if (typeof child !== "string") fragment.append(this.#build(child, isLiteral));
      else if (isLiteral) fragment.append(child);
      else for (const [at, part] of child.split(BARE_URL).entries()) fragment.append(at % 2 ? externalLink(part, part) : part);
    }
    return fragment;
  }

  /** @param {MarkdownElement} element @param {boolean} isLiteral @returns {Node} */
  #build(element, isLiteral) {
    const { tag, number } = element;
    const content = this.#buildChildren(element, isLiteral || ["a", "img", "code", "pre", "front_matter"].includes(tag));
    const plainTag = PLAIN_TAGS.find((name) => name === tag);
    if (plainTag) return h(plainTag, { dir: tag === "p" || tag === "ul" ? "auto" : null }, content);
    // The page has its own title, so a note's headings start at the second level.
    if (/^h[1-6]$/.test(tag)) return h("div", { class: `heading ${tag}`, role: "heading", "aria-level": Number(tag[1]) + 1, dir: "auto" }, content);
    switch (tag) {
      case "a":
        return this.#link(element, content);
      case "img":
        return this.#image(element, content.textContent ?? "");
      case "ol":
        return h("ol", { start: number, dir: "auto" }, content);
      case "li":
        return element.is_checked === undefined ? listItem(content) : h("li", { class: "task" }, this.#taskBox(element, content), content);
      case "pre":
        return h("pre", { tabindex: 0 }, content);
      case "table":
        return h("div", { class: "table", tabindex: 0 }, h("table", null, content));
      case "th":
      case "td":
        return h(tag, { "data-align": element.align }, content);
      case "front_matter":
        return h("details", { "data-key": "properties" }, h("summary", null, t`Properties`), h("pre", { tabindex: 0 }, content));
      case "footnotes":
        return h("ol", { class: "footnotes" }, content);
      case "footnote":
        return h("li", { "data-anchor": `^${number}` }, content);
      case "footnote_ref":
        return h("sup", null, this.#anchorLink(`^${number}`, number));
      default:
        return content;
    }
  }

  /** @param {MarkdownElement} task @param {DocumentFragment} content */
  #taskBox({ line = 0, is_checked: checked }, content) {
    const { changeTask } = this.#note;
    const ownText = [...content.childNodes].map((node) => (/^[OU]L$/.test(node.nodeName) ? "" : node.textContent)).join("");
    const box = checkboxInput({ checked, disabled: !(changeTask && line), "aria-label": ownText.trim() || t`Done`, "data-key": `task-${line}` });
    if (!changeTask) return box;
    box.onchange = () => {
      const change = { shownText: this.#text, line, isChecked: box.checked };
      const save = async () => {
        const text = await changeTask(change).catch((error) => ((box.checked = box.defaultChecked), Promise.reject(error)));
        box.defaultChecked = change.isChecked;
        this.#text = applyTaskChange(this.#text, change);
        // Drawing again can swallow a click, so do it only to show the changes of others.
        if (this.#taskChanges === queued && text !== this.#text) await this.show(text, this.#signal);
      };
      /** @type {Promise<void>} */
      const queued = (this.#taskChanges = this.#taskChanges.then(save).catch(showError));
    };
    return box;
  }

  /** @param {string} anchor @param {Child} content */
  #anchorLink(anchor, content) {
    const { href } = this.#note.linkAttributes({ names: this.#note.names, heading: anchor, isFolder: false });
    return h("a", { href, onclick: insteadOfDefault(() => this.scrollTo(anchor)) }, content);
  }

  /** @param {MarkdownElement} element @param {Child} content */
  #link({ target = "", is_wiki_link: isWikiLink }, content) {
    if (!isWikiLink && isSafeUrl(target)) return externalLink(target, content);
    const { names, linkAttributes, findByName } = this.#note;
    const file = resolveTarget(names, target, isWikiLink);
    if (!file) return h("span", { title: t`This link cannot be opened from here.` }, content);
    if (file.names === names) return this.#anchorLink(file.heading, content);
    const link = h("a", linkAttributes(file), content);
    if (!isWikiLink || !findByName) return link;
    // Searching is costly, so it waits for a click.
    link.onclick = async (event) => {
      event.preventDefault();
      const found = await findByName(file.names, target);
      if (!found) return;
      setAttributes(link, linkAttributes({ ...file, names: found }));
      link.onclick = null;
      link.click();
    };
    return link;
  }

  /** @param {MarkdownElement} element @param {string} description */
  #image(element, description) {
    const { target = "", is_wiki_link: isWikiLink } = element;
    if (isWikiLink && !IMAGE_NAME.test(target)) return this.#link(element, description);
    const file = resolveTarget(this.#note.names, target, isWikiLink);
    if (!file || file.isFolder) {
      // A remote image would tell its server who reads the note, and when.
      const label = imagePlaceholder(description || t`Image`, t`Only images among these files are shown.`);
      return isSafeUrl(target) ? externalLink(target, label) : label;
    }
    const key = JSON.stringify([target, isWikiLink, description]);
    const frame = this.#previousImages.get(key)?.shift() ?? this.#loadImage(file.names, description, isWikiLink ? target : "");
    if (!this.#images.get(key)?.push(frame)) this.#images.set(key, [frame]);
    return frame;
  }

  /** @param {string[]} names @param {string} description @param {string} wikiName */
  #loadImage(names, description, wikiName) {
    const { imageUrl, findByName } = this.#note;
    const label = description || (names.at(-1) ?? "");
    const frame = h("span");
    /** @returns {void} */
    const offer = () => frame.replaceChildren(plainButton(() => load(true), icon("picture"), clippedText(t`Show ${label}`)));
    const missing = () => imagePlaceholder(label, t`This image is missing or cannot be displayed.`);
    const load = async (/** @type {boolean} */ isRequested) => {
      const found = wikiName && findByName ? await findByName(names, wikiName) : names;
      if (!found) return;
      const image = h("img", { src: imageUrl(found), alt: description, decoding: "async" });
      const pixels = await countPixels(image);
      if (!pixels) return frame.replaceChildren(missing());
      // A copy would stop an animation, and a drawing has no pixels to reduce.
      const scale = /\.(gif|svg)$/i.test(found.at(-1) ?? "") ? 1 : Math.min(1, MAX_IMAGE_WIDTH / image.naturalWidth);
      const keptPixels = pixels * scale ** 2;
      if (!isRequested && (pixels > MAX_PIXELS || this.#loaded.pixels + keptPixels > MAX_TOTAL_PIXELS)) return offer();
      this.#loaded.pixels += keptPixels;
      frame.replaceChildren(scale === 1 ? image : await reducedCopy(image, MAX_IMAGE_WIDTH, () => frame.isConnected || !this.#signal.aborted).catch(missing));
    };
    if ((this.#loaded.images += 1) > MAX_IMAGES) offer();
    else load(false);
    return frame;
  }
}

/** @param {string} href @param {Child} content */
const externalLink = (href, content) => h("a", { href, target: "_blank", rel: "noopener noreferrer" }, content);

/** @param {string} label @param {string} reason */
const imagePlaceholder = (label, reason) => h("span", { class: "no-image", title: reason }, icon("picture"), label);
