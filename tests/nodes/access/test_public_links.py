"""A user creates public links in a shell, and visitors without a key use them on any node."""

import subprocess
from pathlib import Path

from aeorsync.config.settings import Exit
from tests.support.commands.processes import Run, told
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, wait_until


def curl(*words: str, data: bytes = b"") -> bytes:
    return subprocess.run(
        ["curl", "-s", *words], input=data, capture_output=True, check=True
    ).stdout


def test_public_link_works_on_every_node(tmp_path: Path, node: NodeProcess, run: Run) -> None:
    with node.start_peer(tmp_path / "b") as other, node.client() as client:
        await_idle(node, other)
        client.put("/files/docs/plan.txt", content=b"Monday").raise_for_status()
        client.post("/files/mkdir", json={"path": "/inbox"}).raise_for_status()

        made = told(run("share", "/docs", "--password", "--json", give=b"sesame\n"))
        assert set(made) == {"url", "key_id", "path", "title", "hand_in", "expires_at"}
        file = made["url"].replace(node.url, other.url) + "/plan.txt"
        await_idle(node, other)
        assert curl("-u", ":sesame", file) == b"Monday"
        assert b"AUTH_REQUIRED" in curl(file)

        inbox = told(run("share", "/inbox", "--upload", "--json"))["url"]
        place = inbox.replace(node.url, other.url) + "/a.txt"
        wait_until(lambda: b"handed_in" in curl("-T", "-", place, data=b"mine"))
        await_idle(node, other)
        assert client.get("/files/inbox/a.txt").content == b"mine"

        assert b"1 public link updated" in run("mv", "/docs", "/old").stdout
        await_idle(node, other)
        assert curl("-u", ":sesame", file) == b"Monday"
        items = told(run("share", "--list", "--json"))["items"]
        shown = [(one["path"], one["url"], one["state"]) for one in items]
        assert shown == [("/old", made["url"], "open"), ("/inbox", inbox, "open")]
        more = {"downloads", "handed_in", "last_used_at", "state"}
        assert items[0].keys() - made.keys() == more
        listed = run("share", "--list").stdout
        assert b"/old" in listed
        assert b"LAST USED" in listed

        run("keys", "revoke", "docs")
        await_idle(node, other)
        assert b"ENDED" in curl(file)


def test_download_counts_replicate_and_survive_a_restart(
    tmp_path: Path, node: NodeProcess
) -> None:
    def downloads(at: NodeProcess) -> int:
        return int(at.get("/auth/keys")[-1]["public_link"]["downloads"])

    node.put("/a", b"1")
    url = node.request("POST", "/auth/keys", json={"public_link": {"path": "/a"}}).json()["url"]
    with node.start_peer(tmp_path / "b") as other:
        url = url.replace(node.url, other.url)
        await_idle(node, other)
        assert curl("-H", "Accept: application/json", url).count(b'"size":1') == 1
        assert curl(url, url, url) == b"111"
        await_idle(node, other)
        assert downloads(node) == 3
        assert curl(url, url, url) == b"111"
        other.restart()
        assert downloads(other) == 6


def test_sharing_by_a_local_address_explains_how_others_can_connect(run: Run) -> None:
    said = run("share", "/").stdout
    assert_mentions(said, "only on this machine", "replace the host")


def test_share_refuses_a_missing_path_and_invalid_options(run: Run) -> None:
    run("share", "/none", code=Exit.NOT_FOUND)
    run("share", code=Exit.USAGE)
    run("share", "/", "--list", code=Exit.USAGE)
    run("share", "/", "--password", code=Exit.FAILED)
