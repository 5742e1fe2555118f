"""The file commands and the library on Windows, against a Linux node."""

import json
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync import Client
from tests.support.nodes.processes import NodeProcess
from tests.support.windows.wine import AEORSYNC, WindowsUser, windows_path

BINARY = b"line\r\nline\n\x1a\0\xff"
LARGE = bytes(8 * 1024 * 1024 + 1)
"""Too large for a batch, so it is downloaded separately."""
IMPOSSIBLE_NAMES = (r"..\..\escaped", r"C:\escaped", "kept.txt:stream", "NUL", "con.txt", "dot.")


@pytest.fixture
def client(node: NodeProcess, windows: WindowsUser) -> Iterator[Client]:
    windows.use_node(node)
    with Client(node.url, node.key) as connected:
        yield connected


def contents(folder: Path) -> dict[str, bytes]:
    found = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in found}


def problem_paths(output: str) -> set[str]:
    return {problem["path"] for problem in json.loads(output)["problems"]}


def test_login_reads_a_utf_16_key_and_stores_it_sealed_in_local_app_data(
    node: NodeProcess, windows: WindowsUser
) -> None:
    windows.run("login", node.url, stdin=f"{node.key}\r\n".encode("utf-16"))
    stored = (windows.local_app_data / "aeorsync/profiles.json").read_text()
    assert node.key not in stored
    assert '"key": "dpapi:' in stored

    (windows.home / "my notes").mkdir()
    (windows.home / "my notes/日本.txt").write_bytes(BINARY)
    script = '\ufeffput "my notes\\日本.txt" /login/  # a comment\r\nls /login\r\n'
    assert windows.run("shell", stdin=script.encode()).stdout == "日本.txt\n"


def test_pipes_carry_bytes_unchanged(client: Client, windows: WindowsUser) -> None:
    windows.run("put", "-", "/pipe/data", stdin=BINARY)
    assert client.read("/pipe/data") == BINARY
    assert windows.run("cat", "/pipe/data").stdout_bytes == BINARY


def test_ctrl_c_interrupts_an_upload_from_an_idle_pipe(
    client: Client, windows: WindowsUser
) -> None:
    put = windows.start("put", "-", "/idle")
    put.process.stdin.write(bytes(1 << 20))  # more than a pipe holds, so the upload has begun
    put.process.stdin.flush()
    assert put.ctrl_c() == 130
    assert not client.exists("/idle")


def test_a_closed_pipe_is_not_an_error_and_nul_is_not_a_terminal(
    client: Client, windows: WindowsUser
) -> None:
    client.put("/closed/large", LARGE)
    source = """
        import subprocess, sys
        from subprocess import DEVNULL, PIPE
        cat = subprocess.Popen([sys.argv[1], "cat", "/closed/large"], stdout=PIPE, stderr=PIPE)
        cat.stdout.read(1)
        cat.stdout.close()
        assert (errors := cat.stderr.read()) == b"", errors
        subprocess.run([sys.argv[1], "purge", "/closed/large"], stdin=DEVNULL)
    """
    assert "no terminal" in windows.run_python(source, AEORSYNC).stderr


def test_wildcards_expand_only_in_local_arguments(client: Client, windows: WindowsUser) -> None:
    for name in ("a[1].txt", "b.txt", "c.exe"):
        (windows.home / name).write_bytes(b"new")
    windows.run("put", r"~\*.txt", "%USERPROFILE%*")
    assert [one.name for one in client.list("/%USERPROFILE%*")] == ["a[1].txt", "b.txt"]


def test_a_path_with_a_drive_is_never_sent_as_a_server_path(
    client: Client, windows: WindowsUser
) -> None:
    (windows.home / "a.txt").write_bytes(b"new")
    refused = windows.run("put", "a.txt", r"C:\docs", code=2)
    assert r"C:\docs is not in a folder that this machine syncs" in refused.stderr
    assert not client.exists(r"/C:\docs")


def test_put_and_get_keep_long_paths_dates_and_the_executable_bit_of_the_server(
    client: Client, windows: WindowsUser
) -> None:
    deep = "/".join(["d" * 100] * 3) + "/Zoë.txt"
    wanted = {deep: BINARY, "script": b"new", "setup.exe": b"MZ"}
    for name, content in wanted.items():
        (windows.home / "up" / name).parent.mkdir(parents=True, exist_ok=True)
        (windows.home / "up" / name).write_bytes(content)
    os.utime(windows.home / "up/script", (-86400, -86400))
    client.put("/a:b/script", b"old", executable=True)

    windows.run("put", "up", "/a:b")
    assert client.stat("/a:b/script").executable
    assert not client.stat("/a:b/setup.exe").executable
    script = "put up\\script /a:b/\nls -l /a:b\nget /a:b -o down\n"
    assert "1969-12-3" in windows.run("shell", stdin=script.encode()).stdout
    assert client.stat("/a:b/script").executable
    assert contents(windows.home / "down") == wanted


def test_get_reports_impossible_names_and_fetches_the_rest(
    client: Client, windows: WindowsUser
) -> None:
    hostile = [f"/hostile/{name}" for name in IMPOSSIBLE_NAMES]
    for path in (*hostile, r"/hostile/..\up/inner"):
        client.put(path, b"hostile")
    client.put("/hostile/kept.txt", b"kept")
    client.link("/hostile/link", "kept.txt")
    top = windows.home / "top"

    folder = windows.run("get", "/hostile", "-o", top / "a/b", "--json", "--force", code=1)
    assert problem_paths(folder.stdout) >= {*hostile, r"/hostile/..\up", "/hostile/link"}
    named = [*hostile, r"/hostile/..\up", "/hostile/kept.txt"]
    files = windows.run("get", *named, "-o", top / "a/c", "--json", "--force", code=1)
    assert problem_paths(files.stdout) == set(named[:-1])
    assert contents(top) == {"a/b/kept.txt": b"kept", "a/c/kept.txt": b"kept"}


def test_get_with_force_overwrites_no_case_twin(client: Client, windows: WindowsUser) -> None:
    remote = {"README": b"1", "readme": b"2", "Docs/a": b"3", "docs/large": LARGE, "mine": LARGE}
    for name, content in remote.items():
        client.put(f"/twins/{name}", content)
    target = windows.home / "target"
    target.mkdir()
    (target / "MINE").write_bytes(b"mine")

    done = windows.run("get", "/twins", "-o", target, "--json", "--force", code=1)
    assert problem_paths(done.stdout) >= {"/twins/readme", "/twins/docs", "/twins/mine"}
    assert contents(target) == {"README": b"1", "Docs/a": b"3", "MINE": b"mine"}

    other = windows.home / "other"
    done = windows.run(
        "get", "/twins/README", "/twins/readme", "-o", other, "--json", "-f", code=1
    )
    [fetched] = (path.rpartition("/")[2] for path in done.json()["files"])
    assert contents(other) == {fetched: remote[fetched]}


def test_the_library_refuses_names_that_leave_the_target_or_open_another_file(
    client: Client, node: NodeProcess, windows: WindowsUser
) -> None:
    for name in (*IMPOSSIBLE_NAMES, "readme", "fine"):
        client.put(f"/library/{name}", b"remote")
    client.put("/library/README", b"mine")
    target = windows.home / "top/a/b"
    target.mkdir(parents=True)
    (target / "README").write_bytes(b"mine")
    source = """
        import asyncio, pathlib, sys
        from aeorsync import AsyncClient, Client
        from aeorsync.errors import ConflictError

        url, key, target = sys.argv[1:]
        with Client(url, key) as client:
            for entry in client.list("/library"):
                try:
                    client.get(entry.path, pathlib.Path(target, entry.name), overwrite=True)
                except (OSError, ConflictError):
                    continue
                print(entry.name)

        async def upload():
            async with AsyncClient(url, key) as client:
                await client.put("/library-upload", pathlib.Path(target, "README"))

        asyncio.run(upload())
    """
    fetched = windows.run_python(source, node.url, node.key, target).stdout.split()
    assert set(fetched) == {"README", "fine"}
    assert contents(windows.home / "top") == {"a/b/README": b"mine", "a/b/fine": b"remote"}
    assert client.read("/library-upload") == b"mine"


def test_private_decrypt_reports_impossible_names_and_twins(
    client: Client, windows: WindowsUser
) -> None:
    client.make_private("/diary", passphrase="pässword 🙂")
    private = client.private("/diary", passphrase="pässword 🙂")
    for name in (*IMPOSSIBLE_NAMES, "A", "a", "B/x", "b/x"):
        private.put(f"/diary/{name}", b"secret")
    file = windows.home / "passphrase.txt"
    file.write_bytes("pässword 🙂\r\n".encode("utf-16"))
    windows.environment["AEORSYNC_PASSPHRASE_FILE"] = windows_path(file)
    script = "get /diary.private -o copy\nprivate decrypt copy -o ~\\top\\a\\b --json\n"

    done = windows.run("shell", stdin=script.encode(), code=1)
    assert len(problem_paths(done.stdout)) == len(IMPOSSIBLE_NAMES) + 2
    assert sorted(map(str.lower, contents(windows.home / "top"))) == ["a/b/a", "a/b/b/x"]
