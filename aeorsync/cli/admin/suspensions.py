"""Shows the suspended links, devices, keys and users, and resumes them."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.unmatched_paths import warn_of_unmatched_denied_paths
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import (
    aligned_lines,
    format_time,
    join_printable,
    print_lines,
    printable_text,
)
from aeorsync.cli.printing import print_notice
from aeorsync.cli.suggested_commands import node_command
from aeorsync.config.requests import send_request
from aeorsync.config.settings import Exit, TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.equivalent_paths import to_nfc_path
from aeorsync.core.paths import is_inside
from aeorsync.core.plurals import format_count
from aeorsync.errors import DeniedError, NotFoundError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.suspensions import explain

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.suspensions import SuspensionItem, SuspensionsReply, UploadsReply


def list_suspensions(node: TargetNode) -> list[JsonOf[SuspensionItem]]:
    """Return the suspensions that the caller can resume."""
    try:
        reply: JsonOf[SuspensionsReply] = send_request(node, "GET", "/auth/suspensions")
    except CommandError as error:
        if isinstance(error.__cause__, NotFoundError | DeniedError):  # AeorDB has no such route
            return []
        raise
    return reply["suspensions"]


def render_suspensions(
    suspensions: list[JsonOf[SuspensionItem]], node: TargetNode
) -> list[RenderableType]:
    """Render each suspension with the command that resumes it."""
    lines: list[RenderableType] = []
    for item in suspensions:
        text = _explain(item)
        command = node_command(node, "keys", "resume", item["id"], item["path"])
        lines.append(Text(escape_unprintable(text), "yellow"))
        lines.append(Text(f"  {escape_unprintable(command)}", "cyan"))
    return lines


def _explain(item: JsonOf[SuspensionItem]) -> str:
    return explain(
        item["holder"],
        item["label"],
        item["path"],
        item["reason"],
        item["other_paths"],
        is_precaution=item["is_precaution"],
    )


def find_suspension(node: TargetNode, name: str, path: str | None) -> JsonOf[SuspensionItem]:
    """Return the one suspension with this id or label, and this path if one is given."""
    matches = [
        item
        for item in list_suspensions(node)
        if name in {item["id"], item["label"]}
        and path in {None, item["path"], *item["other_paths"]}
    ]
    if len(matches) == 1:
        return matches[0]
    problem = "matches several suspensions" if matches else "is not suspended, or not yours"
    raise CommandError(
        f"{escape_unprintable(name)} {problem}; nothing was changed. To see the suspensions: "
        + node_command(node, "keys", "list"),
        Exit.USAGE if matches else Exit.NODE_REFUSED,
    )


def confirm_uploads(
    node: TargetNode, item: JsonOf[SuspensionItem], denied: Sequence[str]
) -> dict[str, str]:
    """Show what a denied reader could read after a resume, and ask whether to go on.

    Returns the request field that ties the resume to this list.
    """
    print_notice(_explain(item))
    reply: JsonOf[UploadsReply] = send_request(
        node, "GET", f"/auth/suspensions/{item['id']}/uploads"
    )
    print_lines(*_render_uploads(reply, denied), err=True)
    listed = {one["path"] for one in reply["uploads"]}
    warn_of_unmatched_denied_paths(node, (path for path in denied if path not in listed))
    confirm("Resume?", assume_yes=False)
    return {"state": reply["state"]}


def _render_uploads(reply: JsonOf[UploadsReply], denied: Sequence[str]) -> Iterator[Text]:
    def verdict(path: str) -> str:
        is_denied = any(is_inside(to_nfc_path(path), to_nfc_path(one)) for one in denied)
        return "denied" if is_denied else "readable"

    rows = [
        (
            verdict(one["path"]),
            "deleted" if one["is_deleted"] else "new" if one["is_new"] else "changed",
            format_time(one["uploaded_at"]),
            printable_text(one["path"]).append(
                f"/ ({format_count(one['files'], 'file')})" if one["is_folder"] else ""
            ),
        )
        for one in reply["uploads"]
    ]
    since = format_time(reply["since"])
    if rows:
        yield Text(f"\nUploaded since {since}:")
        yield from aligned_lines(("WILL BE", "CHANGE", "TIME", "PATH"), rows)
        if any(one["is_deleted"] for one in reply["uploads"]):
            yield Text("Deleted uploads can be read in the trash or history, unless denied.")
    else:
        yield Text(f"\nNothing that they could read was uploaded since {since}.")
    if reply["more"]:
        yield Text(f"and {reply['more']:,} more. The timeline of each folder lists all changes.")
    yield Text("")
    if denied:
        yield Text(f"To be denied: {join_printable(denied)}")
    yield Text(
        "A computer may still be uploading. To deny a path, also one that is not uploaded yet, "
        "answer no and add --deny PATH."
    )
