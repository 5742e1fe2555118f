"""An entry's mode is the one that the server reported, or None."""

from contextlib import closing
from pathlib import Path

import httpx

from aeorsync.client import Client
from tests.support.library.clients import write


def test_list_walk_query_and_watch_report_file_modes(
    client: Client, folder: str, tmp_path: Path
) -> None:
    for name, mode in {"plain": 0o644, "run": 0o755, "secret": 0o600, "tool": 0o700}.items():
        write(tmp_path / name, b"x").chmod(mode)
        client.put(f"{folder}/{name}", tmp_path / name)
    client.link(f"{folder}/zlink", "secret")
    modes = {f"{folder}/{name}": client.stat(f"{folder}/{name}").mode for name in ("plain", "run")}
    modes |= {f"{folder}/secret": "600", f"{folder}/tool": "700", f"{folder}/zlink": None}
    assert set(modes.values()) == {"644", "755", "600", "700", None}
    for told in (client.list(folder), client.walk(folder), client.query(folder)):
        assert {entry.path: entry.mode for entry in told} == modes
    with closing(client.watch(folder)) as changes:
        seen = {}
        for change in changes:
            if change.entry is None:
                break
            seen[change.entry.path] = change.entry.mode
    assert seen == modes


def test_events_include_file_modes(client: Client, folder: str, http: httpx.Client) -> None:
    http.put(f"/files{folder}/a", content=b"x", headers={"X-AeorSync-Mode": "640"})
    with closing(client.events(["entries_created"], folder, last=1)) as events:
        [entry] = next(events).payload["entries"]
    assert (entry["path"], entry["mode"]) == (f"{folder}/a", "640")
