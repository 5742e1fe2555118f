"""A laptop's device key: how it gets its folders, and what it is expected to allow."""

import asyncio
import time
import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from aeorsync.config.profiles import DEFAULT_PROFILE, Profile, Profiles
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.remote.invitations import redeem_invitation
from aeorsync.wire.invitations import InvitationGrant, Invitee
from tools.product.model import Placed, PublicLink
from tools.product.scripts import TOP
from tools.product.site import Account, Deployment

SIDE_FOLDERS: Final = ("/photos", f"{TOP}-old")
"""Folders that can be granted in addition to `TOP`, whose name is a prefix of the second one."""
NEVER_GRANTED: Final = "/payroll"
SIDE_FILE: Final = "file.txt"
"""The name of a file that each of these three folders has."""


@dataclass
class Delegation:
    """A key, link or guest device that a device has made, and a request that uses it."""

    kind: str
    folder: str
    key_id: str
    key: str | None
    address: str


@dataclass
class Device:
    """The expected state of a laptop's device key.

    Attributes:
        key: The key; empty after the device was revoked.
        grants: For each granted folder, whether it is writable.
        made: What the device has made, until the grant that it was made with is revoked.
        links: The same for the links in `TOP` that the model follows.
        spared: Such links that a revocation has kept. A later revocation may end them.
        ended: What has ended with a grant, and the device's earlier keys.
        kept: The files that the disk must have while `TOP` is not granted.
        regained_ms: When it was last invited to `TOP` again, which is when its history begins.
    """

    site: Deployment
    account: Account
    key: str = ""
    key_id: str = ""
    grants: dict[str, bool] = field(default_factory=dict)
    made: list[Delegation] = field(default_factory=list)
    links: list[PublicLink] = field(default_factory=list)
    spared: list[PublicLink] = field(default_factory=list)
    ended: list[Delegation] = field(default_factory=list)
    kept: set[Placed] = field(default_factory=set)
    regained_ms: int = 0

    def local_folder(self, path: str) -> Path:
        return self.account.home / path.strip("/")

    def accept(self, url: str, path: str, *, may_write: bool = True) -> None:
        """Run ``aeorsync accept``, which stores the key and syncs the folder once."""
        code = self._invite(path, may_write=may_write)
        reply = self.account.json("accept", url, code, self.local_folder(path), "--no-service")
        login = self.stored_login(self._profile_of(path))
        self.key, self.key_id, self.grants[path] = login.key, reply["key_id"], may_write

    def stored_login(self, profile: str = DEFAULT_PROFILE) -> Profile:
        return Profiles.for_current_user(self.account.environment).get(profile)

    def _profile_of(self, path: str) -> str:
        """Return the profile that ``aeorsync.toml`` names for an accepted folder."""
        settings = tomllib.loads((self.account.home / "config/aeorsync/aeorsync.toml").read_text())
        name = self.local_folder(path).name
        [entry] = (entry for entry in settings["sync"] if Path(entry["local"]).name == name)
        return entry.get("profile", DEFAULT_PROFILE)

    def regain_top(self) -> None:
        """Redeem an invitation without the command, whose first sync the model would miss."""
        self.regained_ms = int(time.time() * 1000)
        grant = self.redeem(self._invite(TOP, may_write=True), self.account.home.name, self.key)
        self.key, self.key_id, self.grants[TOP] = grant.key, str(grant.key_id), True

    def redeem(self, code: str, name: str, *keys: str) -> InvitationGrant:
        guest = Invitee(name, is_device=True, device_keys=keys)
        url, ca_file = self.account.node.url, self.site.ca_file
        return asyncio.run(redeem_invitation(url, InvitationCode.parse(code), guest, ca_file))

    def _invite(self, path: str, *, may_write: bool) -> str:
        """Return a code. The laptop's ordinary key invites to `TOP`, so its limits apply there."""
        key, body = (
            self.account.key if path == TOP else None,
            {"path": path, "may_write": may_write},
        )
        response = self.account.node.request("POST", "/invitations", key, json=body)
        return response.raise_for_status().json()["code"]
