"""Real nodes tell their owner what needs attention, by mail and over HTTP."""

from pathlib import Path

from tests.support.commands.processes import Run
from tests.support.loopback.inboxes import SECRET, Inbox, http_inbox, mail_inbox
from tests.support.loopback.ports import free_port
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, is_active, pair, wait_until
from tests.support.processes.patches import patched


def hurried(flags: Path) -> dict[str, str]:
    """Shorten the delays. A node's disk seems full while ``flags`` has a file of its name."""
    return patched(
        "from pathlib import Path",
        "from aeorsync.node.api.attention import cluster_entries, node_entries",
        "from aeorsync.node.api.attention import notifier, troubles",
        "notifier.POLL_S, troubles.HOLD_S, cluster_entries.SETTLE_S = 0.1, 1.0, 5.0",
        f"is_full = lambda data: Path({str(flags)!r}, f'{{data.name}}.full').exists()",
        "node_entries.disk_used_fraction = lambda data: 0.95 if is_full(data) else 0.5",
    )


def count(inbox: Inbox, heading: str) -> int:
    """Return how many messages have the full disk under a heading."""
    paragraphs = (part for message in inbox.messages for part in message.split("\n\n"))
    return sum(f"{heading}:" in part and "The disk is almost full" in part for part in paragraphs)


def attention_ids(node: NodeProcess) -> set[str]:
    return {entry["id"] for entry in node.get("/attention")["items"]}


def test_the_command_sets_shows_tests_and_removes_the_url(run: Run, tmp_path: Path) -> None:
    with mail_inbox() as inbox, NodeProcess(tmp_path / "a") as node:
        flags, typed = node.client_flags, f"{inbox.url}\n".encode()
        inbox.is_refusing = True
        done = [run("notify", inbox.url, *flags, code=1)]
        assert b"Nothing was changed" in done[0].stderr
        assert b"are off" in run("notify", *flags).stdout
        inbox.is_refusing = False
        done += [run("notify", "-", *flags, give=typed), run("notify", "--test", *flags)]
        done += [run("notify", *flags)]
        assert [b"was accepted" in one.stdout for one in done] == [False, True, True, False]
        assert b"are on" in done[-1].stdout
        assert len(inbox.messages) == 2
        run("notify", "--test", "--off", *flags, code=2)
        assert b"are off" in run("notify", "--off", *flags).stdout
        run("notify", "--test", *flags, code=1)
    assert SECRET not in f"{done}{node.log}"


def test_another_node_takes_over_without_repeating_and_reports_the_fix(tmp_path: Path) -> None:
    with http_inbox() as inbox, pair(tmp_path, **hurried(tmp_path)) as (a, b):
        a.request_json("PUT", "/notifications", json={"url": inbox.url})
        (tmp_path / "b.full").touch()
        wait_until(lambda: count(inbox, "Needs attention"))
        wait_until(lambda: "a notification was sent" in a.log)
        await_idle(a, b)
        assert "a notification was sent" not in b.log
        a.kill()
        wait_until(lambda: "a notification was sent" in b.log)  # about the silent node
        (tmp_path / "b.full").unlink()
        wait_until(lambda: count(inbox, "Fixed"))
        assert (count(inbox, "Needs attention"), count(inbox, "Fixed")) == (1, 1)
        assert SECRET not in a.log + b.log


def test_every_node_can_still_send_after_a_key_rotation(tmp_path: Path) -> None:
    with http_inbox() as inbox, pair(tmp_path) as (a, b):
        b.request_json("PUT", "/notifications", json={"url": inbox.url})
        await_idle(a, b)
        a.rotate_key("--keep", str(b.node_id))
        b.key = a.key
        wait_until(lambda: is_active(a) and is_active(b))
        await_idle(a, b)
        a.post("/notifications/test")
        b.post("/notifications/test")
        assert len(inbox.messages) == 3


def test_a_lost_quorum_is_listed_only_while_writes_are_rejected(tmp_path: Path) -> None:
    behind_nat = ("--advertise-url", f"http://127.0.0.1:{free_port()}")
    with NodeProcess(tmp_path / "a") as a, a.start_peer(tmp_path / "b", *behind_nat) as b:

        def write() -> int:
            return a.request("PUT", "/files/ledger/x", content=b"x").status_code

        a.request_json("PUT", "/sync/policies", json={"path": "/ledger", "consistency": "quorum"})
        wait_until(lambda: len(a.members()) == 2 and write() < 300)
        assert "quorum-lost" not in attention_ids(a)
        b.stop()
        wait_until(lambda: "quorum-lost" in attention_ids(a))
        assert write() == 503
        assert 'aeorsync_attention{cause="quorum-lost"' in a.request("GET", "/metrics").text
        a.request_json(
            "PUT", "/sync/policies", json={"path": "/ledger", "consistency": "eventual"}
        )
        assert write() < 300
        assert "quorum-lost" not in attention_ids(a)
