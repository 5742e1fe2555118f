/**
 * The responses of the page's server.
 *
 * @typedef {{side: "local" | "remote", count: number, can_release: boolean}} HeldDeletions
 * @typedef {{reason: "user" | "metered", until: number}} Pause
 *
 * @typedef {object} Folder
 * @property {string} id
 * @property {string} name
 * @property {string} local
 * @property {string} url the server's address
 * @property {string} path the folder's path on the server
 * @property {"both" | "pull" | "push"} direction
 * @property {boolean} is_private
 * @property {boolean} is_configured whether `aeorsync.toml` lists it
 * @property {boolean} has_exclusions
 * @property {"new" | "in-sync" | "waiting" | "conflicts" | "problems" | "offline" | "stopped" | "paused"} state
 * @property {string} client the state of the process that syncs it, or "none"
 * @property {string} reason
 * @property {string} advice
 * @property {Pause | null} pause
 * @property {number} last_pass
 * @property {number} waiting
 * @property {number} bytes_left
 * @property {number} conflict_count
 * @property {{path: string, name: string}[]} conflicts with their paths on the server
 * @property {number} problem_count
 * @property {{name: string, why: string, message: string}[]} problems
 * @property {HeldDeletions[]} held
 *
 * @typedef {{reported_by: string, received_at: number, is_current: boolean, items: {text: string, command: string}[]}} AttentionList
 * @typedef {{folders: Folder[], attention: AttentionList[], settings_problem: string, bandwidth_limit: number}} Overview
 * @typedef {{name: string, is_synced: boolean, is_locked: boolean, is_partial: boolean}} Subfolder
 * @typedef {{items: Subfolder[], has_more: boolean, server_problem: string}} Subfolders
 * @typedef {{files: number, size: number, kept: {name: string, why: string}[], kept_count: number}} FreedSpace
 */
export {};
