"""Runs sync cycles between a repository and a fake peer."""

from random import Random

from aeorsync.core.paths import parse
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.pull.cycle import CycleReport, PeerContext, run_cycle
from aeorsync.node.storage.changes.operations import FileState, delete, put_file
from aeorsync.node.storage.repository import Repository
from tests.support.cluster.peer import ADDRESS, FakePeer
from tests.support.timing.loops import run


def context(target: Repository, peer: FakePeer, **link: object) -> PeerContext:
    """Return the context for a cycle between ``target`` and ``peer``."""
    record = PeerConnectionRecord(id=1, address=ADDRESS, node_id=peer.node_id, **link)  # type: ignore[arg-type]
    database = peer.repository.database_id
    return PeerContext(target, peer.remote(), record, target.head.node, database, 5)


def cycle(
    target: Repository, peer: FakePeer, ahead: str | None = None, **link: object
) -> CycleReport:
    """Run one cycle in which ``target`` pulls from ``peer``."""
    return run(run_cycle(context(target, peer, **link), ahead))


def put_large(repository: Repository, path: str, data: bytes) -> None:
    """Write a file of many chunks and wait until it is durable."""
    upload = repository.begin_upload()
    upload.feed(data)
    file = FileState(upload.finish(), "application/octet-stream")
    repository.commit(lambda draft: put_file(draft, parse(path), file)).result(timeout=30)


def remove(repository: Repository, path: str) -> None:
    """Delete a path and wait until that is durable."""
    repository.commit(lambda draft: delete(draft, parse(path))).result(timeout=30)


def random_bytes(size: int, seed: int = 1) -> bytes:
    """Return incompressible bytes."""
    return Random(seed).randbytes(size)
