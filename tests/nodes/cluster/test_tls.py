"""Nodes sync over HTTPS if their certificates are valid, and otherwise explain why not."""

import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import httpx
import pytest

from aeorsync.config.settings import Exit
from aeorsync.remote.trust import load_trust
from tests.support.commands.processes import peer_token, refused_start
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, have_same_tree, pair, wait_until

HERE = "127.0.0.1"


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> CertificateAuthority:
    return CertificateAuthority(tmp_path_factory.mktemp("certificates"), "ours")


def believing(data: Path, believed: CertificateAuthority, *flags: str) -> NodeProcess:
    made = NodeProcess(data, *flags, "--cluster-ca", str(believed.file))
    made.trust = load_trust(believed.file)
    return made


@pytest.fixture(scope="module")
def first(
    ours: CertificateAuthority, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[NodeProcess]:
    with believing(tmp_path_factory.mktemp("tls") / "a", ours, *ours.issue(HERE)) as made:
        yield made


def reason_of(asker: NodeProcess, address: str) -> str:
    """Return the reason why a peer connection to an address fails."""
    asker.post("/sync/peers", address=address)

    def link() -> dict[str, Any]:
        return next(peer for peer in asker.peers() if peer["address"] == address)

    wait_until(lambda: link()["reason"] not in {None, "not tried yet"})
    assert (link()["state"], link()["last_sync_at"]) == ("disconnected", None)
    return str(link()["reason"])


def test_two_nodes_form_a_cluster_and_sync_over_https(
    first: NodeProcess, ours: CertificateAuthority, tmp_path: Path
) -> None:
    joining = first.join_flags
    # The certificate must cover the node's own address, because the first node connects back.
    with believing(tmp_path / "b", ours, *ours.issue("localhost"), *joining) as second:
        second.key = first.key
        second.trust = load_trust(ours.file)
        second.trust.check_hostname = False
        await_idle(first, second)
        first.put("/from-a", b"a" * 300_000)
        second.put("/from-b", b"b")
        await_idle(first, second)
        assert have_same_tree(first, second)
        assert (second.read("/from-a"), first.read("/from-b")) == (b"a" * 300_000, b"b")
        assert [peer["address"][:5] for peer in first.peers()] == ["https"]
        first.request_json("DELETE", f"/sync/peers/{second.node_id}")


def test_join_rejects_an_untrusted_certificate_and_leaves_no_folder(
    first: NodeProcess, tmp_path: Path
) -> None:
    flags = ("--cluster-ca", str(CertificateAuthority(tmp_path, "others").file), *first.join_flags)
    assert "untrusted certificate authority" in refused_start(Exit.TLS, tmp_path / "b", *flags)
    assert not (tmp_path / "b").exists()


@pytest.mark.parametrize("content", [None, b"", b"no certificate"])
def test_ca_file_without_certificates_is_refused_at_start(
    tmp_path: Path, content: bytes | None
) -> None:
    file = tmp_path / "ca.pem"
    if content is not None:
        file.write_bytes(content)
    assert "--cluster-ca" in refused_start(Exit.TLS, tmp_path / "a", "--cluster-ca", str(file))
    assert not (tmp_path / "a").exists()


def test_peer_connection_reports_why_a_certificate_is_invalid(
    ours: CertificateAuthority, tmp_path: Path
) -> None:
    faults = {
        "has expired": ours.issue(HERE, timedelta(-1)),
        "for another host": ours.issue("elsewhere.example"),
        "untrusted certificate authority": CertificateAuthority(tmp_path, "others").issue(HERE),
    }
    with believing(tmp_path / "asker", ours) as asker:
        for words, flags in faults.items():
            with NodeProcess(tmp_path / words, *flags) as wrong:
                reason = reason_of(asker, wrong.url)
            assert reason.startswith(f"{wrong.url} presents a certificate")
            assert words in reason


def test_unknown_certificate_authority_and_wrong_scheme_are_explained(
    first: NodeProcess, node: NodeProcess
) -> None:
    assert_mentions(reason_of(node, first.url), "authority", "--cluster-ca")
    assert "must begin with https://" in reason_of(node, first.url.replace("https", "http"))
    assert "must begin with http://" in reason_of(node, node.url.replace("http", "https"))


# --tls auto


AUTO = ("--tls", "auto")


def test_cluster_with_automatic_tls_revokes_and_readmits_a_node(
    tmp_path: Path,
) -> None:
    with NodeProcess(tmp_path / "a", *AUTO) as a:
        joining = (*AUTO, *a.join_flags)
        for wrong, words in ((), "pass it: --fingerprint"), (("--fingerprint", "0" * 64), "not 0"):
            assert words in refused_start(Exit.TLS, tmp_path / "b", *joining, *wrong)
            assert not (tmp_path / "b").exists()
        with NodeProcess(tmp_path / "b", *joining, "--fingerprint", a.fingerprint or "") as b:
            b.key = a.key
            assert b.fingerprint == a.fingerprint
            await_idle(a, b)
            a.put("/x")
            await_idle(a, b)
            assert b.read("/x")
            listed = {item["node_id"]: item for item in a.get("/sync/certificates")["items"]}
            assert [item["revoked_at"] for item in listed.values()] == [None, None]
            assert all(item["serial"] for item in listed.values())
            assert [one for one, item in listed.items() if item["is_self"]] == [a.node_id]
            calling = {
                "X-AeorSync-From": str(b.node_id),
                "X-AeorSync-Certificate": listed[b.node_id]["serial"],
            }
            with (
                a.client(peer_token(b)) as client,
                client.stream("GET", "/sync/events", headers=calling) as stream,
            ):
                events = stream.raise_for_status().iter_lines()
                assert next(events)
                a.request_json("DELETE", f"/sync/certificates/{b.node_id}")
                assert "event: heartbeat" not in list(events)  # it ends before the first one
            a.put("/y")
            wait_until(lambda: all("was revoked" in str(n.peers()[0]["reason"]) for n in (a, b)))
            refused = b.request("PUT", "/files/z", content=b"z")
            assert (refused.status_code, refused.json()["code"]) == (403, "READ_ONLY")
            assert b.request("GET", "/files/y").status_code == 404
            b.stop()
            (b.data / "node.pem").unlink()
            time.sleep(1)  # keys are ordered by their creation time in whole seconds
            b.start()
            await_idle(a, b)
            assert have_same_tree(a, b)


def test_peer_connections_follow_when_all_nodes_switch_to_https_together(tmp_path: Path) -> None:
    with pair(tmp_path) as (a, b):
        for node in (a, b):
            node.stop()
            node.flags = AUTO
        for node in (a, b):
            node.start()
        await_idle(a, b)
        (peer,) = a.peers()
        assert peer["address"] in {b.url, f"https://localhost:{b.port}"}
        with pytest.raises(httpx.RemoteProtocolError):
            a.request("GET", a.url.replace("https", "http"))
