"""Lists a folder in ``aeorsync.toml`` with the login that it is to use."""

from msgspec.structs import replace

from aeorsync.config import folders, settings_file
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.profiles import DEFAULT_PROFILE
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.reconcile import Direction
from aeorsync.device.setup.logins import needs_new_login
from aeorsync.device.setup.reinstalled_node import (
    forget_old_cluster,
    records_at_folder_url,
)


def list_folder(wanted: SyncFolder, node: TargetNode, *, is_new_cluster: bool) -> SyncFolder:
    """List a folder and return its entry. A listed folder keeps a login that still works."""
    file = folders.find_config_file()
    folder = settings_file.add(file, wanted)
    has_other_login = (folder.profile or DEFAULT_PROFILE) != wanted.profile
    if is_new_cluster or (has_other_login and needs_new_login(folder, node)):
        settings_file.update(file, wanted.local, profile=wanted.profile)
        folder = replace(folder, profile=wanted.profile)
    if is_new_cluster:
        # After the login: a crash in between leaves a client that refuses the new cluster.
        forget_old_cluster(folder)
    return folder


def require_same_remote(known: SyncFolder, new: RemoteLocation, cluster: str | None) -> None:
    """Reject another remote for a configured folder, unless only the address is new.

    Otherwise its files would go to other people, and the old server would silently stop receiving
    them.
    """
    old = known.remote
    clusters = {status.cluster for _, status in records_at_folder_url(known)}
    if old.path != new.path or cluster not in clusters:
        raise CommandError(
            f"{known.local} is synced with {old.url}{old.path} already; nothing was changed. "
            f"For {new.url}{new.path}, choose another folder, or first run aeorsync remove for "
            "this one. If you entered a code, it is used up: ask for a new one",
            Exit.USAGE,
        )


def settings_to_change(folder: SyncFolder, profile: str, direction: Direction) -> list[str]:
    """Return the lines of ``aeorsync.toml`` that a folder needs to use a new key as intended."""
    lines = []
    if (folder.profile or DEFAULT_PROFILE) != profile:
        lines.append(f'profile = "{profile}"')
    if direction is Direction.PULL and folder.direction is not direction:
        lines.append(f'direction = "{direction.value}"')
    return lines
