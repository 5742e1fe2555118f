"""The promises of a synced folder on Windows, beside a Linux client of the same node.

Starting a Windows program is slow, so each test checks several related promises in few runs.
"""

import json
import os
from pathlib import Path
from random import Random

import pytest

from aeorsync import Client
from tests.folder.scenarios import NO_DELETE_LIMIT, Person
from tests.support.nodes.processes import NodeProcess
from tests.support.windows.wine import WindowsUser

PRINT_SHORT_NAME = """
    import ctypes, sys

    short = ctypes.create_unicode_buffer(1000)
    assert ctypes.windll.kernel32.GetShortPathNameW(sys.argv[1], short, len(short))
    print(short.value.rpartition("\\\\")[2])
"""
SAVE_LIKE_WORD_DURING_A_READ = """
    import sys
    from pathlib import Path

    from aeorsync.device.folder.disk.root import SafeRoot
    from aeorsync.system import files

    path = Path(sys.argv[1])
    with (
        SafeRoot(path.parent, "0123abcd") as root,
        root.open_directory() as folder,
        folder.open_for_hashing(path.name) as reading,
    ):
        path.open("r+b").close()
        path.with_name("~WRD0000.tmp").write_text("saved")
        backup = path.rename(path.with_name("~WRL0001.tmp"))
        path.with_name("~WRD0000.tmp").rename(path)
        backup.unlink()
        print(files.read_at(reading, 100, 0).decode())
"""


class Laptop:
    """A Windows folder that syncs with the same server path as a Linux folder."""

    def __init__(self, windows: WindowsUser, linux: Person) -> None:
        windows.use_node(linux.node)
        self.windows = windows
        self.path = windows.home / "outer/inner/Synced"
        self.path.mkdir(parents=True)
        self.url = linux.node.url + linux.remote

    def sync(self, *more: str) -> dict[str, str]:
        """Sync once, and return the reason of each problem by path."""
        options = "--json", "--max-delete", "100%", *more
        done = self.windows.run("sync", self.path, self.url, *options, code=None)
        self.events = [json.loads(line) for line in done.stdout.splitlines()]
        outcomes = [one["outcome"] for one in self.events if one["event"] == "pass-ended"]
        assert outcomes, done.output
        return {one["path"]: one["why"] for one in outcomes[-1]["problems"]}

    @property
    def texts(self) -> dict[str, str]:
        """The content of each of the user's files, by path."""
        found = (one for one in self.path.rglob("*") if not one.name.startswith(".aeorsync-tmp-"))
        return {str(one.relative_to(self.path)): one.read_text() for one in found if one.is_file()}


@pytest.fixture
def linux(node: NodeProcess, tmp_path: Path) -> Person:
    return Person(tmp_path / "linux", node, f"/{tmp_path.name}", NO_DELETE_LIMIT)


@pytest.fixture
def laptop(windows: WindowsUser, linux: Person) -> Laptop:
    return Laptop(windows, linux)


def test_impossible_names_stay_on_the_server_and_never_reach_outside_the_folder(
    linux: Person, laptop: Laptop
) -> None:
    impossible = ["..\\..\\x", "C:\\x", "a:b", "NUL", "con.txt", "dot.", "space ", "d/what?"]
    long_path = "/".join(["long" * 20] * 4)
    linux.create_files(*impossible, "a", "d/fine", long_path, "Q1: plan/deep/file")
    linux.write("Q1: plan/.aeorsyncignore", "*.log\n")
    (linux.path / "link").symlink_to("a")
    linux.sync()
    problems = dict.fromkeys([*impossible, "Q1: plan"], "name") | {"link": "disk"}

    assert laptop.sync() == problems
    assert laptop.texts == {name: name for name in ("a", "d/fine", long_path)}
    assert [one.name for one in laptop.path.parent.parent.iterdir()] == ["inner"]
    assert [one.name for one in laptop.path.parent.iterdir()] == ["Synced"]

    (laptop.path / "d/fine").unlink()
    (laptop.path / "d").rmdir()
    (laptop.path / "local.").write_text("made through WSL")
    assert laptop.sync() == problems | {"local.": "name"}
    before = set(linux.names)
    linux.sync()
    assert set(linux.names) == before - {"d/fine"}


def test_case_twins_and_short_aliases_replace_nothing_and_case_renames_arrive(
    linux: Person, laptop: Laptop
) -> None:
    linux.create_files("README", "docs/deep/a.txt", "gone/deep/b.txt", "plan.txt", "edited.txt")
    linux.write(".aeorsyncignore", "Only on the laptop/\n")
    linux.sync()
    (laptop.path / "Only on the laptop").mkdir()
    (laptop.path / "Only on the laptop/hook").write_text("mine")
    assert laptop.sync() == {}
    short = laptop.windows.run_python(PRINT_SHORT_NAME, laptop.path / "Only on the laptop")
    alias = short.stdout.strip()
    assert "~" in alias

    linux.create_files("readme", f"{alias}/hook", f"{alias}/new", f"{alias}/.aeorsyncignore")
    linux.move("docs", "Docs")
    linux.move("plan.txt", "Plan.txt")
    linux.move("edited.txt", "EDITED.txt")
    linux.write("EDITED.txt", "new text")
    linux.delete("gone")
    linux.sync()

    assert laptop.sync() == {"readme": "clash", alias: "clash"}
    assert laptop.texts == {
        ".aeorsyncignore": "Only on the laptop/\n",
        "Only on the laptop/hook": "mine",
        "README": "README",
        "Docs/deep/a.txt": "docs/deep/a.txt",
        "Plan.txt": "plan.txt",
        "EDITED.txt": "new text",
    }
    assert not (laptop.path / "gone").exists()
    assert linux.sync().changes == 0


def test_edits_and_renames_keep_the_servers_modes_and_system_entries_stay_local(
    linux: Person, laptop: Laptop
) -> None:
    modes = {"run.sh": 0o755, "secret": 0o600, "old.sh": 0o755, "old secret": 0o600}
    linux.create_files(*modes)
    for name, mode in modes.items():
        (linux.path / name).chmod(mode)
    film = Random(1).randbytes(3_000_000)
    linux.write("films/large", film)
    linux.sync()
    assert laptop.sync() == {}
    assert (laptop.path / "films/large").read_bytes() == film

    for name in ("run.sh", "secret", "setup.exe", "desktop.ini", "~WRL0001.tmp"):
        (laptop.path / name).write_text("written on Windows")
    for name in ("$RECYCLE.BIN", "System Volume Information"):
        (laptop.path / name).mkdir()
        (laptop.path / name / "file").write_text("of Windows")
    (laptop.path / "old.sh").rename(laptop.path / "new.sh")
    (laptop.path / "old secret").rename(laptop.path / "new secret")
    (laptop.path / "films/second").write_bytes(film[::-1])
    assert laptop.sync() == {}
    assert "downloaded" not in {one["event"] for one in laptop.events}

    other = Person(linux.path.parent / "other", linux.node, linux.remote, NO_DELETE_LIMIT)
    other.sync()
    assert (other.path / "films/second").read_bytes() == film[::-1]
    assert {one.name: one.stat().st_mode & 0o777 for one in other.path.iterdir()} == {
        **dict.fromkeys(("run.sh", "new.sh", "films"), 0o755),
        **dict.fromkeys(("secret", "new secret"), 0o600),
        "setup.exe": 0o644,
    }


def test_a_file_in_use_is_reported_as_changing_and_is_not_replaced_or_deleted(
    linux: Person, laptop: Laptop
) -> None:
    linux.create_files("report.docx", "mail.pst", "other")
    linux.sync()
    laptop.sync()
    linux.write("report.docx", "theirs")
    linux.write("other", "theirs")
    linux.sync()
    os.utime(laptop.path / "mail.pst")  # the next scan has to read it

    with (
        laptop.windows.hold_open(laptop.path / "report.docx"),
        laptop.windows.hold_open(laptop.path / "mail.pst", share=""),
    ):
        assert laptop.sync() == {"report.docx": "changing", "mail.pst": "changing"}
    assert laptop.texts == {
        "report.docx": "report.docx",
        "mail.pst": "mail.pst",
        "other": "theirs",
    }
    assert linux.sync().changes == 0


def test_word_can_save_a_file_while_the_client_reads_it(laptop: Laptop) -> None:
    (laptop.path / "report.docx").write_text("old")
    done = laptop.windows.run_python(SAVE_LIKE_WORD_DURING_A_READ, laptop.path / "report.docx")
    assert (done.stdout.strip(), laptop.texts) == ("old", {"report.docx": "saved"})


def test_a_private_folder_reports_impossible_names_and_twins_and_keeps_them(
    linux: Person, laptop: Laptop
) -> None:
    passphrase = laptop.windows.environment["AEORSYNC_PASSPHRASE"] = "a long test passphrase"
    (laptop.path / "README").write_text("mine")
    assert laptop.sync("--private") == {}
    problems = {"..\\..\\x": "name", "a:b": "name", "NUL": "name", "readme": "clash"}
    with Client(linux.node.url, linux.node.key) as client:
        private = client.private(linux.remote, passphrase=passphrase)
        for name in problems:
            private.put(f"{linux.remote}/{name}", b"theirs")
        assert laptop.sync() == problems
        assert {private.read(f"{linux.remote}/{name}") for name in problems} == {b"theirs"}
    assert laptop.texts == {"README": "mine"}
    assert not list(laptop.windows.home.rglob("x"))
