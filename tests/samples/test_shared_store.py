"""The current code opens a release's shared store, restored from a dump and its bucket."""

import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from tests.samples.opening import assert_same_answers, hash_of
from tests.support.nodes.processes import NodeProcess
from tests.support.storage.buckets import S3Server
from tests.support.storage.postgres import running_postgres
from tests.support.storage.samples import Sample, of_kind

pytestmark = of_kind("shared")

KEYS = {"AWS_ACCESS_KEY_ID": "sample", "AWS_SECRET_ACCESS_KEY": "sample"}


@pytest.fixture
def flags(sample: Sample, tmp_path: Path) -> Iterator[tuple[str, ...]]:
    """The flags that start a node on the restored database and bucket."""
    with running_postgres() as database, S3Server(tmp_path / "bucket") as bucket:
        with psycopg.connect(database.conninfo) as db:
            db.execute((sample.path / "database.sql").read_bytes())
        shutil.copytree(sample.path / "bucket", tmp_path / "bucket", dirs_exist_ok=True)
        store = ("--store", "shared", "--postgres", database.conninfo, "--s3", bucket.url)
        yield (*store, "--auth", f"file://{sample.path / 'identity'}", "--name", "shared")


def test_shared_store_returns_the_recorded_responses(
    sample: Sample, flags: tuple[str, ...]
) -> None:
    assert_same_answers(sample, *flags, **KEYS)


def test_a_shared_store_takes_writes_and_keeps_its_files_through_garbage_collection(
    sample: Sample, flags: tuple[str, ...]
) -> None:
    new = {"/small.txt": b"in the database", "/large.bin": random.Random(2).randbytes(2 << 20)}
    with NodeProcess(sample.node, *flags, **KEYS) as node:
        node.key = sample.facts["key"]
        for path, content in new.items():
            node.put(path, content)
        node.collect_garbage()
        node.restart()
        assert {path: node.read(path) for path in new} == new
        with node.client() as client:
            served = {path: hash_of(client, path) for path in sample.facts["contents"]}
        assert served == sample.facts["contents"]
