"""Finds the user and the API key that wrote a version, from the mark in its dot."""

from collections.abc import Mapping

from aeorsync.core import dots
from aeorsync.core.auth.tokens import ROOT
from aeorsync.core.auth.users import ROOT_NAME
from aeorsync.core.versions import Version
from aeorsync.storage.records.accounts import KEYS, USERS, Accounts
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import Change
from aeorsync.wire.conflicts import Author


class Authors:
    """Who wrote what, for all nodes of the cluster. Blocking; safe from any thread."""

    def __init__(self, repository: Repository, accounts: Accounts) -> None:
        """Read the keys and users when they are first needed, and again when they change."""
        self._accounts = accounts
        self._age = 1
        self._known: tuple[int, Mapping[int, Author]] = (0, {})
        repository.follow(self._notice, KEYS, USERS)

    def of(self, version: Version) -> Author | None:
        """Return who wrote a version; None if no key did, or an older node accepted it.

        Of a key that is not known here any more, only the first digits of its id are left.
        """
        mark = version.author
        if mark == dots.NOBODY:
            return None
        return self._all().get(mark) or Author(key_id=f"{mark:08x}")

    def _all(self) -> Mapping[int, Author]:
        age, known = self._known
        if age != self._age:
            age = self._age
            users = {user.user_id: user.username for user in self._accounts.users.all()}
            users[ROOT] = ROOT_NAME
            known = {
                dots.mark_of(key.key_id): Author(
                    username=users.get(key.user_id), label=key.label, key_id=str(key.key_id)
                )
                for key in self._accounts.all()
            }
            self._known = (age, known)
        return known

    def _notice(self, _: list[Change]) -> None:
        self._age += 1
