"""``aeorsync login`` shows the fingerprint of a cluster once, and notices when it changes."""

from pathlib import Path

import pytest

from aeorsync.cli.admin import trust
from aeorsync.cli.admin.trust import establish_trusted_ca
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.values import CommandError
from aeorsync.core.auth.certificates import CertificateAuthority
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import UntrustedError
from aeorsync.remote.connection import Connection

ADDRESS = "https://nas:6830"
OLD, NEW = (CertificateAuthority(SigningKey(letter * 32)).certificate for letter in (b"o", b"n"))


class FakeServer:
    """A fake server's certificate, and the confirmation prompts shown about it."""

    shown: str | None = OLD
    is_trusted = False

    def __init__(self) -> None:
        self.questions: list[str] = []


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> FakeServer:
    made = FakeServer()

    async def ask(_address: str) -> str | None:
        return made.shown

    async def is_trusted(connection: Connection) -> bool:
        await connection.close()
        return made.is_trusted

    async def fetch_trusted_ca(address: str, _file: Path | None) -> str:
        raise UntrustedError(f"{address} has another CA")

    def confirm(question: str, *, assume_yes: bool) -> None:
        assert not assume_yes
        made.questions.append(question)

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("AEORSYNC_FINGERPRINT", raising=False)
    monkeypatch.setattr(trust, "fetch_untrusted_ca", ask)
    monkeypatch.setattr(trust, "fetch_trusted_ca", fetch_trusted_ca)
    monkeypatch.setattr(trust, "is_trusted", is_trusted)
    monkeypatch.setattr(trust, "confirm", confirm)
    monkeypatch.setattr("sys.stdin.isatty", lambda: True, raising=False)
    return made


def log_in(fingerprint: str | None = None) -> None:
    file = establish_trusted_ca(ADDRESS, fingerprint)
    assert file is not None
    Profiles.for_current_user().save(Profile("default", ADDRESS, "k", file))


def test_the_user_is_prompted_once_and_again_when_the_ca_changes(server: FakeServer) -> None:
    log_in()
    log_in()
    assert len(server.questions) == 1
    assert fingerprint(OLD) in server.questions[0]
    server.shown = NEW
    log_in()
    assert "has changed!" in server.questions[1]
    assert server.questions[1].index(fingerprint(OLD)) < server.questions[1].index(
        fingerprint(NEW)
    )


def test_without_a_terminal_the_fingerprint_is_required(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin.isatty", lambda: False, raising=False)
    with pytest.raises(CommandError, match=f"pass it: --fingerprint {fingerprint(OLD)}"):
        log_in()
    with pytest.raises(CommandError, match="nothing was sent or stored"):
        log_in(fingerprint(NEW))
    assert Profiles.for_current_user().all() == []
    monkeypatch.setenv("AEORSYNC_FINGERPRINT", fingerprint(OLD).upper())
    log_in()
    assert server.questions == []


def test_a_certificate_that_the_system_trusts_needs_no_prompt(server: FakeServer) -> None:
    server.is_trusted = True
    assert establish_trusted_ca(ADDRESS, None) is None
    assert establish_trusted_ca("http://nas:6830", None) is None
    server.is_trusted, server.shown = False, None
    assert establish_trusted_ca(ADDRESS, None) is None
    with pytest.raises(CommandError, match="does not prove"):
        establish_trusted_ca(ADDRESS, fingerprint(OLD))
    with pytest.raises(CommandError, match="is not encrypted"):
        establish_trusted_ca("http://nas:6830", fingerprint(OLD))
