"""``aeorsync purge``: removes a path for good, and tells which nodes have done so."""

import asyncio
import textwrap
from collections.abc import Iterable, Sequence
from typing import Annotated, Final

import typer
from rich.text import Text

from aeorsync.cli.commands import Caller, Commands
from aeorsync.cli.file_client import place
from aeorsync.cli.files.completing import complete_path
from aeorsync.cli.node_call import CommandError, Reply, ask, show
from aeorsync.cli.output.confirm import YesOption, confirm
from aeorsync.cli.output.text import console, count, joined, listed, say, when
from aeorsync.config.settings import Exit, Target
from aeorsync.runtime.redact import printable

EPILOG: Final = """\
Examples:

aeorsync purge /notes/passwords.txt

aeorsync purge --status
"""
_PURGES: Final = "/system/purges"
_LONG_S: Final = 3600.0
"""How long it may take to look through all snapshots, and to write the deletions."""
_PATIENCE: Final = 60
"""How often to look whether the nodes that can be reached are done."""
_LOOK_S: Final = 1.0
_SHOWN: Final = 5
_WIDTH: Final = 80
_STAYS: Final = (
    "Exports, backups, and copies under other names or on other computers stay."
    " If a password leaked, change it first."
)

commands = Commands()


@commands.command("purge", epilog=EPILOG)
def purge(
    path: Annotated[
        str | None,
        typer.Argument(metavar="[PATH]", help="A file or folder.", autocompletion=complete_path),
    ] = None,
    *,
    status: Annotated[
        bool, typer.Option("--status", help="Only tell which nodes have not done it yet.")
    ] = False,
    yes: YesOption = False,
    caller: Caller,
) -> None:
    """Remove a file or folder with its past for good, on all nodes and from all snapshots.

    Only root may do it, and nobody can bring it back. What is left is the name of the path.
    """
    if status:
        where = None if path is None else place(path, caller)
        reply = ask(caller.node if where is None else where.node, "GET", _PURGES)
        if where is not None:
            reply["items"] = [one for one in reply["items"] if one["path"] == where.path]
        caller.show(reply, _draw_all)
        return
    if path is None:
        raise CommandError("say what to purge, or --status", Exit.USAGE)
    where = place(path, caller)
    request = {"path": where.path}
    found = ask(where.node, "POST", _PURGES, {**request, "dry_run": True}, deadline_s=_LONG_S)
    if not caller.as_json:
        say(*_drawn(found), err=True)
    question = f"Remove {printable(where.path)} for good from all nodes of {where.node.url}?"
    confirm(question, is_agreed=yes)
    # Who was asked has agreed to what was there then, and to nothing else.
    seen = {} if yes else {"seen": found["seen"]}
    done = ask(where.node, "POST", _PURGES, {**request, **seen}, deadline_s=_LONG_S)
    state = _follow(where.node, str(done["id"]))
    show({**done, "nodes": state["nodes"]}, _draw_done, as_json=caller.as_json)


def _drawn(found: Reply) -> Iterable[Text]:
    """Tell what a purge concerns, and what it leaves."""
    what = f"{count(found['files'], 'file')} with {count(found['contents'], 'content')}"
    names = found["snapshots"]
    also = f", also in {count(len(names), 'snapshot')}: {_some(names)}" if names else ""
    yield Text(f"{printable(str(found['path']))}: {what}{also}")
    if found["copies"]:
        yield Text(f"The same content is also here, and stays: {_some(found['copies'])}", "yellow")
    yield Text(_STAYS)


def _some(names: Sequence[str]) -> str:
    more = len(names) - _SHOWN
    return joined(names[:_SHOWN]) + (f" and {more} more" if more > 0 else "")


def _follow(node: Target, name: str) -> Reply:
    """Wait for the nodes that can be reached, and return how far all are."""
    with console(err=True).status("the nodes are removing it") as shown:
        for _ in range(_PATIENCE):
            asyncio.run(asyncio.sleep(_LOOK_S))
            state = _state(node, name)
            busy = [one for one in state["nodes"] if one["is_linked"] and not one["done"]]
            if not busy:
                break
            shown.update(_words(busy[0]))
    return _state(node, name)


def _state(node: Target, name: str) -> Reply:
    return next(one for one in ask(node, "GET", _PURGES)["items"] if one["id"] == name)


def _words(one: Reply) -> str:
    """Return why a node has not removed everything yet."""
    name = printable(str(one["name"] or one["node_id"]))
    if one["is_older"]:
        return f"{name} cannot do it, as its version is older: upgrade it"
    left = printable(str(one["left"] or "it has not begun"))
    return (
        f"{name}: {left}" if one["is_linked"] else f"{name} is away, and does it when it is back"
    )


def _draw_done(reply: Reply) -> Iterable[Text]:
    path = printable(str(reply["path"]))
    waiting = _waiting(reply)
    if not waiting:
        return [Text(f"{path} is gone from all nodes")]
    return [
        Text(f"{path} is gone, but not all of it from these nodes:"),
        *waiting,
        Text("To see how far they are:", "dim"),
        Text("  aeorsync purge --status", "cyan"),
    ]


def _draw_all(reply: Reply) -> Iterable[Text]:
    if not reply["items"]:
        return [Text("nothing was purged")]
    rows = [(when(int(one["purged_at"])), printable(str(one["path"]))) for one in reply["items"]]
    head, *lines = listed(("PURGED", "PATH"), rows)
    drawn = [head]
    for one, line in zip(reply["items"], lines, strict=True):
        drawn.append(line)
        if one["entries"]:
            drawn += _below(f"{count(one['entries'], 'entry', 'entries')} there now", "dim")
        drawn += _waiting(one) or _below("gone from all nodes", "green")
    return drawn


def _waiting(one: Reply) -> list[Text]:
    """Return the lines about the nodes that have not done a purge yet."""
    left = (_words(node) for node in one["nodes"] if not node["done"])
    return [line for words in left for line in _below(words, "yellow")]


def _below(words: str, style: str) -> list[Text]:
    lines = textwrap.wrap(words, _WIDTH, initial_indent="  ", subsequent_indent="    ")
    return [Text(line, style) for line in lines]
