"""Signs the user in to the node whose data folder they own.

Whoever can read the folder has the signing key, and so needs no other key. Each server gets a root
key of its own, which is kept in ``root.key`` as on the first server.
"""

import re
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.auth import tokens
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import presence, state_files
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.state_files import StateFileError
from aeorsync.wire.authors import root_key_name

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.keys import KeyMade
    from aeorsync.wire.status import StatusReply

_TOKEN_LIFETIME_S: Final = 300


def sign_in_on_server(url: str, folder: DataFolder, *, name: str | None = None) -> None:
    """Store a login to the running node of a folder, with a new root key if it has no valid one.

    An interruption may leave a key that nobody has, which is listed like any other.
    """
    authority = _store_authority(url, folder)
    if not _has_valid_root_key(url, folder, authority):
        now = SystemClock().now_ms() // 1000
        token = tokens.mint(
            folder.read_signing_key(), tokens.ROOT, issued=now, expires=now + _TOKEN_LIFETIME_S
        )
        node = TargetNode(url, token, authority).at_exact_url()
        status: JsonOf[StatusReply] = send_request(node, "GET", "/sync/status")
        body = {"label": root_key_name(status["name"]), "is_permanent": True}
        made: JsonOf[KeyMade] = send_request(node, "POST", "/auth/keys", body)
        try:
            write_atomically(folder.root_key_path, f"{made['key']}\n".encode(), mode=0o600)
        except OSError as error:
            text = f"{folder.root_key_path} cannot be written: {error.strerror}"
            raise CommandError(text, Exit.DATA_UNUSABLE) from error
    store_root_login(url, folder, name=name)


def _has_valid_root_key(url: str, folder: DataFolder, authority: Path | None) -> bool:
    if not presence.exists(folder.root_key_path):
        return False
    node = TargetNode(url, _read_root_key(url, folder), authority).at_exact_url()
    try:
        send_request(node, "GET", "/blobs/config")
    except CommandError as error:
        if error.exit_code == Exit.NODE_REFUSED:
            return False
        raise
    return True


def store_root_login(url: str, folder: DataFolder, *, name: str | None = None) -> None:
    """Store a login with the root key in a data folder.

    It replaces the login with this name, or else one for the same URL.
    """
    profiles = Profiles.for_current_user()
    authority, key = _store_authority(url, folder), _read_root_key(url, folder)
    if name is None:
        name = profiles.unused_name("node") if profiles.get(DEFAULT_PROFILE) else DEFAULT_PROFILE
        name = next((login.name for login in profiles.all() if login.url == url), name)
    profiles.save(Profile(name, url, key, authority))


def _store_authority(url: str, folder: DataFolder) -> Path | None:
    """Store the CA of a node with HTTPS for its login, and return that file."""
    if not url.startswith("https:"):
        return None
    # The last certificate in the file is that of the authority, which made the others.
    found = re.findall(
        r"-+BEGIN CERT.*?END CERT\w+-+\n?", folder.certificate_path.read_text("ascii"), re.DOTALL
    )
    return Profiles.for_current_user().store_ca_certificate(fingerprint(found[-1]), found[-1])


def _read_root_key(url: str, folder: DataFolder) -> str:
    advice = f"log in: aeorsync login {url}"
    try:
        key = state_files.read_ascii(folder.root_key_path)
    except StateFileError as error:
        raise CommandError(f"{error.message}; {advice}", Exit.CONFIG) from error
    if key is None:
        raise CommandError(f"the root key is not in {folder.root_key_path}; {advice}", Exit.CONFIG)
    return key
