"""Compares the paths in rules, policies and peer filters with what the node stores.

A protection for a mistyped path protects nothing, and nothing else would show that. The path may
also be created later, so this is a warning and not an error.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from aeorsync.cli.file_client import run_with_client
from aeorsync.cli.printing import print_escaped_warning, print_notice
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.equivalent_paths import to_nfc
from aeorsync.core.globs import literal_prefix
from aeorsync.core.paths import ROOT, TreePath, fold_case, join, parse, to_names
from aeorsync.core.private.layout import is_marker_type
from aeorsync.errors import BadRequestError, NotFoundError

if TYPE_CHECKING:
    from aeorsync.client.base import BaseClient


class _ClosestPath(NamedTuple):
    """The stored path that is closest to a path in a rule."""

    path: TreePath | None = None  # differs at most in letter case and Unicode form
    private_root: TreePath | None = None  # the private folder that contains the path in the rule


def warn_of_unmatched_globs(node: TargetNode, what: str, globs: Iterable[str]) -> None:
    """Warn of each glob whose fixed part does not exist; ``what`` is such as "the denial"."""
    for text in dict.fromkeys(filter(None, map(literal_prefix, globs))):
        # The change itself has succeeded, so a failed check must not fail the command.
        with suppress(CommandError, BadRequestError, NotFoundError):
            if problem := _describe_mismatch(node, parse(text)):
                print_escaped_warning(f"warning: {what} {problem}")


def warn_of_unmatched_denied_paths(node: TargetNode, paths: Iterable[str]) -> bool:
    """Warn of each path that neither exists nor is in the trash. Return whether there is one."""
    problems = list[str]()
    for path in map(parse, dict.fromkeys(paths)):
        try:
            if problem := _describe_mismatch(node, path, accepts_trash=True):
                problems.append(problem)
        except CommandError, BadRequestError, NotFoundError:
            problems.append(f"for {path} could not be checked.")
    for problem in problems:
        print_escaped_warning(f"warning: the denial {problem}")
    return bool(problems)


def advise_denying_folders(node: TargetNode, denied: Iterable[str]) -> None:
    """Say once that a denial protects a file less well than a folder, if it names a file."""
    for path in denied:
        with suppress(CommandError, BadRequestError, NotFoundError):
            if run_with_client(node, partial(_is_file, path=parse(path))):
                print_notice(
                    f"note: {path} is a file. A copy beside it, such as an editor's backup, may "
                    "be readable. It is safer to keep it in a folder of its own, and deny that."
                )
                return


async def _is_file(client: BaseClient, path: TreePath) -> bool:
    if (await _find_closest_path(client, path)).path != path:
        return False
    entry = await client.stat(path)
    return not (entry.is_folder or is_marker_type(entry.content_type))


def _describe_mismatch(
    node: TargetNode, path: TreePath, *, accepts_trash: bool = False
) -> str | None:
    found = run_with_client(node, lambda client: _find_closest_path(client, path))
    if found.private_root is not None:
        return (
            f"for {path} has no effect: names in the private folder {found.private_root} are"
            " encrypted. Use the path that aeorsync private path prints."
        )
    if (
        accepts_trash
        and found.path != path
        and run_with_client(node, partial(_is_in_trash, path=path))
    ):
        return None
    if found.path is None:
        return f"for {path} matches nothing: that path does not exist on the node now."
    if to_nfc(found.path) != to_nfc(path):
        return f"for {path} does not apply to {found.path}: letter case matters."
    return None


async def _is_in_trash(client: BaseClient, path: TreePath) -> bool:
    try:
        return bool(await client.trash(path, 1))
    except NotFoundError:
        return False


async def _find_closest_path(client: BaseClient, path: TreePath) -> _ClosestPath:
    """Look a path up name by name, so that no name inside a private folder is sent."""
    found, names = ROOT, to_names(path)
    for depth, name in enumerate(names, 1):
        try:
            entry = await client.stat(join(found, name))
        except NotFoundError:
            alike = [
                one async for one in client.list(found) if fold_case(one.name) == fold_case(name)
            ]
            if not alike:
                return _ClosestPath()
            entry = min(alike, key=lambda one: to_nfc(one.name) != to_nfc(name))
        found = TreePath(entry.path)
        if depth < len(names) and not entry.is_folder:
            return _ClosestPath(private_root=found if is_marker_type(entry.content_type) else None)
    return _ClosestPath(found)
