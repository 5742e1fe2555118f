"""``aeorsync mount release``, ``restore`` and ``forget``, which change a mount's records."""

import asyncio
import json
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial

from msgspec.structs import replace

from aeorsync.cli.commands import UsageError
from aeorsync.cli.sync.records import release_in_record
from aeorsync.cli.sync.release_withheld import release_withheld_in
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.service_definitions import MountService
from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.core.paths import TreePath
from aeorsync.core.plurals import format_count
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.download.free_space import DAMAGED_ON_SERVER
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.device.folder.model.events import Side
from aeorsync.device.folder.on_demand.lost import recover_from_cache
from aeorsync.device.mount.cached_files import list_cached_files, read_cached_file
from aeorsync.device.service.folder_list import user_pauses
from aeorsync.device.service.free_space import find_local_only, find_unproven_cached
from aeorsync.device.service.mount_point import find_mount, mounts_containing, parse_real_path
from aeorsync.device.service.mounts import MountPoint, MountState, remove_tree
from aeorsync.device.service.unsent import (
    describe_unsent,
    find_backing_files,
    find_unsent_changes,
    find_unsynced_files,
    list_some,
)
from aeorsync.errors import AeorError, BusyError, CorruptError, StartupError
from aeorsync.runtime import command_lines, presence
from aeorsync.runtime.clock import format_exact_time
from aeorsync.runtime.redact import redact
from aeorsync.system import fuse


def open_ledger(state: MountState) -> Ledger:
    """Open a mount's ledger. A running mount notices changes within a second."""
    _require_listed(state)
    return Ledger(state.record.ledger)


def release(text: str, sides: Sequence[str], *, as_json: bool) -> None:
    """Carry out a mount's held deletions, or replace its forged paths."""
    state = _mounts_at(text)[0]
    chosen = [Side(side) for side in sides]
    release_in_record(state.record, _require_listed(state), chosen, as_json=as_json)


def release_withheld(text: str, *, as_json: bool) -> None:
    """Release what is withheld at or below a path in a mount."""
    state, path = find_mount(text, "PATH")
    folders = [(state.directory, state.record, _require_listed(state))]
    advice = "aeorsync mount status lists the withheld paths"
    release_withheld_in(state.directory / path, folders, advice, as_json=as_json)


def restore(text: str, *, as_json: bool) -> None:
    """Bring back the files whose deletion in the mount is held."""
    state = _mounts_at(text)[0]
    with open_ledger(state) as ledger:
        held = {hold.side: hold for hold in holds.unreleased_holds(ledger)}
        count = ledger.online.undo_deletions()
    if not count:
        reason = f"no deletions made in {state.directory} are held; nothing was changed"
        if Side.LOCAL in held:
            command = holds.restore_command(state.backing, held[Side.LOCAL])
            reason += f". To get back the files that were deleted on the server, run `{command}`"
        raise UsageError(reason)
    hold = held.get(Side.REMOTE)
    earlier = 0 if hold is None or hold.is_restored else hold.earlier
    if as_json:
        fields = {"local": str(state.directory), "count": count, "deleted_earlier": earlier}
        print(json.dumps({"restored": fields}))  # noqa: T201 - this line is the product
        return
    print(f"{redact(str(state.directory))}: restored {format_count(count, 'file')}")  # noqa: T201
    if hold is not None and earlier:
        at = format_exact_time(hold.before_ms)
        command = state.names.server_command(["restore"], hold.directory, "--at", at)
        print(  # noqa: T201
            f"The server had already deleted {format_count(earlier, 'file')} before the limit was"
            f" reached.\nTo restore the folder as it was before:\n    {redact(command)}"
        )


def forget(text: str, *, may_discard: bool, keeps_files: bool, as_json: bool) -> None:
    """Delete the state of all that was mounted at a directory."""
    directory = parse_real_path(text, "DIR")
    point = MountPoint.at(app_directory("XDG_STATE_HOME"), directory)
    states = point.states() if presence.exists(point.scratch) else _mounts_at(text)
    if MountService.find(directory) is not None:
        remove = command_lines.command_line("service", "remove", directory)
        reason = f"a service mounts {directory}. Nothing was forgotten. First run `{remove}`"
        raise StartupError(reason, Exit.DATA_LOCKED)
    with ExitStack() as stack:
        try:
            stack.enter_context(point.claim())
        except BusyError as error:
            unmount = command_lines.join(["fusermount3", "-u", str(directory)])
            reason = f"{directory} is mounted. Nothing was forgotten. First run `{unmount}`"
            raise StartupError(reason, Exit.DATA_LOCKED) from error
        kept = states[0] if keeps_files and states else None  # the mount that was used last
        removed = [state for state in states if state is not kept]
        for state in () if may_discard else removed:
            _require_all_uploaded(state)
        fuse.clear_stale_mount(directory)
        remove_tree(point.scratch)
        if kept is not None:
            _forget_all_but_files(kept)
        for state in removed:
            state.remove()
        with suppress(BusyError, OSError):
            user_pauses().forget(directory)
    if as_json:
        objects = [
            {"local": str(directory), "url": state.settings.url, "path": state.settings.path}
            for state in states
        ]
        print(json.dumps({"forgotten": objects}))  # noqa: T201 - this line is the product
        return
    for state in states:
        print(redact(f"forgot {directory} <-> {state.settings.url}{state.settings.path}"))  # noqa: T201
    print("Its cache and pins were removed. The files on the server are unchanged.")  # noqa: T201
    if kept is not None:
        print(  # noqa: T201
            "The files that were completely on this disk are kept, including withheld ones.\n"
            f"To merge them with the server's files, run `{redact(kept.names.command)}`"
        )


def _forget_all_but_files(state: MountState) -> None:
    """Leave only the backing folder, after adding the fully cached files to it."""
    if state.record.has_ledger:
        try:
            with (
                suppress(CorruptError),  # without its names, the cache is useless
                Ledger(state.record.ledger) as ledger,
                SafeRoot(state.backing, ledger.journal.tag or "0" * 8) as root,
            ):
                for path in ledger.online.paths_below(""):
                    recover_from_cache(root, ledger, path, partial(read_cached_file, state.cache))
        except AeorError as error:
            reason = f"{state.names.hide_backing(error.message)}. Nothing was forgotten"
            raise StartupError(reason, Exit.DATA_UNUSABLE) from error
    state.save(replace(state.settings, cache_bytes=0, is_detached=True))
    for directory in (state.record.folder, state.cache):
        remove_tree(directory)


def _require_all_uploaded(state: MountState) -> None:
    if paths := find_unsent_changes(state):
        reason = describe_unsent(state, paths)
        if state.record.has_ledger:
            start_over = command_lines.start_over_command(state.backing)
            reason += f" If the server was replaced, first run `{start_over}`."
    elif paths := find_unsynced_files(state):
        reason = (
            f"Some ignored files exist only on this disk: {list_some(paths)}."
            f" To copy them elsewhere, first run `{state.names.command}`."
        )
    elif not (reason := _explain_unconfirmed_files(state)):
        return
    discard = command_lines.folder_command("forget", state.backing, "--discard-unsent")
    raise StartupError(
        f"nothing was forgotten. {reason} To discard everything that is not uploaded, run"
        f" `{discard}`",
        Exit.PROBLEMS,
    )


def _explain_unconfirmed_files(state: MountState) -> str:
    """Say why the files on this disk may be the last copies; empty if the server can read them."""
    backing_files, cached = find_backing_files(state), {}
    if state.record.has_ledger:
        # Without its names, the cache is useless.
        with suppress(CorruptError), Ledger(state.record.ledger, read_only=True) as ledger:
            cached = list_cached_files(state.cache, ledger)
    if not (backing_files or cached):
        return ""
    settings = state.settings
    remote = RemoteLocation(settings.url, TreePath(settings.path))
    start_over = command_lines.start_over_command(state.backing)
    advice = (
        f"To sync them, run `{state.names.command}`."
        f" If the server was replaced, first run `{start_over}`."
    )
    try:
        folder = SyncFolder(state.backing, remote, settings.profile)
        local_only = asyncio.run(find_local_only(folder, state.record)) if backing_files else []
        unproven = (
            asyncio.run(find_unproven_cached(folder, state.record, cached)) if cached else []
        )
        with Ledger(state.record.ledger, read_only=True) as ledger:
            copies = ledger.conflict_copies()
    except AeorError as error:
        cause = state.names.hide_backing(error.message).rstrip(".")
        return (
            f"The server could not confirm that it has the files on this disk: {cause}. {advice}"
        )
    in_conflict = {*copies, *(copy.path for copy in copies.values())}
    kept = [one for one in local_only if one.path not in in_conflict]
    if paths := [one.path for one in kept if one.why != DAMAGED_ON_SERVER]:
        return f"Some files may exist only on this disk: {list_some(paths)}. {advice}"
    if paths := [one.path for one in kept] + unproven:
        return f"The server has damaged or lost these files: {list_some(paths)}. {advice}"
    return ""


def _mounts_at(text: str) -> list[MountState]:
    """Return all that was mounted at exactly this directory, the latest first."""
    path = parse_real_path(text, "DIR")
    states = mounts_containing(path)
    if states[0].directory != path:
        reason = f"this command applies to the whole mount; specify {states[0].directory}"
        raise UsageError(f"{reason}. Nothing was changed")
    return states


def _require_listed(state: MountState) -> StatusRecord:
    stored = state.record.read()
    if stored is None or not state.record.has_ledger:
        text = f"the files of {state.directory} have not been listed yet; nothing was changed"
        raise UsageError(text)
    return stored
