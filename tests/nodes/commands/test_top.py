"""``aeorsync top`` shows a real cluster live and responds to its key bindings."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest
from textual.pilot import Pilot
from textual.widgets import DataTable, RichLog, Static

from aeorsync.cli.cluster.top_view import ClusterView, ConfirmDialog, ConflictList
from aeorsync.config.settings import TargetNode
from tests.support.commands.processes import COMMAND, SOON, Run
from tests.support.commands.terminal import Terminal
from tests.support.messages import assert_mentions
from tests.support.nodes.idle import await_idle
from tests.support.nodes.processes import NodeProcess, Pair

Play = Callable[[Pilot[None], ClusterView], Awaitable[None]]


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    folder = tmp_path_factory.mktemp("top")
    with (
        NodeProcess(folder / "a", *SOON, "--name", "[red]nas") as a,
        a.start_peer(folder / "b", *SOON) as b,
    ):
        await_idle(a, b)
        yield a, b


@pytest.fixture(scope="module")
def node(nodes: Pair) -> NodeProcess:
    """The node that the commands connect to."""
    return nodes[0]


def play(node: NodeProcess, work: Play) -> None:
    """Open the cluster view of a node, and run a scripted interaction with it."""

    async def look() -> None:
        view = ClusterView(TargetNode(node.url, node.key))
        async with view.run_test(size=(80, 24)) as pilot:
            await until(pilot, lambda: view.screen.query_one(DataTable).row_count == 2)
            await work(pilot, view)

    asyncio.run(look())


async def until(pilot: Pilot[None], condition: Callable[[], object]) -> None:
    for _ in range(600):
        if condition():
            return
        await pilot.pause(0.1)
    raise AssertionError(pilot.app.export_screenshot())


def cells(view: ClusterView, row: int) -> list[str]:
    return [str(cell) for cell in view.screen.query_one(DataTable).get_row_at(row)]


def text_of(view: ClusterView, widget: str) -> str:
    return str(view.screen.query_one(widget, Static).content)


def test_peer_connection_is_paused_and_resumed_by_a_key_press(node: NodeProcess) -> None:
    async def pause(pilot: Pilot[None], view: ClusterView) -> None:
        assert cells(view, 0)[:2] == ["[red]nas", "this node"]
        await pilot.press("down", "p")
        await until(pilot, lambda: cells(view, 1)[1] == "paused")
        await pilot.press("p")
        await until(pilot, lambda: cells(view, 1)[1] == "active")

    play(node, pause)


def conflict(node: NodeProcess, path: str) -> None:
    """Create a conflict by two concurrent edits of a file."""
    url = f"/files{path}"
    base = node.request("PUT", url, content=b"one").headers["etag"]
    node.request_json("PUT", url, content=b"two")
    node.request_json("PUT", url, content=b"three", headers={"X-AeorSync-Base": base})


def conflicts(node: NodeProcess) -> list[Any]:
    return list(node.get("/sync/conflicts")["items"])


def test_conflict_is_shown_live_resolved_and_reopened(node: NodeProcess) -> None:
    async def settle(pilot: Pilot[None], view: ClusterView) -> None:
        await asyncio.to_thread(conflict, node, "/[red]a.txt")
        lines = view.screen.query_one(RichLog).lines
        await until(pilot, lambda: any("! /[red]a.txt" in line.text for line in lines))
        await until(pilot, lambda: "1 conflict to" in text_of(view, "#title"))
        await pilot.press("c")
        await until(pilot, lambda: isinstance(view.screen, ConflictList))
        table = view.screen.query_one(DataTable)
        await until(pilot, lambda: table.row_count == 1)
        await pilot.press("enter")
        await until(pilot, lambda: table.row_count == 2)
        await pilot.press("down", "enter")
        await until(pilot, lambda: text_of(view, "#head") == "No conflicts")
        assert not await asyncio.to_thread(conflicts, node)
        await pilot.press("enter", "u")
        await until(pilot, lambda: table.row_count == 1)
        assert await asyncio.to_thread(conflicts, node)

    play(node, settle)


def test_unresponsive_node_is_reported_and_retried(node: NodeProcess) -> None:
    async def wait(pilot: Pilot[None], view: ClusterView) -> None:
        await asyncio.to_thread(node.stop)
        await until(pilot, lambda: "not responding" in text_of(view, "#title"))
        # A request during the shutdown first shows a different reason.
        await until(pilot, lambda: "cannot reach" in text_of(view, "#note"))
        await asyncio.to_thread(node.start)
        await until(pilot, lambda: "2 nodes" in text_of(view, "#title"))
        await asyncio.to_thread(conflict, node, "/later.txt")
        lines = view.screen.query_one(RichLog).lines
        await until(pilot, lambda: any("! /later.txt" in line.text for line in lines))

    play(node, wait)


def test_a_node_is_removed_only_after_a_yes(nodes: Pair) -> None:
    async def hesitate(pilot: Pilot[None], view: ClusterView) -> None:
        for answer in ("enter", "escape", "n"):
            await pilot.press("down", "x")
            await until(pilot, lambda: isinstance(view.screen, ConfirmDialog))
            await pilot.press(answer)
            await until(pilot, lambda: not isinstance(view.screen, ConfirmDialog))
        assert len(view.screen_stack) == 1

    play(nodes[0], hesitate)
    assert not any(one["removed_at"] for one in nodes[0].get("/sync/members")["items"])


def test_top_runs_on_a_terminal_and_explains_when_there_is_none(
    run: Run, environment: dict[str, str]
) -> None:
    assert_mentions(run("top", code=2).stderr, "terminal", "aeorsync cluster status")
    with Terminal([*COMMAND, "top"], environment) as terminal:
        terminal.await_text("2 nodes")
        terminal.await_text("Conflicts")
        terminal.type("q")
        assert terminal.await_end() == 0
