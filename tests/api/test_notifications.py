"""The owner is told once about each lasting trouble, and nobody learns the URL."""

import io
import logging
import socket
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from aeorsync.errors import DiskFullError
from aeorsync.node.api.attention import notifier
from aeorsync.node.storage.records.notifications import NotificationRecords
from aeorsync.remote import notifications
from aeorsync.wire.attention import AttentionItem
from aeorsync.wire.node_reports import BatchProgress, NodeReport, Shortfall
from tests.support.api.nodes import NodeClient
from tests.support.api.people import sign_in
from tests.support.loopback.inboxes import SECRET, Inbox, http_inbox, mail_inbox

OWN, ATTIC = 7, 2
FULL = AttentionItem(id="disk-full", kind="disk", text="The disk is full.")
FULL_ATTIC = replace(FULL, id=f"disk-full:{ATTIC}")
DAMAGED = AttentionItem(id="files-damaged", kind="damage", text="Damaged data in /tax.pdf.")
MISSING = AttentionItem(
    id="copies-missing", kind="copies", text="3 files are only on nas. To list them:", command="x"
)
UNKNOWN = AttentionItem(id="copies-unknown", kind="copies", text="attic is silent.")


@pytest.fixture
def inbox() -> Iterator[Inbox]:
    with http_inbox() as made:
        yield made


@dataclass
class Cluster:
    """The notifier of the node nas, with a given attention list, beside the node attic."""

    call: NodeClient
    inbox: Inbox
    listed: list[AttentionItem] = field(default_factory=list)
    members: set[int] = field(default_factory=lambda: {OWN, ATTIC})
    reporting: set[int] = field(default_factory=lambda: {OWN, ATTIC})
    report: NodeReport = field(default_factory=NodeReport)

    def restart(self) -> None:
        self.notifier = notifier.Notifier(self.call.here.node)

    def after(self, minutes: int) -> list[str]:
        """Let time pass, and return the messages that arrive."""
        self.inbox.messages.clear()
        self.call.run(self.notifier.send_due())
        for _ in range(minutes):
            self.call.here.wait(60_000)
            self.call.run(self.notifier.send_due())
        return list(self.inbox.messages)

    def announce(self, *entries: AttentionItem) -> str:
        self.listed = list(entries)
        (message,) = self.after(5)
        return message

    def attention(self) -> list[dict[str, str]]:
        return self.call.json("GET", "/attention")["items"]


@pytest.fixture
def cluster(call: NodeClient, inbox: Inbox, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    made, member = Cluster(call, inbox), call.here.node.member

    async def listed(_: object) -> list[AttentionItem]:
        return made.listed

    async def members() -> set[int]:
        return made.members

    def reports() -> dict[int, NodeReport]:
        return dict.fromkeys(made.reporting, made.report)

    call.json("PUT", "/notifications", json={"url": inbox.url})
    monkeypatch.setattr(notifier, "list_for_administrator", listed)
    monkeypatch.setattr(member.roster, "current_ids", members)
    monkeypatch.setattr(member.reports, "current", reports)
    monkeypatch.setattr(member, "node_names", lambda: {OWN: "nas", ATTIC: "attic"})
    made.restart()
    return made


@pytest.mark.parametrize("serve", [http_inbox, mail_inbox])
def test_a_url_is_stored_only_if_its_test_message_is_accepted_and_is_never_shown(
    call: NodeClient, serve, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.DEBUG)
    caplog.set_level(logging.ERROR, "mail.log")  # the SMTP server's
    # The node's log is the root logger. pytest's own handler also listens to silenced loggers.
    log = io.StringIO()
    monkeypatch.setattr(logging.getLogger(), "handlers", [logging.StreamHandler(log)])
    with serve() as inbox:
        inbox.is_refusing = True
        refused = call("PUT", "/notifications", json={"url": inbox.url})
        assert refused.status_code == 400
        assert call.json("GET", "/notifications")["state"] == "off"
        inbox.is_refusing = False
        accepted = call("PUT", "/notifications", json={"url": inbox.url})
        tested = call("POST", "/notifications/test")
    assert accepted.json()["state"] == tested.json()["state"] == "on"
    assert ["This is a test" in message for message in inbox.messages] == [True, True]
    for reply in (refused, accepted, tested, call("GET", "/notifications")):
        assert SECRET not in reply.text
    assert SECRET not in log.getvalue()


def test_the_stored_record_does_not_reveal_the_url(call: NodeClient, inbox: Inbox) -> None:
    call.json("PUT", "/notifications", json={"url": inbox.url})
    with call.repository.view() as view:
        (version,) = view.live_entry("/.aeordb-system/notifications/target.json").versions
    assert SECRET.encode() not in b"".join(call.repository.read(version.content))
    assert NotificationRecords(call.repository, b"another key").read_target() is None


def test_a_refused_url_leaves_the_earlier_one(call: NodeClient, inbox: Inbox) -> None:
    call.json("PUT", "/notifications", json={"url": inbox.url})
    with http_inbox() as other:
        other.is_refusing = True
        refused = call("PUT", "/notifications", json={"url": f"{other.url}?optional=yes"})
    assert refused.status_code == 400
    assert "HTTP status 403" in refused.json()["error"]
    call.json("POST", "/notifications/test")
    assert len(inbox.messages) == 2


def test_only_a_root_key_changes_or_tests_the_url(call: NodeClient, inbox: Inbox) -> None:
    administrator = sign_in(call, "Ada", is_admin=True).key
    for token in (administrator, call.here.mint(scope="sync"), call.here.key(("/**", "crudlify"))):
        assert call.status("PUT", "/notifications", json={"url": inbox.url}, token=token) == 403
        assert call.status("POST", "/notifications/test", token=token) == 403
        assert call.status("DELETE", "/notifications", token=token) == 403
    assert inbox.attempts == 0
    assert call.json("GET", "/notifications", token=administrator)["state"] == "off"


@pytest.mark.parametrize("url", ["syslog://", "cups://printer", "dbus://", "", "file:///none"])
def test_a_url_that_sends_no_message_elsewhere_is_refused(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch, url: str
) -> None:
    monkeypatch.setattr("apprise.Apprise.notify", send := Mock())
    monkeypatch.setattr("syslog.openlog", Mock())
    assert call.status("PUT", "/notifications", json={"url": url}) == 400
    send.assert_not_called()


def test_a_url_cannot_send_a_file_of_the_server(
    call: NodeClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("requests.Session.send", send := Mock())
    (file := tmp_path / "card.json").write_text(
        '{"type": "message", "attachments": [{"contentType": "x"}]}'
    )
    url = f"workflow://127.0.0.1/abc/def?template={file}"
    assert call.status("PUT", "/notifications", json={"url": url}) == 400
    send.assert_not_called()


def test_a_silent_service_is_given_up(call: NodeClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notifications, "SEND_TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"json://127.0.0.1:{silent.getsockname()[1]}"
        reply = call("PUT", "/notifications", json={"url": url})
    assert "did not respond" in reply.json()["error"]


def test_lasting_troubles_are_sent_once_in_one_message_without_file_names(
    cluster: Cluster,
) -> None:
    newer = AttentionItem(id=f"new-cause:{ATTIC}", kind="new-kind", text="About /tax.pdf.")
    cluster.listed = [DAMAGED, FULL_ATTIC, MISSING, newer, replace(DAMAGED, id="key-exposed")]
    assert cluster.after(4) == []
    assert cluster.after(1) == [
        (
            "aeorsync: something needs attention\nNeeds attention:\n"
            "- nas: Some files are damaged.\n"
            "- attic: The disk is almost full, or read-only.\n"
            "- 3 files are only on nas.\n"
            "- attic: Something needs attention.\n"
            "- A stored file contains a key that opens the cluster.\n\n"
            "For details, run: aeorsync status"
        )
    ]
    root = cluster.call.repository.head.root
    assert cluster.after(20) == []
    assert cluster.call.repository.head.root == root


def test_a_short_trouble_and_a_short_pause_of_one_send_nothing(cluster: Cluster) -> None:
    cluster.announce(FULL)
    for _ in range(3):
        cluster.listed = [DAMAGED]
        assert cluster.after(4) == []
        cluster.listed = [FULL]
        assert cluster.after(1) == []


def test_a_restart_repeats_nothing_and_still_reports_the_fix(cluster: Cluster) -> None:
    cluster.announce(FULL, DAMAGED)
    cluster.restart()
    assert cluster.after(10) == []
    cluster.restart()
    message = cluster.announce(DAMAGED)
    assert "Fixed:\n- nas: The disk" in message
    assert "Not fixed yet:\n- nas: Some files" in message
    assert "Needs attention:\n- nas: The disk" in cluster.announce(FULL, DAMAGED)


@pytest.mark.parametrize("end", ["returns", "is removed"])
def test_the_trouble_of_a_silent_node_is_not_fixed(cluster: Cluster, end: str) -> None:
    cluster.announce(FULL_ATTIC, MISSING)
    cluster.reporting = {OWN}
    assert "Fixed" not in cluster.announce(UNKNOWN)
    assert cluster.after(20) == []
    cluster.members = cluster.reporting = {OWN, ATTIC} if end == "returns" else {OWN}
    assert (
        "Fixed:\n- attic: The disk is almost full, or read-only.\n- 3 files" in cluster.announce()
    )


def test_files_at_risk_are_sent_although_an_unknown_node_was_sent_before(cluster: Cluster) -> None:
    cluster.announce(UNKNOWN)
    assert "Needs attention:\n- 3 files" in cluster.announce(replace(MISSING, id=UNKNOWN.id))


def test_missing_copies_are_not_fixed_until_they_have_arrived(cluster: Cluster) -> None:
    cluster.announce(MISSING)
    on_the_way = Shortfall(
        3, 30, "3 files are only on nas.", is_certain=True, needs_attention=False
    )
    cluster.listed, cluster.report = (
        [],
        NodeReport(shortfall=on_the_way, receiving=BatchProgress(3, 30, 3, 30, 0)),
    )
    assert cluster.after(20) == []
    cluster.report = NodeReport()
    assert "Fixed:\n- 3 files" in cluster.announce()


def test_an_exception_of_apprise_does_not_reveal_the_url(
    call: NodeClient, inbox: Inbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("apprise.Apprise.instantiate", Mock(side_effect=ValueError(inbox.url)))
    reply = call("PUT", "/notifications", json={"url": inbox.url})
    assert reply.status_code == 400
    assert SECRET not in reply.text


def test_a_failed_message_needs_attention_until_a_retry_succeeds(cluster: Cluster) -> None:
    cluster.inbox.is_refusing, cluster.inbox.attempts, cluster.listed = True, 0, [FULL]
    assert cluster.after(5 + 1 + 2 + 4) == []
    assert cluster.inbox.attempts == 4
    (entry,) = (one for one in cluster.attention() if one["kind"] == "notification")
    assert "HTTP status 403" in entry["text"]
    assert SECRET not in entry["text"]
    cluster.inbox.is_refusing = False
    (message,) = cluster.after(20)
    assert "nas: The disk" in message
    assert "notification" not in {one["kind"] for one in cluster.attention()}


def test_a_node_that_cannot_write_does_not_repeat_its_message(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as full:
        full.setattr(cluster.call.repository, "commit", Mock(side_effect=DiskFullError("full")))
        cluster.announce(FULL)
        assert cluster.after(20) == []
    assert cluster.after(1) == []
    cluster.restart()
    assert "Fixed" in cluster.announce()


def test_a_new_url_is_told_the_current_troubles_and_a_removed_one_nothing(
    cluster: Cluster,
) -> None:
    cluster.announce(FULL)
    cluster.call.json("PUT", "/notifications", json={"url": cluster.inbox.url})
    assert "Needs attention" in cluster.announce(FULL)
    assert cluster.call.json("DELETE", "/notifications")["state"] == "off"
    cluster.listed = [DAMAGED]
    assert cluster.after(10) == []


def test_a_url_stored_with_another_signing_key_needs_attention(cluster: Cluster) -> None:
    node = cluster.call.here.node
    target = NotificationRecords(node.repository, node.seal_secret).read_target()
    NotificationRecords(node.repository, b"another key").set_target(target).result()
    cluster.after(0)
    assert "notify-unreadable" in {entry["id"] for entry in cluster.attention()}
    assert cluster.call.json("GET", "/notifications")["state"] == "unreadable"
