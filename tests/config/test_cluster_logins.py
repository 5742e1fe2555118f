"""A login that trusts only a cluster's CA belongs to that cluster, not to its URL."""

from pathlib import Path

import pytest

from aeorsync.config.profiles import Profile, Profiles
from aeorsync.config.target import (
    TargetNode,
    resolve_folder_target,
    resolve_target,
    uses_stored_key,
)
from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.core.auth.fingerprints import fingerprint
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import StartupError
from aeorsync.remote.address_cache import AddressCache
from tests.support.loopback.certificates import CertificateAuthority

HOME, OFFICE, NEW = "https://home:1", "https://office:1", "https://new:1"


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """The environment of a user with logins to two clusters."""
    variables = {"XDG_CONFIG_HOME": str(tmp_path), "XDG_STATE_HOME": str(tmp_path)}
    for seed, (name, url) in enumerate({"default": HOME, "office": OFFICE}.items()):
        ca_file = tmp_path / f"{name}.pem"
        ca_file.write_text(get_cluster_ca(SigningKey(bytes([seed]) * 32)).certificate)
        Profiles.for_current_user(variables).save(Profile(name, url, f"{name}-key", ca_file))
    return variables


def test_named_login_is_used_at_a_new_url_only_with_its_own_ca(
    environment: dict[str, str], tmp_path: Path
) -> None:
    environment["AEORSYNC_CLUSTER_CA"] = str(tmp_path / "office.pem")
    node = resolve_target(NEW, None, environment, profile="default")
    assert node == TargetNode(NEW, "default-key", tmp_path / "default.pem")
    assert uses_stored_key(node, environment)


@pytest.mark.parametrize("url", ["http://new:1", OFFICE])
def test_named_login_is_refused_for_plain_http_and_for_another_cluster(
    environment: dict[str, str], url: str
) -> None:
    with pytest.raises(StartupError, match=f"is for {HOME}"):
        resolve_target(url, None, environment, profile="default")


def test_login_without_a_cluster_ca_keeps_its_single_url(
    environment: dict[str, str], tmp_path: Path
) -> None:
    for ca_file in (
        None,
        CertificateAuthority(tmp_path, "company").file,
        tmp_path / "missing.pem",
    ):
        Profiles.for_current_user(environment).save(Profile("default", HOME, "key", ca_file))
        with pytest.raises(StartupError, match=f"is for {HOME}"):
            resolve_target(NEW, None, environment, profile="default")


def test_url_selects_the_login_whose_cluster_has_that_address(
    environment: dict[str, str], tmp_path: Path
) -> None:
    assert resolve_target(NEW, None, environment) == TargetNode(NEW, None)
    ca_file = tmp_path / "office.pem"
    AddressCache(tmp_path / "aeorsync", fingerprint(ca_file.read_text())).remember(NEW)
    assert resolve_target(NEW, None, environment) == TargetNode(NEW, "office-key", ca_file)
    assert resolve_target(NEW, "typed", environment) == TargetNode(NEW, "typed")


def test_only_a_typed_url_is_explicit(environment: dict[str, str]) -> None:
    assert resolve_target(HOME, None, environment).is_explicit
    assert not resolve_target(None, None, environment).is_explicit
    assert not resolve_folder_target([HOME], None, None, environment).is_explicit
