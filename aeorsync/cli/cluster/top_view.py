"""The live view of ``aeorsync top``: nodes, events, key bindings and conflicts.

The view refreshes on relevant events, every few seconds otherwise, and every second during
transfers.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import TYPE_CHECKING, ClassVar, Final, cast

import typer
from rich.text import Text
from textual.app import App, ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical
from textual.screen import ModalScreen, Screen
from textual.widgets import DataTable, Footer, RichLog, Static

from aeorsync.cli.admin.console import console_link_at
from aeorsync.cli.admin.unconfirmed_nodes import describe_unconfirmed, merge_reports
from aeorsync.cli.cluster.overview import (
    PRESENCE_COLORS,
    THIS_NODE,
    NodeSummary,
    display_name,
    format_lag,
    format_role,
    format_speed,
    summarize_nodes,
)
from aeorsync.cli.conflicts.operations import describe_conflict, format_version_line
from aeorsync.cli.files.events import event_lines
from aeorsync.cli.output.tables import describe_peer_settings, name_cell
from aeorsync.client import AsyncClient
from aeorsync.client.call import Backoff
from aeorsync.client.calls.events import CONNECTED, DISCONNECTED
from aeorsync.client.model import Conflict, Event
from aeorsync.config.requests import JsonResponse, error_text, send_request
from aeorsync.config.roaming import roaming_for
from aeorsync.config.settings import TargetNode, has_display
from aeorsync.core.plurals import format_count, format_size
from aeorsync.errors import AeorError, NotFoundError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import wait_for_event
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.conflicts import ConflictsReply
    from aeorsync.wire.members import MembersReply, MemberState, OrphansReply
    from aeorsync.wire.peer_states import PeerState, TriggerReport
    from aeorsync.wire.status import StatusReply
    from aeorsync.wire.users import SignInLink

_COLUMNS: Final = ("NODE", "PRESENCE", "LAG", "TRANSFER", "SYNCS")
_DIRECTION_LABELS: Final = {"pull": "download", "push": "upload"}
_WARNING_TIME_S: Final = 30
_LOGGED_EVENTS: Final = ("entries_created", "entries_deleted", "conflicts_created", "syncs_failed")
_REFRESH_EVENTS: Final = (
    "syncs_completed",
    "syncs_failed",
    "peers_changed",
    "conflicts_created",
    "reset",
)
_POLL_INTERVAL_S: Final = 3.0
_TRANSFER_POLL_INTERVAL_S: Final = 1.0
_REFRESH_DEBOUNCE_S: Final = 0.25
"""Events within this interval cause a single refresh."""
_NODE_ACTIONS: Final = {"pause", "exchange", "conflicts", "console", "remove"}
_ORPHANS_TIMEOUT_S: Final = 120.0
_INITIAL_EVENT_COUNT: Final = 20
_MAX_LINES: Final = 500
_MAX_PATHS: Final = 20
"""Lines for one event; a commit may have thousands of paths."""


class NodeRow:
    """A node's table row. ``note`` describes its problem or its current transfer."""

    def __init__(self, node: NodeSummary, connection: JsonOf[PeerState] | None) -> None:
        self.node_id = node["node_id"]
        self.name = escape_unprintable(display_name(node))
        self.connection = connection
        presence = node["presence"]
        limits = [
            *filter(None, [format_role(node)]),
            *(describe_peer_settings(connection) if connection else []),
        ]
        self.cells = (
            name_cell(self.name),
            Text(presence, PRESENCE_COLORS.get(presence, "")),
            Text(format_lag(node)),
            Text(_format_transfer_speed(connection)),
            Text(
                escape_unprintable("; ".join(limits))
                if limits
                else "everything"
                if connection
                else ""
            ),
        )
        self.note = _format_transfer_progress(connection) or (
            "" if self.is_paused else escape_unprintable(node["reason"] or "")
        )

    @property
    def is_paused(self) -> bool:
        """Whether the peer connection is paused."""
        return self.connection is not None and not self.connection["enabled"]


def build_node_rows(
    status: JsonOf[StatusReply], members: list[JsonOf[MemberState]]
) -> list[NodeRow]:
    """Return a row for each node, starting with the queried node."""
    links = {peer["node_id"]: peer for peer in status["peers"]}
    return [NodeRow(node, links.get(node["node_id"])) for node in summarize_nodes(status, members)]


def _format_transfer_speed(connection: JsonOf[PeerState] | None) -> str:
    running = connection["progress"] if connection else None
    if not running:
        return ""
    where = _DIRECTION_LABELS.get(running["direction"], "")
    return f"{format_speed(running)} {where}".lstrip()


def _format_transfer_progress(connection: JsonOf[PeerState] | None) -> str:
    running = connection["progress"] if connection else None
    if not running:
        return ""
    done, total = running["files_done"], running["files_total"]
    size = f"{format_size(running['bytes_done'])} of {format_size(running['bytes_total'])}"
    return f"{done:,} of {total:,} files, {size}  {escape_unprintable(running['path'] or '')}"


class TextDialog(ModalScreen[bool]):
    """The base class of dialogs, which show a text in the middle of the screen."""

    DEFAULT_CSS = """
    Box { align: center middle; }
    Box > Vertical { height: auto; max-width: 76; border: solid ansi_default; padding: 0 1; }
    #head { text-style: bold; }
    """

    def __init__(self, head: str, text: str) -> None:
        super().__init__()
        self._texts = head, text

    def compose(self) -> ComposeResult:
        """Lay out the texts."""
        with Vertical():
            yield Static(self._texts[0], id="head", markup=False)
            yield Static(self._texts[1], markup=False)
        yield Footer()

    def action_answer(self, is_confirmed: bool) -> None:  # noqa: FBT001  # textual calls it so
        """Close the dialog with the user's choice."""
        self.dismiss(is_confirmed)


class ConfirmDialog(TextDialog):
    """A confirmation dialog. Only ``y`` confirms."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("y", "answer(True)", "Yes, do it"),
        Binding("n,escape,enter,q", "answer(False)", "No"),
    ]


class MessageDialog(TextDialog):
    """Shows a text until a key is pressed."""

    BINDINGS: ClassVar[list[BindingType]] = [Binding("escape,enter,q", "answer(False)", "Close")]


class ClusterView(App[None]):
    """The live view of one node's cluster."""

    TITLE = "aeorsync top"
    ENABLE_COMMAND_PALETTE = False
    # Colours of the terminal itself fit a light and a dark one.
    CSS = """
    Screen { layout: vertical; }
    #title { height: 1; text-style: bold; }
    #nodes { height: auto; max-height: 50%; margin-top: 1; }
    #note { height: auto; max-height: 3; margin-bottom: 1; }
    #events { height: 1fr; scrollbar-size: 0 0; }
    DataTable > .datatable--cursor {
        text-style: reverse; background: ansi_default; color: ansi_default;
    }
    DataTable > .datatable--header {
        text-style: dim; background: ansi_default; color: ansi_default;
    }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("p", "pause", "Pause"),
        Binding("g", "exchange('pull')", "Pull"),
        Binding("s", "exchange('push')", "Push"),
        Binding("c", "conflicts", "Conflicts"),
        Binding("o", "console", "Console"),
        Binding("x", "remove", "Remove"),
        Binding("q", "quit", "Quit"),
        Binding("ctrl+c", "quit", show=False, priority=True),
    ]

    def __init__(self, node: TargetNode) -> None:
        super().__init__(ansi_color=True)
        self.theme = "ansi-dark"
        self._node = node
        # The user is watching, so report an unresponsive node without retrying.
        self._client = AsyncClient(
            node.request_url,
            node.key,
            authorities=node.cluster_ca,
            patience_s=0,
            roaming=roaming_for(node, "named"),
        )
        self._rows: list[NodeRow] = []
        self._error_text = ""
        self._conflicts = ""
        self._refresh_needed = asyncio.Event()
        # Stored here, because workers that still run while the view closes cannot query for them.
        self._head = Static(id="title", markup=False)
        self._table: DataTable[Text] = DataTable(id="nodes", cursor_type="row")
        self._note = Static(id="note", markup=False)
        self._event_log = RichLog(id="events", max_lines=_MAX_LINES, wrap=False, markup=False)

    def compose(self) -> ComposeResult:
        """Lay out the widgets."""
        self._event_log.can_focus = False
        yield from (self._head, self._table, self._note, self._event_log, Footer())

    def on_mount(self) -> None:
        """Start polling and listening for events."""
        self._table.add_columns(*_COLUMNS)
        self.run_worker(self._listen_for_events())
        self.run_worker(self._poll_forever())

    async def on_unmount(self) -> None:
        """Close the client."""
        await self._client.close()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Enable the node actions only while the node table is visible."""
        del parameters
        return action not in _NODE_ACTIONS or len(self.screen_stack) == 1

    # -- display -----------------------------------------------------------------------------

    async def _poll_forever(self) -> None:
        while True:
            self._refresh_needed.clear()
            await self._refresh_status()
            is_moving = any(row.connection and row.connection["progress"] for row in self._rows)
            pause = _TRANSFER_POLL_INTERVAL_S if is_moving else _POLL_INTERVAL_S
            await wait_for_event(self._refresh_needed, pause)
            await asyncio.sleep(_REFRESH_DEBOUNCE_S)

    async def _refresh_status(self) -> None:
        try:
            status = cast("JsonOf[StatusReply]", await self._client.status())
            members: JsonOf[MembersReply] = await self._client.call("GET", "/sync/members")
            conflicts: JsonOf[ConflictsReply] = await self._client.call(
                "GET", "/sync/conflicts", query={"limit": 100}
            )
        except AeorError as error:
            self._error_text = escape_unprintable(error_text(error))
            self._draw_note()
        else:
            self._error_text = ""
            number = len(conflicts["items"])
            text = (
                f"{number}+ conflicts" if conflicts["more"] else format_count(number, "conflict")
            )
            self._conflicts = text if number else ""
            self._draw_node_table(build_node_rows(status, members["items"]))
        self._draw_title()

    def _draw_node_table(self, found: list[NodeRow]) -> None:
        """Show the nodes; the cursor stays on its node."""
        table = self._table
        if [(row.node_id, row.cells) for row in found] != [
            (row.node_id, row.cells) for row in self._rows
        ]:
            chosen = self._selected_row()
            table.clear()
            for row in found:
                table.add_row(*row.cells, key=str(row.node_id))
            ids = [row.node_id for row in found]
            if chosen is not None and chosen.node_id in ids:
                table.move_cursor(row=ids.index(chosen.node_id), animate=False)
        self._rows = found
        self._draw_note()

    def _draw_title(self) -> None:
        all_online = all(str(row.cells[1]) in {THIS_NODE, "active"} for row in self._rows)
        state = ", all online" if all_online and len(self._rows) > 1 else ""
        parts = [f"{format_count(len(self._rows), 'node')}{state}"]
        if self._conflicts:
            parts.append(f"{self._conflicts} to resolve: press c")
        if self._error_text:
            parts = ["not responding; retrying"]
        self._head.update(Text("  ".join([self._node.url, *parts])))

    def _draw_note(self) -> None:
        row = self._selected_row()
        text = self._error_text or (row.note if row else "")
        self._note.update(Text(text, "dim"))

    def on_data_table_row_highlighted(self) -> None:
        """Show the note for the node under the cursor."""
        self._draw_note()

    def _selected_row(self) -> NodeRow | None:
        """Return the node at the cursor."""
        at = self._table.cursor_row
        return self._rows[at] if 0 <= at < len(self._rows) else None

    # -- events ------------------------------------------------------------------------------

    async def _listen_for_events(self) -> None:
        kinds = {*_LOGGED_EVENTS, *_REFRESH_EVENTS, CONNECTED, DISCONNECTED}
        pauses = Backoff()
        while True:
            with suppress(AeorError):
                async with aclosing(
                    self._client.events(kinds, last=_INITIAL_EVENT_COUNT)
                ) as events:
                    async for event in events:
                        self._handle_event(event)
            await self._client.sleep_backoff(pauses)

    def _handle_event(self, event: Event) -> None:
        if event.kind in _LOGGED_EVENTS:
            lines = event_lines(event)
            if (more := len(lines) - _MAX_PATHS) > 0:
                lines = [*lines[:_MAX_PATHS], Text(f"           and {more:,} more", "dim")]
            for line in lines:
                self._event_log.write(line)
        if event.kind not in {"entries_created", "entries_deleted"}:
            self._refresh_needed.set()

    # -- user actions ------------------------------------------------------------------------

    def _run_in_background(self, work: Callable[[], Awaitable[str]]) -> None:
        """Run an action in the background and show its outcome."""

        async def run_and_notify() -> None:
            try:
                if outcome := await work():
                    self.notify(outcome, markup=False)
            except AeorError as error:
                self.notify(escape_unprintable(error_text(error)), severity="error", markup=False)
            self._refresh_needed.set()

        self.run_worker(run_and_notify())

    def action_pause(self) -> None:
        """Pause or resume the connection to the selected node."""
        row = self._selected_row()
        if row is None or row.connection is None:
            self.notify("There is no connection to pause. Select another node.", markup=False)
            return
        is_paused = row.is_paused

        async def change() -> str:
            await self._client.call("PATCH", f"/sync/peers/{row.node_id}", {"enabled": is_paused})
            return f"{row.name} is {'resumed' if is_paused else 'paused, until you press p again'}"

        self._run_in_background(change)

    def action_exchange(self, direction: str) -> None:
        """Pull from or push to the selected node, or all peers if this node is selected."""
        row = self._selected_row()
        peer = row.node_id if row is not None and row.connection is not None else None
        who = row.name if row is not None and peer is not None else "all nodes"

        async def exchange() -> str:
            report = await self._client.trigger(
                peer=peer, direction="push" if direction == "push" else "pull"
            )
            return _describe_sync_outcome(cast("JsonOf[TriggerReport]", report), direction, who)

        self.notify(f"{direction}: {who} ...", timeout=2, markup=False)
        self._run_in_background(exchange)

    def action_conflicts(self) -> None:
        """Show the conflict list."""
        self.push_screen(ConflictList(self._client))

    def action_console(self) -> None:
        """Open the web console, signed in; or show the link where no browser would be seen."""

        async def open_console() -> str:
            created: JsonOf[SignInLink] = await self._client.call("POST", "/console/links")
            connection = console_link_at(self._node.request_url, created["url"])
            if has_display():
                typer.launch(connection)
                return "The console is in your browser."
            self.copy_to_clipboard(connection)
            self.push_screen(
                MessageDialog("Open this single-use sign-in link in a browser:", connection)
            )
            return "Copied to the clipboard, if your terminal allows it."

        self._run_in_background(open_console)

    def action_remove(self) -> None:
        """Permanently remove the selected node from the cluster, after confirmation."""
        row = self._selected_row()
        if row is None or str(row.cells[1]) == THIS_NODE:
            self.notify("Select another node: this is the one you are connected to.", markup=False)
            return
        member = f"/sync/members/{row.node_id}"

        def send_removal() -> JsonResponse:
            return send_request(self._node.at_named_node(), "DELETE", member, limits_access=True)

        async def remove() -> str:
            report = merge_reports(await blocking.run(send_removal))
            if report is not None and report["count"]:
                text = "\n".join(describe_unconfirmed(report))
                self.notify(text, severity="warning", markup=False, timeout=_WARNING_TIME_S)
            return f"{row.name} is removed"

        def remove_if_confirmed(is_confirmed: bool | None) -> None:  # noqa: FBT001  # textual calls it so
            if is_confirmed:
                self._run_in_background(remove)

        async def ask_for_confirmation() -> str:
            orphans: list[str] = []
            with suppress(NotFoundError):  # it is not a member
                reply: JsonOf[OrphansReply] = await self._client.call(
                    "GET", f"{member}/orphans", deadline_s=_ORPHANS_TIMEOUT_S
                )
                orphans = [*map(escape_unprintable, reply["lines"])]
            text = (
                "Use this for a machine that is lost, sold or broken. Data that exists only "
                "on that node stays there. All nodes will reject it, and it can only rejoin "
                "as a new node. This cannot be undone."
            )
            question = ConfirmDialog(
                f"Remove {row.name} permanently?", "\n".join([*orphans, text])
            )
            self.push_screen(question, remove_if_confirmed)
            return ""

        self._run_in_background(ask_for_confirmation)


def _describe_sync_outcome(report: JsonOf[TriggerReport], direction: str, who: str) -> str:
    """Summarize the result of a pull or push."""
    problems = [one for one in report["results"] if not one["ok"]]
    if problems:
        return f"{direction} failed: {escape_unprintable(str(problems[0].get('error')))}"
    if report["skipped"]:
        return f"{who} was skipped: {escape_unprintable(report['skipped'][0]['reason'])}"
    changed = sum(one.get("operations_applied") or 0 for one in report["results"])
    return f"{direction}: {format_count(changed, 'change')}, {who}"


class ConflictList(Screen[None]):
    """A screen that lists the conflicts, or the versions of the selected conflict."""

    CSS = """
    #head { text-style: bold; height: 1; margin-bottom: 1; }
    DataTable { height: 1fr; scrollbar-size: 0 0; }
    """
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("u", "undo", "Undo"),
        Binding("escape,q", "back", "Back"),
    ]

    def __init__(self, client: AsyncClient) -> None:
        super().__init__()
        self._client = client
        self._conflicts: list[Conflict] = []
        self._selected: Conflict | None = None
        self._last_resolved: tuple[str, str] | None = None
        self._head = Static(id="head", markup=False)
        self._table: DataTable[Text] = DataTable(cursor_type="row", show_header=False)

    def compose(self) -> ComposeResult:
        """Lay out the widgets."""
        yield from (self._head, self._table, Footer())

    def on_mount(self) -> None:
        """Load the conflicts."""
        self._table.add_column("")
        self._run_in_background(self._load)

    def _run_in_background(self, work: Callable[[], Awaitable[None]]) -> None:
        async def run_and_report_errors() -> None:
            try:
                await work()
            except AeorError as error:
                self.notify(escape_unprintable(error_text(error)), severity="error", markup=False)
                if work != self._load:
                    self._run_in_background(self._load)

        self.run_worker(run_and_report_errors())

    async def _load(self) -> None:
        self._conflicts, self._selected = await self._client.conflicts(), None
        lines = [
            Text(f"{escape_unprintable(one.path)}  {describe_conflict(one)}")
            for one in self._conflicts
        ]
        head = "Conflicts: Enter shows the versions of one" if lines else "No conflicts"
        self._show(head, lines)

    def _show(self, head: str, lines: list[Text]) -> None:
        self._head.update(Text(head))
        self._table.clear()
        for line in lines:
            self._table.add_row(line)
        self._table.focus()

    def on_data_table_row_selected(self, event: DataTable.RowSelected) -> None:
        """Show the versions of a conflict, or resolve it with the selected version."""
        conflict = self._selected
        if conflict is None:
            self._selected = self._conflicts[event.cursor_row]
            head = (
                f"{escape_unprintable(self._selected.path)}: select the "
                "version to keep and press Enter"
            )
            self._show(head, [format_version_line(one) for one in self._selected.versions])
            return
        version = conflict.versions[event.cursor_row]
        # Clear the list, so a second Enter does nothing while the request is pending.
        self._show(f"{escape_unprintable(conflict.path)} ...", [])

        async def resolve() -> None:
            done = await self._client.resolve(conflict.path, version.id, if_match=conflict.etag)
            self._last_resolved = conflict.path, done.version
            self.notify(
                f"{escape_unprintable(conflict.path)} is resolved; press u to undo", markup=False
            )
            await self._load()

        self._run_in_background(resolve)

    def action_undo(self) -> None:
        """Reopen the most recently resolved conflict."""
        if self._last_resolved is None:
            self.notify("There is nothing to undo.", markup=False)
            return
        path, version = self._last_resolved

        async def undo() -> None:
            await self._client.undo_resolve(path, version)
            self._last_resolved = None
            await self._load()

        self._run_in_background(undo)

    def action_back(self) -> None:
        """Return from the versions to the conflict list, or close that list."""
        if self._selected is None:
            self.dismiss()
        else:
            self._run_in_background(self._load)
