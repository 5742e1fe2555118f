"""``aeorsync search``: finds files of a server by their names and contents."""

from typing import TYPE_CHECKING, Annotated, Final, Literal, cast

import typer
from rich.text import Text

from aeorsync.cli.commands import Commands, argument, flag, option
from aeorsync.cli.files.completion import complete_path
from aeorsync.cli.output.text import print_json, print_lines, styled_name
from aeorsync.cli.path_arguments import resolve_path
from aeorsync.cli.printing import print_remark, print_warning
from aeorsync.cli.private.opening import run_unless_private
from aeorsync.cli.server_options import RequestOptions
from aeorsync.runtime.redact import escape_unprintable

if TYPE_CHECKING:
    from aeorsync.client.model import Match, SearchResults, Snippet

EPILOG: Final = """\
Examples:

aeorsync search annual report

aeorsync search 'rep*' --in /docs --kind name

aeorsync search '"profit and loss" 2026' --json
"""

commands = Commands()


@commands.command("search", epilog=EPILOG)
def search(
    words: Annotated[
        list[str],
        argument(
            "WORDS", 'All words must match. Use rep* for a prefix and "a phrase" for a phrase.'
        ),
    ],
    *,
    folder: Annotated[
        str, option("--in FOLDER", "Search only this folder.", autocompletion=complete_path)
    ] = "/",
    kind: Annotated[
        str, option("--kind both|name|content", "Search file names, contents or both.")
    ] = "both",
    limit: Annotated[int, option("--limit N", "Maximum number of results.", min=1, max=100)] = 20,
    after: Annotated[
        str | None, option("--after NEXT", "Continue from this cursor, shown as next by --json.")
    ] = None,
    all_nodes: Annotated[
        bool, flag("--all-nodes", "Also search the other nodes of the cluster.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Search files by name and content."""
    where = resolve_path(folder, caller)
    found = run_unless_private(
        where,
        lambda client: client.search_texts(
            " ".join(words),
            where.path,
            kind=_validate_search_kind(kind),
            limit=limit,
            after=after,
            all_nodes=all_nodes,
        ),
        "nodes cannot search it",
    )
    if caller.as_json:
        from aeorsync.client.model import to_json  # noqa: PLC0415  # loaded by now

        print_json(to_json(found))
        return
    for match in found.items:
        print_lines(*_format_match(match))
    _warn_if_incomplete(found)


def _validate_search_kind(word: str) -> Literal["both", "name", "content"]:
    if word not in {"both", "name", "content"}:
        raise typer.BadParameter("one of both, name, content", param_hint="--kind")
    return cast("Literal['both', 'name', 'content']", word)


def _format_match(match: Match) -> list[Text]:
    path = styled_name(match.entry.path, match.entry.kind)
    if match.found_in == "name":
        return [path]
    return [path, Text("    ").append_text(_highlight_snippet(match.snippet))]


def _highlight_snippet(snippet: Snippet) -> Text:
    """Return a snippet with its matches in bold."""
    shown, at = Text(), 0
    for start, length in snippet.places:
        shown.append(escape_unprintable(snippet.text[at:start]), "dim")
        shown.append(escape_unprintable(snippet.text[start : start + length]), "bold")
        at = start + length
    return shown.append(escape_unprintable(snippet.text[at:]), "dim")


def _warn_if_incomplete(found: SearchResults) -> None:
    """Report on standard error why the results may be incomplete."""
    if not found.items:
        print_remark("nothing was found")
    if found.next is not None:
        print_remark("more results exist: raise --limit, or add a word to narrow the search")
    if found.indexed < 1:
        part = f"{found.indexed:.0%} of the files are indexed; indexing is in progress"
        print_warning(part)
    for node in found.unanswered:
        who = escape_unprintable(node.name or str(node.node_id))
        print_warning(f"{who} did not respond: {escape_unprintable(node.reason)}")
