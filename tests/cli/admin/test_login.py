"""Login and logout never discard a key unintentionally."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from aeorsync.cli.admin import login, trust
from aeorsync.cli.people import password
from aeorsync.cli.server_options import ServerOptions
from aeorsync.config import folders, hints, settings_file
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.profiles import Profiles
from aeorsync.config.settings import Exit, TargetNode, resolve_target
from aeorsync.core.paths import ROOT
from aeorsync.errors import UnauthorizedError
from tests.support.commands.in_process import Call
from tests.support.loopback.certificates import CertificateAuthority

A, B = "http://a.example:1", "http://b.example:1"


@pytest.fixture(autouse=True)
def _every_key_works(aeorsync: Call, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(login, "run_with_client", lambda *_: "0.1.0")
    aeorsync("login", A, give=b"first")


def stored_keys_by_profile() -> dict[str, str | None]:
    return {one.name: one.key for one in Profiles.for_current_user().all()}


def test_login_and_logout_use_the_profile_from_the_environment(
    aeorsync: Call, monkeypatch: pytest.MonkeyPatch
) -> None:
    aeorsync("logout", "--profile", "", code=Exit.CONFIG)
    monkeypatch.setenv("AEORSYNC_PROFILE", "work")
    aeorsync("login", B, give=b"second")
    assert stored_keys_by_profile() == {"default": "first", "work": "second"}
    aeorsync("logout")
    assert stored_keys_by_profile() == {"default": "first"}


def test_a_login_to_another_server_keeps_the_first_key_for_its_folders(
    aeorsync: Call, tmp_path_factory: pytest.TempPathFactory
) -> None:
    file, local = folders.find_config_file(None), tmp_path_factory.mktemp("notes")
    settings_file.add(file, SyncFolder(local, RemoteLocation(A, ROOT), profile="default"))
    assert "profile a.example" in aeorsync("login", B, give=b"second").err
    aeorsync("login", B, give=b"renewed")
    aeorsync("login", "http://moved.example:1", give=b"renewed")
    assert stored_keys_by_profile() == {"default": "renewed", "a.example": "first"}
    assert resolve_target(A, None, profile=folders.load(file)[0].profile).key == "first"


def test_login_trusts_the_same_certificate_authorities_as_other_commands(
    aeorsync: Call, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    file = CertificateAuthority(tmp_path, "ours").file
    monkeypatch.setenv("AEORSYNC_CLUSTER_CA", file.name)
    monkeypatch.setattr(trust, "_fetch_ca_certificate", AsyncMock(return_value=None))
    aeorsync("login", "https://b.example:1", give=b"second")
    monkeypatch.delenv("AEORSYNC_CLUSTER_CA")
    assert resolve_target(None, None).cluster_ca == file
    both = ("--cluster-ca", file, "--fingerprint", "f" * 64)
    assert (
        "--fingerprint is ignored"
        in aeorsync("login", "https://b.example:1", *both, give=b"second").err
    )


def test_folders_keep_their_login_when_the_same_key_is_stored_for_another_node(
    aeorsync: Call, tmp_path_factory: pytest.TempPathFactory
) -> None:
    file, local = folders.find_config_file(None), tmp_path_factory.mktemp("notes")
    settings_file.add(file, SyncFolder(local, RemoteLocation(A, ROOT), profile="default"))
    aeorsync("login", B, give=b"first")
    assert resolve_target(A, None, profile=folders.load(file)[0].profile).key == "first"


def test_alternating_logins_keep_one_backup_profile_and_logout_mentions_it(
    aeorsync: Call,
) -> None:
    for _ in range(2):
        aeorsync("login", B, give=b"second")
        aeorsync("login", A, give=b"first")
    assert stored_keys_by_profile() == {
        "default": "first",
        "a.example": "first",
        "b.example": "second",
    }
    assert "aeorsync logout --profile a.example" in aeorsync("logout").err
    assert not aeorsync("logout", "--profile", "a.example").err


def test_the_advice_for_a_refused_key_names_the_profile_that_has_it(aeorsync: Call) -> None:
    aeorsync("login", B, give=b"second")
    assert hints.access_revoked_hint(resolve_target(B, None)).endswith(f"aeorsync login {B}")
    node = resolve_target(A, None)
    for advice in (
        hints.access_revoked_hint(node),
        hints.explain_key_refusal(node, UnauthorizedError("no"), "no"),
    ):
        assert advice.endswith(f"aeorsync login {A} --profile a.example")


def test_login_with_an_empty_url_stores_no_key(aeorsync: Call) -> None:
    aeorsync("login", "", give=b"second", code=Exit.CONFIG)
    assert stored_keys_by_profile() == {"default": "first"}


def test_an_empty_key_falls_back_to_the_stored_login() -> None:
    assert ServerOptions(key="").node.key == "first"


def test_a_short_password_is_refused_before_it_is_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    typed = ["short", "three unrelated words", "three unrelated words"]
    sent: list[object] = []
    person = {"login": "person", "needs_current_password": False, "has_password": False}
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("typer.prompt", lambda *_, **__: typed.pop(0))
    monkeypatch.setattr(password, "fetch_person", lambda _: person)
    monkeypatch.setattr(password, "send_person_request", lambda *call, **_: sent.append(call[-1]))
    password.offer_password(TargetNode("https://nas", "key"))
    assert sent == [{"password": "three unrelated words"}]
