"""Stores logins, and finds the synced folders and mounts that use them."""

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from aeorsync.config.folders import SyncFolder, find_config_file, load_if_exists
from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.target import is_learned_address
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.registry import FolderRegistry
from aeorsync.device.service.mounts import mount_states
from aeorsync.device.service.user_records import user_registry
from aeorsync.device.setup.redeemed_code import forget_code_of_other_key
from aeorsync.errors import StartupError, UntrustedError
from aeorsync.remote.address_cache import cluster_cache, cluster_fingerprint
from aeorsync.runtime import clock

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.users import CurrentPerson

_RELOAD_WAIT_S: Final = 15  # for a running client to apply a changed aeorsync.toml


def folders_using(login: Profile) -> list[str]:
    """Return the folders and mount points that use a profile, listed or not."""
    home = app_directory("XDG_STATE_HOME")
    folders = {str(local) for local in listed_folders_using(login)}
    for _, status in FolderRegistry(home).all():
        if _selects(login, status.profile, status.url) and os.path.isdir(status.local):  # noqa: PTH112  # does not raise
            folders.add(status.local)
    for mount in mount_states(home):
        if _selects(login, mount.settings.profile, mount.settings.url):
            folders.add(mount.settings.directory)
    return sorted(folders)


def listed_folders_using(login: Profile) -> list[Path]:
    """Return the folders in ``aeorsync.toml`` that use a profile."""
    with suppress(StartupError):
        listed = load_if_exists(find_config_file())
        return [
            entry.local for entry in listed if _selects(login, entry.profile, entry.remote.url)
        ]
    return []


def _selects(login: Profile, profile: str | None, url: str) -> bool:
    """Whether a folder with this profile and URL uses a login."""
    if profile is None:
        is_its_address = url == login.url or is_learned_address(login, url)
        return login.name == DEFAULT_PROFILE and is_its_address
    return profile == login.name and (url == login.url or login.pinned_cluster() is not None)


def is_same_server(old: Profile, new: Profile) -> bool:
    """Whether two logins have the same URL, or trust the same cluster."""
    cluster = old.pinned_cluster()
    return old.url == new.url or (cluster is not None and cluster == new.pinned_cluster())


def person_of(node: TargetNode) -> str | None:
    """Return the person whom a key signs in; None if there is none, or that is unknown."""
    with suppress(CommandError, StartupError):
        person: JsonOf[CurrentPerson] = send_request(node, "GET", "/auth/person")
        return person["name"]
    return None


def target_of(login: Profile) -> TargetNode:
    """Return the server and the key of a login."""
    return TargetNode(login.url, login.key, login.cluster_ca)


def renew_login(node: TargetNode) -> Profile | None:
    """Return the stored login with the key of ``node``, updated; None if there is none.

    A login that is reached through a new address of its cluster keeps its URL, and the new address
    is added to the address cache.
    """
    elsewhere = _logins_at_other_addresses(node)
    if elsewhere and (cache := cluster_cache(app_directory("XDG_STATE_HOME"), node.cluster_ca)):
        with suppress(OSError):  # the key must be stored anyway, since the code is used up
            cache.remember(node.url)
    if names := Profiles.for_current_user().names_for_key(node.url, node.key):
        return _save_login(node, names[0])
    return next((one for one in elsewhere if one.key == node.key), None)


def add_login(node: TargetNode, name: str) -> Profile:
    """Store the new key of ``node`` under a name."""
    forget_code_of_other_key(node.key)
    return _save_login(node, name)


def _save_login(node: TargetNode, name: str) -> Profile:
    # A new key takes over the URL of the login that it replaces, which would otherwise select the
    # refused key.
    url = next((one.url for one in _logins_at_other_addresses(node) if one.name == name), node.url)
    login = Profile(name, url, node.key, node.cluster_ca)
    Profiles.for_current_user().save(login)
    return login


def _logins_at_other_addresses(node: TargetNode) -> list[Profile]:
    cluster = pinned_cluster(node)
    return [
        one
        for one in Profiles.for_current_user().all()
        if cluster is not None and one.url != node.url and one.pinned_cluster() == cluster
    ]


def require_same_person(folder: SyncFolder, node: TargetNode) -> None:
    """Refuse someone else's key for a folder that would adopt it with a new address."""
    login = _login_of(folder)
    person = login and person_of(target_of(login))
    if person and person != person_of(node):
        raise CommandError(
            f"{folder.local} syncs as {person}, and was not changed. Name another folder",
            Exit.USAGE,
        )


def needs_new_login(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder's login is missing or refused, or ``node`` has its URL and a new CA.

    A login whose server cannot be asked may still be good.
    """
    login = _login_of(folder)
    return login is None or is_refused(login, node)


def is_refused(login: Profile, node: TargetNode) -> bool:
    """Whether the key of a login is refused, or ``node`` has replaced its server."""
    try:
        send_request(target_of(login), "GET", "/auth/keys")
    except CommandError as error:
        is_replaced = login.url == node.url and isinstance(error.__cause__, UntrustedError)
        return is_replaced or error.exit_code == Exit.NODE_REFUSED
    except StartupError:  # the login's CA file cannot be read
        return False
    return False


def is_outside_pinned_cluster(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder's login trusts only a cluster's CA, which has not verified ``node``."""
    login = _login_of(folder)
    return login is not None and login.pinned_cluster() not in {None, pinned_cluster(node)}


def is_on_server(folder: SyncFolder, node: TargetNode) -> bool:
    """Whether a folder is synced with the cluster of ``node``, as far as is known here."""
    if cluster := pinned_cluster(server_of(folder)):
        return cluster == pinned_cluster(node)
    return folder.remote.url == node.url


def server_of(folder: SyncFolder) -> TargetNode:
    """Return a folder's server without a key, for `is_on_server`."""
    login = _login_of(folder) if folder.profile else None
    return TargetNode(folder.remote.url, None, login.cluster_ca if login else None)


def _login_of(folder: SyncFolder) -> Profile | None:
    return Profiles.for_current_user().get(folder.profile or DEFAULT_PROFILE)


def pinned_cluster(node: TargetNode) -> str | None:
    """Return the fingerprint of the CA that a target trusts, if it names one."""
    return cluster_fingerprint(node.cluster_ca) if node.url.startswith("https:") else None


def save_copy(login: Profile, preferred_name: str) -> str:
    """Store a login under another name, unless it has one already. Return that name."""
    profiles = Profiles.for_current_user()
    others = (other for other in profiles.all() if other != login)
    copies = (other.name for other in others if other.renamed(login.name) == login)
    name = next(copies, profiles.unused_name(preferred_name))
    profiles.save(login.renamed(name))
    return name


def update_records(local: Path, profile: str) -> None:
    """Record a folder's new profile, or wait until its running client has done so."""
    for _ in range(_RELOAD_WAIT_S):
        is_pending = False
        for record, status in user_registry().all():
            if status.local != str(local) or status.profile == profile:
                continue
            if record.is_running:
                is_pending = True
            else:
                record.write(replace(status, profile=profile))
        if not is_pending:
            return
        clock.sleep(1)
