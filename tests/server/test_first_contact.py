"""Tests that a node joining over HTTPS trusts only a CA that the user approved."""

from typing import Any

import pytest

from aeorsync.core.auth.certificates import CertificateAuthority
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.node.cluster.members.join import dial
from aeorsync.node.server import first_contact
from aeorsync.node.server.first_contact import UnknownAuthorityError, establish_join_trust
from tests.support.timing.loops import run

ADDRESS = "https://nas:6830"
SHOWN = CertificateAuthority(SigningKey(b"k" * 32)).certificate


@pytest.fixture(autouse=True)
def shown(monkeypatch: pytest.MonkeyPatch) -> None:
    async def ask(_address: str) -> str:
        return SHOWN

    async def is_trusted(connection: Any) -> bool:
        await connection.close()
        return False

    monkeypatch.setattr(first_contact, "fetch_untrusted_ca", ask)
    monkeypatch.setattr(first_contact, "is_trusted", is_trusted)


def test_unknown_ca_requires_user_confirmation() -> None:
    with pytest.raises(UnknownAuthorityError) as caught:
        run(establish_join_trust(ADDRESS, None, dial))
    assert caught.value.fingerprint == fingerprint(SHOWN)
    assert caught.value.fingerprint in caught.value.prompt


def test_only_the_ca_with_the_given_fingerprint_is_trusted() -> None:
    with pytest.raises(StartupError, match="nothing was sent"):
        run(establish_join_trust(ADDRESS, "0" * 64, dial))
    assert run(establish_join_trust(ADDRESS, fingerprint(SHOWN), dial)) is not dial


def test_plain_http_needs_no_ca() -> None:
    assert run(establish_join_trust("http://nas:6830", None, dial)) is dial
