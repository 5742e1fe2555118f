/** Renders a text as a QR code. */
import { send } from "./api.js";
import { h } from "./dom.js";

/** @param {string} text @param {string} what @param {...import("./dom.js").Child} beside */
export async function qrCode(text, what, ...beside) {
  const drawn = await send("POST", "/console/qr", { json: { text } });
  const url = URL.createObjectURL(await drawn.blob());
  const picture = h("img", { src: url, alt: what, width: 148, height: 148 });
  picture.onload = () => URL.revokeObjectURL(url);
  return h("div", { class: "scan" }, picture, h("p", { class: "soft" }, ...beside));
}
