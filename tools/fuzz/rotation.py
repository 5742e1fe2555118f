"""Fuzz targets for the open endpoint and the files of a rotation."""

import asyncio
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.cli.admin.replace_key import read_key_file
from aeorsync.core.auth.rotation import Notice, Rotation
from aeorsync.core.auth.tokens import SigningKey
from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.operations.key_file import KeyFile
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.rotation_files import CleanupResult, LastRotation, RotationFiles
from aeorsync.runtime.concurrency import threads
from tests.support.api.nodes import client_of, running
from tests.support.cluster.rotations import CLEANUP, NEW, NODE_KEYS, OLD, RECEIVER, known_nodes
from tests.support.storage.repositories import memory_repository
from tests.support.timing.crews import InlineCrew
from tools.crashes.stories import scratch
from tools.fuzz.parsers import Parser

# The encryption of a notice is random, so only a stored one lets a seed repeat its inputs. It is
# what `make_notice` returns for the keys in `tests.support.cluster.rotations`.
_PENDING_FILE: Final = Path(__file__).with_name("rotation.json").read_bytes()
_NOTICE: Final = msgspec.convert(
    msgspec.json.decode(_PENDING_FILE)["rotation"]["notice"], Notice, str_keys=True
)
_RESULT: Final = CleanupResult((), (), ("/work",), ("http://paused",))
_LAST_ROTATION: Final = LastRotation(OLD.fingerprint, CLEANUP, _RESULT)


def _as_request_body(data: bytes) -> bytes:
    """Wrap a notice in msgpack into a request. Its mutations alter boxes, not their base64."""
    try:
        notice = msgspec.msgpack.decode(data, type=Notice)
    except DECODE_ERRORS:
        return data
    return msgspec.json.encode({"notice": notice})


async def _post(folder: Path, body: bytes) -> int:
    repository = memory_repository(RECEIVER)
    follower = RotationFollower(DataFolder(folder), repository, OLD)
    async with (
        running(folder, repository=repository, signing_key=OLD, rotations=follower) as node,
        client_of(node.app) as stranger,
    ):
        headers = {"content-type": "application/json"}
        response = await stranger.post("/system/rotations", content=body, headers=headers)
    return response.status_code


def _post_to_kept_node(data: bytes) -> None:
    """Accept a request that begins a rotation. Only the unaltered notice may do that."""
    with scratch() as folder, threads.use_worker_pool(InlineCrew()):
        (folder / "node.key").write_bytes(NODE_KEYS[RECEIVER])
        (folder / "node-keys.json").write_bytes(msgspec.json.encode(known_nodes(RECEIVER)))
        status = asyncio.run(_post(folder, _as_request_body(data)))
        assert status < 500, f"the node responded with {status}"
        if not (folder / "rotation.json").exists():
            raise BadRequestError("no rotation has begun")
        assert RotationFiles(folder).read_pending() == Rotation(NEW.to_text(), CLEANUP, _NOTICE)


def _read_key_file(data: bytes) -> KeyFile:
    with scratch() as folder:
        (folder / "key").write_bytes(data)
        return read_key_file(str(folder / "key"))


def _start_with_known_nodes(data: bytes) -> list[str]:
    with scratch() as folder, threads.use_worker_pool(InlineCrew()):
        (folder / "node-keys.json").write_bytes(data)
        repository = memory_repository(RECEIVER)
        return RotationFollower(DataFolder(folder), repository, OLD).unconfirmed_names()


def _read_pending_key(data: bytes) -> SigningKey:
    with scratch() as folder:
        (folder / "rotation.json").write_bytes(data)
        rotation = RotationFiles(folder).read_pending()
    assert rotation is not None
    return SigningKey.from_text(rotation.signing_key)


ROTATION_PARSERS: Final = (
    Parser(
        "request to /system/rotations",
        _post_to_kept_node,
        [
            msgspec.json.encode({"cluster": NEW.fingerprint, "notice": _NOTICE}),
            msgspec.msgpack.encode(_NOTICE),
        ],
        ("core.auth.rotation:open_notice",),
    ),
    Parser(
        "key file of a rotation",
        _read_key_file,
        [NEW.to_file().encode(), KeyFile(NEW.to_text(), CLEANUP).to_text().encode()],
        ("operations.key_file:parse_key_file",),
        encode=lambda exported: exported.to_text().encode(),
    ),
    Parser(
        "node-keys.json of a rotation",
        _start_with_known_nodes,
        [msgspec.json.encode(replace(known_nodes(RECEIVER), last_rotation=_LAST_ROTATION))],
        ("storage.rotation_files:_read",),
    ),
    Parser("rotation.json", _read_pending_key, [_PENDING_FILE], ("storage.rotation_files:_read",)),
)
