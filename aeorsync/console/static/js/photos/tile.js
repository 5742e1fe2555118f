/** A tile of the photo grid, in the console and on public pages. `virtualList` arranges the tiles. */
import { displayName, fileIcon } from "../files/names.js";
import { clippedText, h, isolatedText, smallText } from "../parts/dom.js";
import { t } from "../parts/translation.js";
import { showThumbnail } from "./thumbnails.js";

/**
 * @param {object} options
 * @param {import("./layout.js").FolderItem} options.item
 * @param {import("./thumbnails.js").Photo | null} options.photo null unless the item is an image
 * @param {import("../parts/dom.js").Attributes} options.link the attributes of the link to the item
 * @param {(event: MouseEvent) => unknown} [options.onPictureClick] replaces the link for plain clicks on the picture
 * @param {SVGElement} [options.symbol] replaces the icon of the file type
 */
export function photoTile({ item, photo, link, onPictureClick, symbol = fileIcon(item) }) {
  const picture = h("span", { class: photo ? "thumbnail photo" : "thumbnail" }, symbol);
  const extension = item.entry_type === 2 && /.\.(\w{1,5})$/.exec(item.name)?.[1].toUpperCase();
  const showFormat = () => extension && picture.append(h("strong", { "aria-hidden": "true" }, extension));
  const showNoPreview = () => {
    showFormat();
    picture.append(smallText(t`No preview`));
    picture.classList.remove("photo");
  };
  if (photo) showThumbnail(picture, photo, showNoPreview);
  else showFormat();
  picture.onclick = (event) => {
    if (!onPictureClick || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    onPictureClick(event);
  };
  const caption = clippedText(item.entry_type === 3 && fileIcon(item), isolatedText(displayName(item.name)));
  return h("div", { class: "tile", role: "row" }, h("span", { role: "gridcell" }, h("a", { ...link, tabindex: -1, title: item.name }, picture, caption)));
}
