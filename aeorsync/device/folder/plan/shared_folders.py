"""Restricts a plan around the shares in a folder. See also `stages.shares`. Blocking."""

from collections.abc import Callable, Container, Iterator
from collections.abc import Set as AbstractSet
from typing import Final

from aeorsync.core.home import SHARED_NAME, Home
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.remote import RemoteScope, is_folder
from aeorsync.device.folder.model.steps import DeleteRemote, Plan, Upload
from aeorsync.device.folder.model.waits import Step, Wait
from aeorsync.runtime.command_lines import command_line

_OUTSIDE_MESSAGE: Final = (
    "you have no access to this place on the server, so the file is kept here. If `aeorsync sync "
    "status` shows that your access is suspended, leave it: files in your shares are uploaded "
    f'afterwards. Otherwise move it into a shared folder, or out of "{SHARED_NAME}"'
)


def is_outside_shares(scope: RemoteScope, shares: AbstractSet[str], path: str) -> bool:
    """Whether a path is in neither a share nor the user's own files, so that it is not uploaded.

    In a plain folder, these are the directories above the shares. In a home, it is everything in
    "Shared with me" that is not in a share, except the user's own files that have no other path.
    """
    if not scope.is_home:
        return any(share.startswith(f"{path}/") for share in shares)
    if not local.is_inside(path, SHARED_NAME):
        return False
    if not scope.is_shared(path):
        # The path leads into the user's own folder, where it may be a second name for a file.
        return Home(scope.prefix).is_alias(f"/{path}")
    return not local.is_within(path, shares)


def restrict_to_shares(scope: RemoteScope, shares: AbstractSet[str], plan: Plan) -> None:
    """Send nothing outside the shares. A file that was moved there stays on the server."""
    deleted = [step for step in plan.remote_deletes if is_outside_shares(scope, shares, step.path)]
    plan.postpone(_deletion_outside_shares(scope, step) for step in deleted)
    outside = [step for step in plan.uploads if is_outside_shares(scope, shares, step.path)]
    if not outside:
        return
    moves = plan.find_moves()
    sources = {moves[step.path].path for step in outside if step.path in moves}
    kept_on_server = sources | local.ancestor_folders(sources)
    plan.remove_steps(Step.REMOTE_DELETE, lambda path: path in kept_on_server)
    plan.postpone(_wait_outside_shares(step) for step in outside)


def _wait_outside_shares(upload: Upload) -> Wait:
    if is_folder(upload.fingerprint):  # only files are reported
        return Wait(waits.OUTSIDE_SHARES, upload.path)
    return Wait(waits.OUTSIDE_SHARES, upload.path, _OUTSIDE_MESSAGE)


def _deletion_outside_shares(scope: RemoteScope, deletion: DeleteRemote) -> Wait:
    if deletion.synced.is_folder:
        return Wait(waits.DELETED_OUTSIDE_SHARES, deletion.path)
    text = (
        "you have deleted this file, but it is in none of your shares, so it stays on the server. "
        "A home can send such changes only with a person's login. To put the file back, run "
        f"`{command_line('get', scope.absolute(deletion.path))}` in its directory"
    )
    return Wait(waits.DELETED_OUTSIDE_SHARES, deletion.path, local.printable(text))


def find_large_shares(
    context: PassContext,
    shares: AbstractSet[str],
    plan: Plan,
    waiting: Container[str],
    size_set_aside: Callable[[str], int],
) -> Iterator[Wait]:
    """Yield a wait for each share that has no directory yet and needs over half the free space.

    The ``waiting`` ones are not measured, because a partial plan has only some of their files.
    ``size_set_aside`` returns the bytes in a share that the pass has left to the backlog.
    """
    root = context.root
    accepted_size = 0
    new_paths = [step.path for step in plan.downloads if step.synced is None]
    with_contents = local.ancestor_folders(new_paths)
    for share in sorted(shares & with_contents.union(new_paths)):
        if root.exists(share):
            continue
        later_size = size_set_aside(share)
        if not later_size and share not in with_contents:
            continue
        sizes = {
            step.path: step.remote.size
            for step in plan.downloads
            if local.is_inside(step.path, share)
        }
        size = accepted_size + later_size + sum(sizes.values())
        if share not in waiting and root.has_free_space(2 * size):
            accepted_size = size
            continue
        text = (
            "this share needs more than half of the free space, so it stays on the server. To "
            f"download it, run `{command_line('add', root.path / share)}`. To leave it out, run "
            f"`{command_line('remove', root.path / share)}`"
        )
        yield Wait(waits.LARGE_SHARE, share, local.printable(text), covers=sizes)
