"""What the chunk checks of a limited key cost."""

import asyncio
import time
from pathlib import Path

import pytest

from aeorsync.node.api.state import chunk_access
from aeorsync.node.storage.chunk_access import UPLOADED
from tests.api.blob_calls import check, commit_files, file_entry, upload
from tests.support.api.nodes import NodeClient, run_node_with_client


@pytest.mark.parametrize(("flags", "records"), [("crudl---", 1), ("c-------", 2)])
def test_only_uploads_that_no_readable_file_holds_stay_recorded(
    loop: asyncio.Runner, tmp_path: Path, flags: str, records: int
) -> None:
    chunks = [b"%04d" % number * 300 for number in range(1200)]
    with run_node_with_client(loop, tmp_path) as call:
        token = call.here.key(("/open/**", flags))
        upload(call, *chunks[:600], token=token)
        upload(call, *chunks[600:], token=token)
        commit_files(call, file_entry("/open/a", *chunks[:-1]), token=token)
    with run_node_with_client(loop, tmp_path) as call:
        assert len(UPLOADED.all(call.repository)) == records
        assert check(call, *chunks, token=token)[1] == []


def test_a_refusal_has_a_minimum_duration(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chunk_access, "_SEARCH_S", 0.03)
    token = call.here.key(("/open/**", "crudl---"))
    began = time.monotonic()
    assert check(call, b"unknown", token=token)[0] == []
    assert time.monotonic() - began > 0.2
