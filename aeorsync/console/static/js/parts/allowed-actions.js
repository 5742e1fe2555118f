/** Asks the node what the user may do at a path, so that no page offers an action that would be refused. */
import { getJson } from "./api.js";

/** @typedef {{may_add: boolean, may_update: boolean, may_change_contents: boolean, may_write_somewhere: boolean, has_public_links: boolean, is_read_only: boolean}} AllowedActions */

/** @type {AllowedActions} */
const EVERYTHING = { may_add: true, may_update: true, may_change_contents: true, may_write_somewhere: true, has_public_links: true, is_read_only: false };
let latest = EVERYTHING;

/**
 * If the request fails, everything is offered and the node decides. The desktop page may talk to a node without this route.
 *
 * @param {string} path @param {AbortSignal} [signal] @returns {Promise<AllowedActions>}
 */
export async function fetchAllowedActions(path, signal) {
  try {
    return (latest = await getJson(`/console/actions?${new URLSearchParams({ path })}`, signal));
  } catch {
    signal?.throwIfAborted();
    return (latest = EVERYTHING);
  }
}

/** Whether the node accepted changes to files at the latest request. */
export const isNodeWritable = () => !latest.is_read_only;

/** Whether the user could write to any path at the latest request. */
export const canWriteSomewhere = () => isNodeWritable() && latest.may_write_somewhere;

/** @param {string} folder @param {AbortSignal} [signal] */
export const canAddTo = async (folder, signal) => (await fetchAllowedActions(folder, signal)).may_add && isNodeWritable();

/** @param {string} path @param {AbortSignal} [signal] */
export const canUpdate = async (path, signal) => (await fetchAllowedActions(path, signal)).may_update && isNodeWritable();
