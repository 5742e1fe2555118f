"""Redeeming a code sends a stored key only to a node that its login's CA has verified."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.cli.admin import trust
from aeorsync.cli.devices.folder_setup import set_up_folder
from aeorsync.config import folders
from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.auth.code_exchange import SharedSecret
from aeorsync.core.paths import parse
from tests.support.nodes.processes import NodeProcess


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))


@pytest.fixture(scope="module")
def nas(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path_factory.mktemp("nas") / "data", "--tls", "auto") as node:
        node.put("/notes/a.txt", b"a")
        yield node


def redeem(node: NodeProcess) -> trust.RedeemedCode:
    code = node.post("/invitations", path="/notes")["code"]
    return trust.redeem_code(node.url, trust.parse_code(code))


@pytest.mark.parametrize("flags", [("--tls", "auto"), ()], ids=["other-ca", "plain-http"])
def test_stranger_with_a_valid_code_at_the_same_url_receives_no_key(
    nas: NodeProcess, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flags: tuple[str, ...]
) -> None:
    own, sent, encrypt = redeem(nas).node, list[bytes](), SharedSecret.encrypt

    def record(secret: SharedSecret, plain: bytes) -> bytes:
        sent.append(plain)
        return encrypt(secret, plain)

    monkeypatch.setattr(SharedSecret, "encrypt", record)
    with NodeProcess(tmp_path / "stranger", *flags) as stranger:
        stranger.put("/notes/a.txt", b"a")
        for name, url in (("default", stranger.url), ("home", nas.url)):
            Profiles.for_current_user().save(Profile(name, url, own.key, own.cluster_ca))
        redeem(stranger)
    assert redeem(nas).node.key == own.key
    assert [str(own.key).encode() in message for message in sent] == [False, True]


def test_listed_folder_does_not_move_to_a_server_that_only_claims_its_cluster(
    nas: NodeProcess, tmp_path: Path
) -> None:
    own, path, local = redeem(nas), parse("/notes"), tmp_path / "notes"

    def set_up(node: TargetNode) -> None:
        cluster = own.grant.cluster
        set_up_folder(
            node, path, local, may_write=True, has_service=False, quiet=True, cluster=cluster
        )

    set_up(own.node)
    with pytest.raises(CommandError, match="nothing was changed") as refusal:
        set_up(TargetNode("http://127.0.0.1:1", "theirs"))
    assert refusal.value.exit_code == Exit.USAGE
    assert [one.remote.url for one in folders.load(folders.find_config_file(None))] == [nas.url]


def test_stranger_at_the_same_url_does_not_get_a_listed_folder_by_claiming_its_cluster(
    tmp_path: Path,
) -> None:
    path, local = parse("/notes"), tmp_path / "notes"

    def set_up(node: TargetNode, cluster: str | None) -> None:
        set_up_folder(
            node, path, local, may_write=True, has_service=False, quiet=True, cluster=cluster
        )

    with NodeProcess(tmp_path / "home", "--tls", "auto") as home:
        home.put("/notes/a.txt", b"a")
        own = redeem(home)
        set_up(own.node, own.grant.cluster)
    before = Profiles.for_current_user().all()
    with NodeProcess(tmp_path / "stranger", "--tls", "auto", port=home.port) as stranger:
        stranger.put("/notes/b.txt", b"b")
        with pytest.raises(CommandError, match="is not the node that"):
            set_up(redeem(stranger).node, own.grant.cluster)
    assert Profiles.for_current_user().all() == before
