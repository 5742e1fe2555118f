"""Runs the folder tests on the restricted systems too, as ``test_name[on-windows]``.

The modules in `MODULES` always run that way. ``TEST_RESTRICTED=all`` adds the other folder tests.
In a test with the users ``a`` and ``b``, one of the two stays unrestricted. A test that creates
its own folders opts in with ``usefixtures(FIXTURE)``.

A test that needs a missing capability is skipped. It says so with ``@needs(Capability.X)``, or
its user does something that the system cannot do, such as creating a symlink.
"""

import os
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.folders import synced_folders
from tests.support.plugins.prerequisites import DOES_NOT_APPLY
from tests.support.restricted import child
from tests.support.restricted.layer import restricting
from tests.support.restricted.systems import SYSTEMS, Capability, System, is_marker

FIXTURE: Final = "restricted_system"
MODULES: Final = frozenset(
    (
        "test_concurrent_versions",
        "test_conflicts",
        "test_directory",
        "test_empty_files",
        "test_engine",
        "test_scan",
    )
)
_SELF_RESTRICTING_MODULE: Final = "test_restricted_disks"
_FOLDER_FIXTURES: Final = frozenset(("person", "hosted", "root", "world"))


def needs(*capabilities: Capability) -> pytest.MarkDecorator:
    """Mark a test that makes no sense on a system without one of these capabilities."""
    return pytest.mark.needs(*capabilities)


def add_variants(metafunc: pytest.Metafunc) -> None:
    """Parametrize a selected test by system."""
    module = metafunc.definition.path.stem
    is_all = bool(os.environ.get("TEST_RESTRICTED"))
    is_selected = module in MODULES or (is_all and module != _SELF_RESTRICTING_MODULE)
    is_quick = metafunc.config.getoption("quick")
    has_folder = _FOLDER_FIXTURES.intersection(metafunc.fixturenames) or any(
        FIXTURE in mark.args for mark in metafunc.definition.iter_markers("usefixtures")
    )
    if is_selected and not is_quick and has_folder:
        marks = metafunc.definition.iter_markers("needs")
        needed = {capability for mark in marks for capability in mark.args}
        systems = [system for system in SYSTEMS.values() if not needed & system.lacks]
        ids = [f"on-{name}" for name in ("linux", *(system.name for system in systems))]
        metafunc.parametrize(FIXTURE, [None, *systems], ids=ids, indirect=True)


@contextmanager
def running_on(system: System, request: pytest.FixtureRequest) -> Iterator[None]:
    """Restrict the folders of a test."""
    base: Path = request.getfixturevalue("tmp_path")
    trees = [base / "folder", base / "*/folder"]
    if {"a", "b"} <= {*request.fixturenames}:
        restricted = "ab"[zlib.crc32(request.node.name.encode()) % 2]
        trees = [base / who / "folder" for who in (restricted, "c")]
    with restricting(system, *trees), pytest.MonkeyPatch.context() as patch:
        _skip_at_impossible_actions(system, base, patch)
        for name, value in child.environment_for(system, *trees).items():
            patch.setenv(name, value)
        patch.setattr(synced_folders, "normalize_tree", partial(_normalize_tree, system))
        if not system.has(Capability.ATTRIBUTES):
            _hide_markers_from_git(patch)
        if not system.has(Capability.MODES):
            patch.setattr(synced_folders.RandomEditModel, "chmod", lambda *_: None)
        yield


def _hide_markers_from_git(patch: pytest.MonkeyPatch) -> None:
    """Do what docs/reference/windows.md advises for a synced folder that is a git repository."""
    patch.setenv("GIT_CONFIG_COUNT", "1")
    patch.setenv("GIT_CONFIG_KEY_0", "core.excludesFile")
    patch.setenv("GIT_CONFIG_VALUE_0", str(Path(__file__).with_name("git_excludes")))


def _normalize_tree(system: System, tree: synced_folders.Tree) -> synced_folders.Tree:
    """Omit what the system lacks, and the hidden files that replace extended attributes."""
    normalized: synced_folders.Tree = {}
    for path, (kind, state) in tree.items():
        if isinstance(state, tuple):
            content, is_executable, mtime_ns = state
            is_executable &= system.has(Capability.MODES)
            normalized[path] = kind, (content, is_executable, system.round_time(mtime_ns))
        else:
            normalized[path] = kind, state
    is_hidden = not system.has(Capability.ATTRIBUTES)
    return {path: one for path, one in normalized.items() if not (is_hidden and is_marker(path))}


def _skip_at_impossible_actions(system: System, base: Path, patch: pytest.MonkeyPatch) -> None:
    def needed_by_name(path: Path) -> Iterator[Capability]:
        for one in (path, *path.parents)[: len(path.parts) - len(base.parts)]:
            if system.name_error(one.name):
                yield Capability.ANY_NAME
            if not os.path.lexists(one) and one.parent.is_dir():
                twin = system.look_up(one.name, [entry.name for entry in one.parent.iterdir()])
                if twin != one.name:
                    is_case = twin.casefold() == one.name.casefold()
                    yield Capability.DISTINCT_CASE if is_case else Capability.DISTINCT_FORMS

    def guard(method: str, needed: Callable[[Path], Iterator[Capability]]) -> None:
        real = getattr(Path, method)

        def guarded(path: Path, *arguments: Any, **options: Any) -> Any:
            if base in path.parents and (missing := system.lacks.intersection(needed(path))):
                pytest.skip(f"{DOES_NOT_APPLY}the simulated system has no {min(missing)}")
            return real(path, *arguments, **options)

        patch.setattr(Path, method, guarded)

    for method in ("write_text", "write_bytes", "touch", "mkdir"):
        guard(method, needed_by_name)
    guard("symlink_to", lambda _: iter([Capability.SYMLINKS]))
    guard("chmod", lambda _: iter([Capability.MODES]))
