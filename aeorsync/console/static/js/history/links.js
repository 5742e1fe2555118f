/** Where the history of something is shown. */
import { encoded } from "../parts/api.js";

/** What a file was, and how one version differs from the present one. @param {string} path @param {string} [version] */
export const historyLink = (path, version) =>
  `#/history${encoded(path)}${version ? `?version=${encodeURIComponent(version)}` : ""}`;

/** A folder, or all files, as it was at a moment; yesterday if that is left out. @param {string} path @param {number} [at] */
export const momentLink = (path, at) => `#/history${path === "/" ? "" : encoded(path)}?at=${at ?? ""}`;

/** What changed in a folder, and when. @param {string} path */
export const timelineLink = (path) => `#/history${path === "/" ? "" : encoded(path)}?timeline`;
