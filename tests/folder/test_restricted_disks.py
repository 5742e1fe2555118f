"""Synced folders under the simulated restrictions of Windows and macOS, where Wine cannot help."""

import asyncio
import os
import unicodedata
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.client.calls.sync import SyncCalls
from aeorsync.device.folder.download import large_files
from aeorsync.device.folder.model.events import Outcome, ProblemReason
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.scan import ignore
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.runtime import clock
from aeorsync.system import files
from aeorsync.system.interface.files import FileInUseError
from tests.folder.scenarios import Person, paths_and_reasons, record_calls
from tests.support.folders.synced_folders import delete_ledger
from tests.support.restricted.layer import restricting
from tests.support.restricted.programs import (
    hold_open,
    is_placeholder,
    make_junction,
    make_placeholder,
    open_entries_below,
)
from tests.support.restricted.systems import MACOS, WINDOWS, System

on_both = pytest.mark.parametrize("system", [WINDOWS, MACOS], ids=["windows", "macos"])


def sync_on(system: System, who: Person, *scanned: str) -> Outcome:
    """Sync everything, or only some paths as a watching client does."""
    with restricting(system, who.path):
        return who.sync_scope(ScanScope("local", frozenset(scanned))) if scanned else who.sync()


def share(system: System, a: Person, b: Person, *paths: str) -> None:
    """Create files in the unrestricted folder ``a``, and sync them to ``b``."""
    a.create_files(*paths)
    a.sync()
    assert not sync_on(system, b).problems


def texts(who: Person) -> dict[str, str]:
    return {name: text for name, text in who.texts.items() if not name.startswith(".aeorsync-")}


@on_both
def test_a_local_case_only_rename_while_watching_leaves_one_name(
    a: Person, b: Person, system: System
) -> None:
    share(system, a, b, "plan.txt", "docs/a")
    b.move("plan.txt", "Plan.txt")
    b.move("docs", "Docs")
    assert not sync_on(system, b, "plan.txt", "docs/a").problems
    a.sync()
    assert a.names == ["Docs", "Docs/a", "Plan.txt"]


@on_both
def test_retrying_a_case_twin_does_not_upload_the_other_file_under_its_name(
    a: Person, b: Person, system: System
) -> None:
    share(system, a, b, "README")
    a.create_files("readme")
    a.sync()
    problems = sync_on(system, b, "readme").problems
    assert paths_and_reasons(problems) == [("readme", ProblemReason.CLASH)]
    assert a.sync().changes == 0


@on_both
@pytest.mark.parametrize("inside", ["", "/file"], ids=["file", "directory"])
@pytest.mark.parametrize("side", ["server", "local"])
async def test_a_case_twin_is_downloaded_as_soon_as_the_other_name_is_deleted(
    a: Person, b: Person, system: System, side: str, inside: str
) -> None:
    await asyncio.to_thread(share, system, a, b, f"sub/twin{inside}")
    a.create_files(f"sub/TWIN{inside}")
    await asyncio.to_thread(a.sync)
    with restricting(system, b.path):
        async with b.opened() as folder:
            assert {one.why for one in (await folder.run_once()).problems} == {ProblemReason.CLASH}
            (a if side == "server" else b).delete("sub/twin")
            await asyncio.to_thread(a.sync)
            scope = ScanScope("local", frozenset(["sub/twin"] if side == "local" else []))
            await folder._run_until_done(scope, b.events.append)
            assert not folder.status().problems
    await asyncio.to_thread(a.sync)
    assert texts(b) == texts(a)
    assert list(texts(b)) == [f"sub/TWIN{inside}"]


@pytest.mark.parametrize("path", ["docs/a", "docs"])
def test_a_crash_during_a_case_only_rename_loses_nothing(a: Person, b: Person, path: str) -> None:
    share(WINDOWS, a, b, path)
    if path != "docs":
        b.create_files("docs/~$ignored")
    before = texts(b)
    a.move("docs", "Docs")
    a.sync()
    with restricting(WINDOWS, b.path):
        rename = files.rename_no_replace

        def crash_at_the_second_rename(name: str, to: str, *folders: int) -> int:
            if to == "Docs":
                raise KeyboardInterrupt
            return rename(name, to, *folders)

        with (
            patch.object(files, "replace"),  # some disks ignore a rename that changes only case
            patch.object(files, "rename_no_replace", crash_at_the_second_rename),
            pytest.raises(KeyboardInterrupt),
        ):
            b.sync()
    assert not {"docs", "Docs"} & set(b.names)
    assert not sync_on(WINDOWS, b).problems
    assert texts(b) == {name.capitalize(): text for name, text in before.items()}
    assert a.sync().changes == 0


def test_a_case_only_rename_waits_while_a_file_in_the_directory_is_open(
    a: Person, b: Person
) -> None:
    share(WINDOWS, a, b, "docs/open", "docs/other")
    a.move("docs", "Docs")
    a.sync()
    with hold_open(b.path / "docs/open"):
        assert {one.why for one in sync_on(WINDOWS, b).problems} == {ProblemReason.CHANGING}
    assert list(texts(b)) == ["docs/open", "docs/other"]
    assert not sync_on(WINDOWS, b).problems
    assert texts(b) == texts(a)


def sync_while_editing(who: Person, edit: Callable[[], object]) -> Outcome:
    """Sync without detecting writers. Call ``edit`` in place of each wait for an ignore file."""
    system = replace(MACOS, volume=MACOS.volume._replace(detects_writers=False))
    with (
        restricting(system, who.path),
        patch.object(ignore, "QUIET_S", 3600.0),
        patch.object(clock, "sleep", lambda _: edit()),
    ):
        return who.sync()


@pytest.mark.parametrize("is_replaced", [False, True], ids=["in-place", "replaced"])
def test_a_half_written_ignore_file_leaks_nothing_where_writers_cannot_be_detected(
    a: Person, b: Person, *, is_replaced: bool
) -> None:
    b.create_files("secret.key", "public")
    rules = b.path / ignore.IGNORE_FILE_NAME
    rules.write_text("*.log\n")

    def finish() -> None:
        if rules.read_text() == "*.log\n":
            if is_replaced:
                rules.unlink()
            rules.write_text("*.log\n*.key\n")

    assert not sync_while_editing(b, finish).problems
    a.sync()
    assert a.names == [ignore.IGNORE_FILE_NAME, "public"]
    assert a.read(ignore.IGNORE_FILE_NAME) == "*.log\n*.key\n"


def test_nothing_is_uploaded_while_an_ignore_file_keeps_changing(a: Person, b: Person) -> None:
    b.create_files("secret.key")
    rules = b.path / ignore.IGNORE_FILE_NAME
    rules.touch()
    outcome = sync_while_editing(b, lambda: rules.write_text(rules.read_text() + "#\n"))
    assert paths_and_reasons(outcome.problems) == [("", ProblemReason.CHANGING)]
    assert a.sync().changes == 0


@pytest.mark.parametrize("mtime", [1_000_000_000, 4_000_000_000], ids=["past", "future"])
def test_an_ignore_file_that_did_not_just_change_is_read_at_once(b: Person, mtime: int) -> None:
    (b.path / ignore.IGNORE_FILE_NAME).write_text("*.log\n")
    os.utime(b.path / ignore.IGNORE_FILE_NAME, (mtime, mtime))
    assert sync_while_editing(b, lambda: pytest.fail("it waited")).uploaded == 1


def test_a_junction_in_place_of_a_directory_is_not_entered_and_deletes_nothing(
    a: Person, b: Person, tmp_path: Path
) -> None:
    share(WINDOWS, a, b, "photos/one", "photos/two")
    (b.path / "photos").rename(tmp_path / "elsewhere")
    make_junction(b.path / "photos", tmp_path / "elsewhere")
    a.create_files("photos/new")
    a.delete("photos/two")
    a.sync()
    assert ("photos", ProblemReason.SPECIAL) in paths_and_reasons(sync_on(WINDOWS, b).problems)
    assert sorted(one.name for one in (tmp_path / "elsewhere").iterdir()) == ["one", "two"]
    assert a.sync().changes == 0


@on_both
def test_a_cloud_placeholder_is_not_read_replaced_or_deleted(
    a: Person, b: Person, system: System
) -> None:
    share(system, a, b, "kept", "edited", "deleted")
    b.create_files("new")
    placeholders = [b.path / name for name in ("kept", "edited", "deleted", "new")]
    for path in placeholders:
        make_placeholder(path)
    a.write("edited", "theirs")
    a.delete("deleted")
    a.sync()
    assert paths_and_reasons(sync_on(system, b).problems) == [("new", ProblemReason.UNREADABLE)]
    assert all(is_placeholder(path.stat()) for path in placeholders)
    assert a.sync().changes == 0
    for path in placeholders:
        path.chmod(0o644)
    assert not sync_on(system, b).problems
    a.sync()
    assert texts(a) == texts(b) == {"kept": "kept", "edited": "theirs", "new": "new"}


def test_events_with_decomposed_names_are_synced_under_the_composed_names(
    a: Person, b: Person
) -> None:
    decomposed = unicodedata.normalize("NFD", "Büro/é.txt")
    b.write(decomposed, "from Finder")
    sync_on(MACOS, b)
    b.write(decomposed, "edited")
    sync_on(MACOS, b, decomposed)
    a.sync()
    assert texts(a) == {"Büro/é.txt": "edited"}
    b.delete(decomposed)
    sync_on(MACOS, b, decomposed)
    a.sync()
    assert a.names == ["Büro"]


def test_private_entries_get_an_access_list_also_after_a_chmod(a: Person, b: Person) -> None:
    a.create_files("secret", "vault/file", "later", "public")
    (a.path / "secret").chmod(0o600)
    (a.path / "vault").chmod(0o700)
    share(WINDOWS, a, b)
    (a.path / "later").chmod(0o600)
    share(WINDOWS, a, b)
    with restricting(WINDOWS, b.path):
        for name in ("secret", "vault", "later", "public"):
            descriptor = files.open_to_read(b.path / name)
            assert files.is_private(descriptor) == (name != "public"), name
            os.close(descriptor)


def test_deleting_an_executable_file_on_windows_is_not_undone_by_a_new_listing(
    a: Person, b: Person
) -> None:
    a.create_files("run.sh")
    (a.path / "run.sh").chmod(0o755)
    share(WINDOWS, a, b)
    b.delete("run.sh")
    b.write(".aeorsyncignore", "*.log\n")  # new rules make the server list everything again
    sync_on(WINDOWS, b)
    a.sync()
    assert a.names == [".aeorsyncignore"]


def test_a_running_program_is_replaced_and_its_old_file_is_deleted_later(
    a: Person, b: Person
) -> None:
    share(WINDOWS, a, b, "tool.exe")
    a.write("tool.exe", "new")
    a.sync()
    with restricting(WINDOWS, b.path), patch.object(files, "remove", side_effect=FileInUseError):
        assert not b.sync().problems
    assert not sync_on(WINDOWS, b).problems
    assert not list(b.path.glob(".aeorsync-tmp-*-[sd]-*"))
    assert texts(b) == {"tool.exe": "new"}


def test_nothing_in_a_subfolder_is_open_while_a_large_transfer_waits_for_the_server(
    a: Person, b: Person, big: bytes
) -> None:
    held: list[list[str]] = []

    def noting(call: Any) -> Any:
        async def note(*arguments: Any, **options: Any) -> Any:
            held.append(open_entries_below(b.path))
            return await call(*arguments, **options)

        return note

    a.write("films/down", big)
    a.sync()
    # With one piece at a time, no other piece is being read during a request.
    with (
        patch("aeorsync.device.folder.transfers.MAX_CONCURRENT_PIECES", 1),
        patch("aeorsync.device.folder.transfers.RequestSizer.max_upload_pieces", return_value=1),
    ):
        with patch.object(large_files, "fetch_chunks", noting(large_files.fetch_chunks)):
            sync_on(WINDOWS, b)
        downloads = len(held)
        b.write("films/up", big[::-1])
        with patch.object(SyncCalls, "send_chunks", noting(SyncCalls.send_chunks)):
            sync_on(WINDOWS, b)
    assert 1 < downloads < len(held)
    assert not any(held)
    assert (b.path / "films/down").read_bytes() == big


def test_the_folder_id_and_generation_files_are_hidden(a: Person, b: Person) -> None:
    a.create_files("file")
    a.sync()
    with restricting(WINDOWS, b.path), patch.object(files, "hide") as hide:
        b.sync()
    assert {call.args[0] for call in hide.call_args_list} == set(b.names) - {"file"} != set()


def test_system_folders_of_windows_are_synced_by_other_systems_and_never_deleted(
    a: Person, b: Person
) -> None:
    share(WINDOWS, a, b, "System Volume Information/file", "~draft.tmp", "file")
    assert not sync_on(WINDOWS, b).changes
    assert (list(texts(b)), a.sync().changes) == (["file"], 0)
    assert a.node.read(f"{a.remote}/System Volume Information/file") is not None


def test_the_hidden_marker_files_do_not_cause_a_second_scan(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    share(WINDOWS, a, b, "file")
    scans = record_calls(monkeypatch, Scan, "all_changes")
    sync_on(WINDOWS, b)
    assert len(scans) == 1


DECOMPOSED = unicodedata.normalize("NFD", "Büro")


def test_a_mac_without_records_recognizes_the_decomposed_names_of_the_server(
    a: Person, b: Person
) -> None:
    inner = unicodedata.normalize("NFD", "é.txt")
    share(MACOS, a, b, f"{DECOMPOSED}/{inner}", f"{DECOMPOSED}/ö.txt", "other")
    before = a.names
    delete_ledger(b)
    outcome = sync_on(MACOS, b)
    assert (outcome.uploaded, outcome.downloaded, list(outcome.problems)) == (0, 0, [])
    b.write(f"{DECOMPOSED}/{inner}", "edited")
    sync_on(MACOS, b)
    a.sync()
    assert a.names == b.names == before
    assert a.read(f"{DECOMPOSED}/{inner}") == "edited"


@pytest.mark.parametrize("deleted", [DECOMPOSED, f"{DECOMPOSED}/é.txt"], ids=["directory", "file"])
def test_a_mac_without_records_does_not_restore_deleted_files_with_decomposed_names(
    a: Person, b: Person, deleted: str
) -> None:
    share(MACOS, a, b, f"{DECOMPOSED}/é.txt", f"{DECOMPOSED}/plan.txt", "other")
    a.delete(deleted)
    a.sync()
    before = a.names
    delete_ledger(b)
    assert [one.why for one in sync_on(MACOS, b).problems] == [ProblemReason.WITHHELD]
    a.sync()
    assert a.names == before


@pytest.mark.parametrize("inside", ["", "/plan"], ids=["file", "directory"])
def test_a_mac_keeps_its_synced_name_when_the_server_gets_the_other_unicode_form(
    a: Person, b: Person, inside: str
) -> None:
    b.write(DECOMPOSED + inside, "from Finder")
    sync_on(MACOS, b)
    a.write(DECOMPOSED + inside, "from Linux")
    a.sync()
    b.create_files("größe")
    assert paths_and_reasons(sync_on(MACOS, b).problems) == [(DECOMPOSED, ProblemReason.CLASH)]
    a.sync()
    assert b.all_contents == ["from Finder", "größe"]
    assert (a.read(f"Büro{inside}"), a.read(DECOMPOSED + inside)) == ("from Finder", "from Linux")


def test_a_mac_follows_a_rename_into_the_other_unicode_form(a: Person, b: Person) -> None:
    share(MACOS, a, b, "Büro/plan", "other")
    a.move("Büro", DECOMPOSED)
    share(MACOS, a, b, f"{DECOMPOSED}/new")
    assert not sync_on(MACOS, b).changes
    assert a.sync().changes == 0
    assert a.all_contents == b.all_contents
