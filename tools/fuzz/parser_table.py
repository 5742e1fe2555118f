"""The table of parsers: see `tools.fuzz.parsers`."""

import contextlib
import tempfile
from base64 import b64encode
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from struct import error as StructError  # noqa: N812
from typing import Any, Final
from uuid import UUID
from xml.etree import ElementTree as ET

import jwt
import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from aeorsync.client.private import pieces, vault
from aeorsync.config import folders, profiles, values
from aeorsync.config import settings as config
from aeorsync.config.values import RawValue
from aeorsync.core import (
    durations,
    globs,
    hashing,
    json_documents,
    paths,
    policies,
    schedule,
    text_merge,
    text_origin,
    versions,
)
from aeorsync.core import etags as seals
from aeorsync.core import globs as filters
from aeorsync.core.addresses import expand_address, parse_added_address, parse_address
from aeorsync.core.auth import (
    access,
    api_keys,
    codes,
    delegation,
    fingerprints,
    people,
    refresh_tokens,
    serials,
    sso,
    tokens,
    users,
)
from aeorsync.core.chunks import manifest, signature
from aeorsync.core.encoders import to_base64url
from aeorsync.core.private import seals as private_seals
from aeorsync.core.private.keys import FolderKey
from aeorsync.core.private.slots import Kdf
from aeorsync.core.replication import cursors
from aeorsync.core.replication.consistency import parse_level
from aeorsync.core.text import decode_text
from aeorsync.core.tree import diff as tree_diff
from aeorsync.core.tree import nodes
from aeorsync.core.tree.check import TreePosition
from aeorsync.device.folder.disk import temp_names
from aeorsync.device.folder.guard.git_checkouts import parse_index
from aeorsync.device.folder.model import remote
from aeorsync.device.folder.scan import ignore, patterns
from aeorsync.device.service.overlaps import parse_sync_marker
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.node.adapters.aeordb import remote as remote_foreign
from aeorsync.node.adapters.aeordb import states
from aeorsync.node.adapters.aeordb.cycle import _parse_path as parse_foreign_path
from aeorsync.node.adapters.dnsplane import messages as dns_messages
from aeorsync.node.adapters.dnsplane import records as dns_records
from aeorsync.node.adapters.nextcloud.photos import parse_search
from aeorsync.node.api import events
from aeorsync.node.api.clones import _parse_pieces as parse_pieces
from aeorsync.node.api.cluster import peers
from aeorsync.node.api.commits import CommitChunks
from aeorsync.node.api.commits import _parse_header as parse_commit
from aeorsync.node.api.dav import preconditions, properties, proppatch, resources, xml_documents
from aeorsync.node.api.files import change_groups
from aeorsync.node.api.files.listing import parse_glob
from aeorsync.node.api.request import credentials, positions
from aeorsync.node.api.sync import diff
from aeorsync.node.api.web.query import Query
from aeorsync.node.cluster import push, push_receiver
from aeorsync.node.cluster.device_reports import parse_saved_reports
from aeorsync.node.cluster.peers import records as terms
from aeorsync.node.cluster.peers.records import parse_filters, parse_label
from aeorsync.node.cluster.pull import plan
from aeorsync.node.search import decoding, office
from aeorsync.node.search.words import parse_query
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.records import dav_reads, node_metadata, purges
from aeorsync.node.storage.records import policies as policy_records
from aeorsync.node.storage.records.added_addresses import parse_address_record
from aeorsync.node.storage.records.notifications import (
    parse_sealed_record,
    parse_sent_record,
    parse_target,
)
from aeorsync.node.storage.records.roles import parse_role
from aeorsync.node.storage.snapshots import snapshots as version_names
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import BorrowedPacks
from aeorsync.node.storage.transfer import archive, importing
from aeorsync.node.storage.tree import snapshot_records
from aeorsync.remote import messages as remote_asking
from aeorsync.remote import peer, sse
from aeorsync.remote.address_cache import parse_address_list, parse_cache_file
from aeorsync.remote.ca_succession import parse_successions
from aeorsync.remote.discovery import parse_answer
from aeorsync.remote.framed import error_from_frame
from aeorsync.remote.peer import (
    parse_exchange_reply,
    read_diff_page,
    read_tree_nodes,
    read_unchanged_reply,
)
from aeorsync.runtime import redact
from aeorsync.runtime.compression import apply_delta, compress, decompress, make_delta
from aeorsync.wire import (
    blobs,
    brief,
    compression,
    conflicts,
    dates,
    deltas,
    framing,
    headers,
    router_messages,
    sync,
)
from aeorsync.wire import clones as wire_clones
from aeorsync.wire import (
    deltas as recipes,
)
from aeorsync.wire import (
    peers as links,
)
from aeorsync.wire import peers as wire_terms
from aeorsync.wire import push as wire_offers
from aeorsync.wire import tree_nodes as wire_nodes
from aeorsync.wire.json_body import parse_body
from tests.search.samples import read_sample
from tests.support.api.apps import SEARCH_OF_PHOTOS
from tools.fuzz.parsers import Parser
from tools.fuzz.rotation import ROTATION_PARSERS

SECRET: Final = bytes(range(32))
KEY: Final = tokens.SigningKey(SECRET)
PRIVATE: Final = Ed25519PrivateKey.from_private_bytes(SECRET)
FOLDER_KEY: Final = FolderKey(SECRET)
NAME: Final = UUID(int=1 << 100)
HASH: Final = hashing.chunk_id(b"x")
HEX: Final = HASH.hex()
PACK: Final = msgspec.msgpack.encode
JSON: Final = msgspec.json.encode
DEVICE_REPORT: Final = {
    "report": {
        **dict.fromkeys(("client_id", "folder_id", "run_id"), HEX[:16]),
        **dict.fromkeys(("name", "system", "version"), "a"),
        "path": "/a/b",
        "state": "held",
        "cause": "problems",
        "sequence": 1,
    },
    **dict.fromkeys(("key_id", "user_id", "account_id"), NAME),
    "age_ms": 5,
}
TOMBSTONE: Final = PACK([[[2, True, [b"", 0], "", "", False, 0, 0, 1 << 16, 7, 1, 1]]])


def text(data: bytes) -> str:
    """Bytes as Python shows those of the command line and of the disk."""
    return data.decode("utf-8", "surrogateescape")


def raw(value: str) -> bytes:
    """The inverse of `text`."""
    return value.encode("utf-8", "surrogateescape")


def lines(*some: str) -> tuple[bytes, ...]:
    """Seeds that are text."""
    return tuple(raw(one) for one in some)


# Entries and what holds them


def version(**changed: object) -> versions.Version:
    """A sound version."""
    plain: dict[str, Any] = {
        "kind": 2,
        "deleted": False,
        "content": versions.Content(HASH, 1, 0, HASH + (1).to_bytes(8)),
        "target": "",
        "content_type": "text/plain",
        "executable": False,
        "mtime": 10**18,
        "created": 10**12,
        "stamp": 10**12 << 16,
        "node": 7,
        "incarnation": 7 << 32,
        "n": 1,
        "vector": ((3, 4), (5, 6)),
    }
    return versions.Version(**{**plain, **changed})


ENTRIES: Final = tuple(
    versions.encode_entry(versions.Entry(some))
    for some in (
        (version(),),
        (version(deleted=True, base=HASH),),
        (version(kind=3, content=versions.NO_CONTENT),),
        (version(kind=8, target="../a", content=versions.Content(HASH, 4)),),
        (version(n=1), version(n=2, vector=())),
        (version(content=versions.Content(HASH, 1 << 40, 2, HASH + (1 << 40).to_bytes(8))),),
    )
)
LEAF: Final = nodes.encode_node(nodes.Node(0, [b"a", b"b"], [ENTRIES[0], ENTRIES[1]]))
INNER: Final = nodes.encode_node(
    nodes.Node(1, [b"a", b"b"], [HASH + (2).to_bytes(8), SECRET + (3).to_bytes(8)])
)
ITEMS: Final = PACK([(b"a", ENTRIES[0]), (b"a\0b", ENTRIES[1])])


def check_node(data: bytes) -> nodes.Node:
    return tree_diff.check_node(data, TreePosition(hashing.node_id(data)))


def check_piece(data: bytes) -> bytes:
    size = sum(size for _, size in versions.references(data)) if len(data) % 40 == 0 else 1
    manifest.check_references(manifest.check_piece(data, size))
    return data


# Frames

HEADER: Final = framing.encode(framing.Kind.HEADER, PACK(sync.DiffHeader(7, 1, HEX)))
CHUNK: Final = framing.encode_chunk(HASH, framing.Codec.RAW, 1, b"x")
END: Final = framing.encode(
    framing.Kind.END, PACK(sync.DiffEnd("feed", more=False, root_hash=HEX))
)
DELTA: Final = deltas.encode_delta(
    deltas.Delta(HASH, 64, (SECRET,), make_delta(SECRET * 2, SECRET))
)
STREAM: Final = (
    HEADER
    + framing.encode(framing.Kind.ENTRIES, ITEMS)
    + CHUNK
    + framing.encode(framing.Kind.MISSING, HASH)
    + END
)


STEPS: Final = signature.encode_delta(SECRET, [signature.chunk_signature(SECRET)])


def made_of_delta(data: bytes) -> bytes:
    """What some bytes make, read as a delta of whatever size they state."""
    sizes = (332, 64, 0, 262_144)
    for size in sizes[:-1]:
        with contextlib.suppress(AeorError):
            return apply_delta(data, SECRET, size)
    return apply_delta(data, SECRET, sizes[-1])


def whole_or_cut(feed: Callable[[], Callable[[bytes], Iterable[Any]]], data: bytes) -> list[Any]:
    """What a decoder makes of a stream; the same, in whatever pieces it comes.

    The first byte of the input says how it is cut.
    """
    cut, stream = (data[0], data[1:]) if data else (0, b"")
    sizes = (len(stream) or 1, 1 + cut % 7, 1 + cut)
    found: list[tuple[list[Any], bool]] = []
    for size in sizes if len(stream) < 4096 else sizes[::2]:
        made: list[Any] = []
        take = feed()
        is_whole = True
        try:
            for at in range(0, len(stream), size):
                made += take(stream[at : at + size])
        except AeorError:
            is_whole = False
        found.append((made, is_whole))
    is_whole = found[0][1]
    longest = max((made for made, _ in found), key=len)
    for made, was_whole in found:
        # A refusal may come with frames before it, or without: but never with others.
        if was_whole != is_whole or (
            made != longest if is_whole else made != longest[: len(made)]
        ):
            raise AssertionError("the stream is read differently when it is cut differently")
    if not is_whole:
        raise BadRequestError("refused")
    return found[0][0]


def frames(data: bytes) -> list[framing.Frame]:
    return whole_or_cut(lambda: framing.Decoder(1 << 16).feed, data)


def uncut(stream: bytes) -> bytes:
    """A seed for `whole_or_cut`."""
    return b"\x02" + stream


def encode_frames(some: list[framing.Frame]) -> bytes:
    return b"\0" + b"".join(framing.encode(*frame) for frame in some)


def sse_events(data: bytes) -> list[sse.ServerEvent]:
    return whole_or_cut(lambda: sse.EventDecoder(1 << 12).feed, data)


def inflate(data: bytes, kind: type = compression.Decompressor) -> list[bytes]:
    made = kind()
    size = 0
    pieces: list[bytes] = []
    for piece in made.feed(data):
        size += len(piece)
        if size > 1 << 22:
            raise BadRequestError("enough")
        pieces.append(piece)
    made.finish()
    return pieces


def squeezed(plain: bytes) -> bytes:
    made = compression.Compressor()
    return made.feed(plain) + made.finish()


def expand(data: bytes) -> bytes:
    return decompress(data[2:], int.from_bytes(data[:2]))


def squeeze_seed(plain: bytes) -> bytes:
    return len(plain).to_bytes(2) + (compress(plain) or b"")


# Bodies

PEER_ADDRESS: Final = "http://peer"


def page(data: bytes) -> object:
    found = framing.Decoder(1 << 16)
    some = found.feed(data)
    found.finish()
    told_ = read_diff_page("http://peer", some)
    for part in told_.parts:
        for key, entry in plan._parse_items(part):
            paths.parse_key(key, allow_system=True)
            versions.parse_entry(entry)
    return told_


def node_answer(data: bytes) -> object:
    some = framing.Decoder(1 << 16).feed(data)
    return read_tree_nodes("http://peer", some, {HASH, hashing.node_id(LEAF)}, len(data))


NODES: Final = (
    framing.encode(framing.Kind.HEADER, PACK(wire_nodes.NodesHeader(7, 1, HEX, HEX, 3)))
    + framing.encode(framing.Kind.ENTRIES, PACK([LEAF]))
    + framing.encode(framing.Kind.MISSING, HASH)
    + framing.encode(framing.Kind.END, PACK(wire_nodes.NodesEnd()))
)
OFFER: Final = PACK(wire_offers.OfferHeader(node_id=7, database=1, knowledge=((1, 2), (3, 4))))
COMMIT: Final = blobs.CommitRequest(
    deletes=[blobs.CommitDelete(path="/a", base='"x"')],
    folders=[blobs.CommitFolder(path="/b", mtime_ns=-1)],
    files=[blobs.CommitFile(path="/c", chunks=[HEX], size=1, content_hash=HEX)],
    links=[blobs.CommitLink(path="/d", target="c")],
)
FILE: Final = sync.FileAdded(
    path="/d/f",
    hash=HEX,
    size=1,
    content_type=None,
    chunk_hashes=[HEX],
    content_hash=HEX,
    version="7-1",
    mtime_ns=-5,
    losers=[sync.Loser(version="8-1", etag='"x"', kind="symlink", target="x")],
)
DIFF: Final = sync.DiffReply(
    root_hash=HEX,
    changes=sync.Changes(
        files_added=[FILE],
        symlinks_added=[sync.LinkAdded(path="/d/l", hash=HEX, target="../x")],
        files_deleted=[sync.PathOnly("/d/g")],
        directories_added=[sync.FolderAdded("/d")],
    ),
    chunk_hashes_needed=[HEX],
)
BODIES: Final[tuple[msgspec.Struct, ...]] = (
    COMMIT,
    sync.DiffRequest(since_root_hash=HEX, paths=("/a/**",), node_id=3),
    links.JoinRequest("http://a", "b", 7),
    links.WakeRequest(7),
    links.ClockRequest(5),
    sync.ChunksRequest([HEX]),
    wire_nodes.NodesRequest(ids=[HEX]),
    wire_terms.PeerRequest(address="http://a", node_id=7, sync_paths=["/a/**"]),
    wire_terms.PeerPatch(label="x", bandwidth_limit=1),
    wire_terms.LeaveRequest(7),
    blobs.CheckRequest([HEX]),
    conflicts.PickRequest("winner"),
    conflicts.BulkResolveRequest(pick="winner", paths=["/a"]),
)


def bodies(data: bytes) -> object:
    """A body, as every shape that a request may have."""
    found: list[object] = []
    for shape in BODIES:
        try:
            found.append(parse_body(data, type(shape)))
        except AeorError:
            found.append(None)
    if not any(found):
        raise BadRequestError("none of them")
    return None


ANSWERS: Final[tuple[type, ...]] = (
    links.ClockReply,
    links.JoinReply,
    links.WakeReply,
    wire_offers.OfferReply,
    wire_offers.OfferedChunksReply,
    wire_terms.LeaveReply,
    *peer._EVENTS.values(),
)


def answers(data: bytes) -> object:
    """An answer of a peer, as every shape that it may have."""
    remote_asking._read_error_body(data)
    error_from_frame(PEER_ADDRESS, data)
    found = 0
    for shape in ANSWERS:
        try:
            peer.parse_response(PEER_ADDRESS, data, shape)
            found += 1
        except AeorError:
            pass
    if not found:
        raise BadRequestError("none of them")
    return None


def client_page(data: bytes) -> object:
    try:
        reply = msgspec.json.decode(data, type=sync.DiffReply)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise BadRequestError("no page") from error
    return {
        path: None if one is None else remote.decode(remote.encode(one))
        for path, one in remote.read_page(reply, remote.RemoteScope("/d")).items()
    }


def foreign_answers(data: bytes) -> object:
    found = 0
    for shape in (
        remote_foreign.AeordbDiff,
        remote_foreign.AeordbHealth,
        remote_foreign._ChunksReply,
    ):
        try:
            value = peer.parse_response(PEER_ADDRESS, data, shape)
        except AeorError:
            continue
        found += 1
        if isinstance(value, remote_foreign.AeordbDiff):
            for link in value.changes.symlinks_added:
                try:
                    path = parse_foreign_path(link.path)
                except AeorError:
                    continue
                states.absolute_target(path, link.target)
                states.is_aeordb_internal(path)
    if not found:
        raise BadRequestError("none of them")
    return None


# Archives


def export(header: archive.Header | None = None, items: bytes = ITEMS) -> bytes:
    made = archive.ArchiveEncoder()
    parts = [made.header(header or archive.Header(1, 5, 7, HASH, "current"))]
    parts.append(made._encode_frame(CHUNK))
    made._chunks, made._entries = 1, 2
    parts.append(made._encode_frame(framing.encode(framing.Kind.ENTRIES, items)))
    parts.append(made.end())
    return b"".join(parts)


def read_export(data: bytes) -> object:
    """All of an archive; whatever its checks say, so that what they protect is reached as well."""
    with tempfile.NamedTemporaryFile(prefix="aeorsync-fuzz-") as file:
        file.write(data)
        file.flush()
        with archive.ArchiveReader(Path(file.name)) as reader:
            for _, (kind, payload) in reader.frames():
                if kind is framing.Kind.HEADER:
                    reader.parse_header(payload)
                elif kind is framing.Kind.CHUNK:
                    importing._verify_chunk(StoredChunk(*framing.parse_chunk(payload)))
                elif kind is framing.Kind.ENTRIES:
                    importing._parse(payload)
    return None


def read_pack(data: bytes) -> object:
    """The chunks that the records of a pack name. None may lie outside it."""
    with tempfile.TemporaryDirectory(prefix="aeorsync-fuzz-") as folder:
        Path(folder, "00000001.pack").write_bytes(data)
        with contextlib.closing(BorrowedPacks(Path(folder, "own"), Path(folder), 0, 0)) as packs:
            found = list(packs.records(1))
    assert all(at.at + at.stored <= len(data) for _, at in found)
    return found


def export_header(data: bytes) -> object:
    reader = archive.ArchiveReader.__new__(archive.ArchiveReader)
    reader._path = Path("x")
    return reader.parse_header(data)


# Settings


def toml(data: bytes, use: Callable[[Path], object]) -> object:
    with tempfile.NamedTemporaryFile(prefix="aeorsync-fuzz-", suffix=".toml") as file:
        file.write(data)
        file.flush()
        return use(Path(file.name))


def settings(data: bytes) -> object:
    return toml(data, lambda file: config.load({"config": str(file)}, {}))


def environment(data: bytes) -> object:
    """Settings from variables: the first line names one, the rest is its text."""
    number, _, value = data.partition(b"\n")
    setting = config.SETTINGS[(number[0] if number else 0) % len(config.SETTINGS)]
    if setting.name != "config":
        config.load({}, {setting.env: text(value)})
    return None


def given(parse: Callable[[RawValue], Any]) -> Callable[[bytes], Any]:
    return lambda data: parse(RawValue(text(data), "--here"))


def words(data: bytes) -> list[str]:
    """Several texts: the lines of the input."""
    return text(data).split("\n")


def compared(data: bytes) -> object:
    """A saved file, compared with its two halves as the earlier and the later version."""
    middle = len(data) // 2
    save, *halves = map(text_origin.parse_text, (data, data[:middle], data[middle:]))
    texts = [half for half in halves if half is not None]
    if save is not None and len(texts) == len(halves):
        text_origin.find_origin(save, texts)
    return None


def ignored(data: bytes) -> object:
    """A file of patterns, and names asked about; no pattern is an error of the program."""
    found = patterns.parse(ignore._ignore_file_lines(decode_text(data)), print)
    for name in ("a", "build", "\u00e9", "x" * 255, "-rf"):
        found.verdict("d/", name, is_folder=name == "build")
    return None


def excluded(data: bytes) -> object:
    rules = ignore.Ignore.parse(exclude=words(data), include=("*",))
    return rules.ignores("a", is_folder=False), rules.ignores("b", is_folder=True)


def matched(data: bytes) -> globs.Globs:
    found = globs.Globs.parse(words(data))
    for path in ("/", "/a", "/a/b.txt", "/é/" + "a" * 200, "/" + "a/" * 400):
        found.matches(path)
    return found


def rules(data: bytes) -> object:
    pairs = msgspec.json.decode(data, type=list[dict[str, str]], strict=False)
    read = api_keys.read_rules(pairs)
    found = access.Access.from_rule_lists([[(rule.glob, rule.permitted) for rule in read]])
    for path in ("/", "/a", "/a/b", "/a/" + "b" * 100):
        found.may(path, access.Op.READ)
        found.may_list(path)
    return [{"glob": rule.glob, "permitted": rule.permitted} for rule in read]


def patched(data: bytes) -> bytes:
    document, _, patch = data.partition(b"\0")
    return json_documents.merge_patch(document or None, patch)


def merged(data: bytes) -> object:
    ancestor, _, sides = data.partition(b"\0")
    return [
        text_merge.merge_texts(ancestor, sides.split(b"\0", 1), path=path)
        for path in ("a.md", "a.csv", "a.toml", "a.xml", "a.yaml")
    ]


def pointed(data: bytes) -> bytes:
    pointer, _, document = data.partition(b"\n")
    json_documents.check_json(document, "the document")
    return json_documents.resolve_pointer(document, text(pointer))


def ranged(data: bytes) -> object:
    return headers.parse_range(data.decode("latin-1"), 1000)


def etags(value: headers.ETags) -> bytes:
    return (
        b"*"
        if value.is_any
        else b", ".join(
            raw(("W/" if tag.is_weak else "") + headers.format_etag(tag.opaque))
            for tag in value.tags
        )
    )


def well_formed(names: Sequence[str]) -> Sequence[str]:
    """Check that a client reads the names of WebDAV properties in a response as it sent them."""
    text = f'<a xmlns:D="DAV:">{"".join(map(xml_documents.format_element, names))}</a>'
    assert [one.tag for one in ET.fromstring(text)] == list(names)  # noqa: S314 - our own text
    return names


def latin(parse: Callable[[str], Any]) -> Callable[[bytes], Any]:
    """What parses a header: its text is one character a byte."""
    return lambda data: parse(data.decode("latin-1"))


def spelled(parse: Callable[[str], Any]) -> Callable[[bytes], Any]:
    return lambda data: parse(text(data))


def token(**changed: object) -> bytes:
    claims = {"sub": str(NAME), "iss": "aeordb", "iat": 1, "exp": 1 << 33, **changed}
    return jwt.encode(claims, jwt.Key.load(PRIVATE, "EdDSA")).encode()


def claims(data: bytes) -> object:
    """Claims that we signed ourselves, whatever they are."""
    payload = jwt.api_jws.PyJWS().encode(data, jwt.Key.load(PRIVATE, "EdDSA"))
    return tokens.verify(KEY, payload, 100)


VECTOR: Final = ((1, 2), (1 << 40, 7))
PLACES: Final = positions.FeedPositions(
    SECRET, access.Access.from_rule_lists([[("/a/**", "-r--l---")]])
)


def cursor_or_refusal(found: object) -> Any:
    if found is None:
        raise BadRequestError("none")
    return found


def query(data: bytes) -> object:
    found = Query(data)
    for name in ("a", "path", "depth"):
        for read in (found.text, found.flag, partial(found.integer, minimum=0)):
            try:
                read(name)
            except AeorError:
                continue
        try:
            found.choice(name, ("x",), "x")
        except AeorError:
            continue
    return None


def user_words(data: bytes) -> object:
    for check in (
        users.check_username,
        users.check_email,
        delegation.check_label,
        version_names.check_name,
        parse_label,
        redact.redact,
    ):
        try:
            check(text(data).encode("utf-8", "replace").decode())
        except AeorError:
            continue
    users.normalize_username(text(data))
    return users.check_tags(words(data))


def opened_profiles(data: bytes) -> object:
    with tempfile.NamedTemporaryFile(buffering=0) as file:
        file.write(data)
        return profiles.Profiles(Path(file.name)).all()


def key_record() -> bytes:
    return (
        b'{"key_id":"%b","user_id":"%b","key_hash":"%b","created_at":1,"expires_at":2,"is_revoked":false,"label":null,"rules":[{"glob":"/a","permitted":"-r--l---"}]}'
        % (
            str(NAME).encode(),
            str(NAME).encode(),
            HEX.encode(),
        )
    )


def user_record() -> bytes:
    return users.UserRecord(user_id=NAME, username="ada", created_at=1, updated_at=2).to_json()


def chain_record() -> bytes:
    return refresh_tokens.LoginSession(
        key_id=NAME, current=HEX, rotated_at=1, expires_at=2
    ).to_json()


def to_json(value: Any) -> bytes:
    return bytes(value.to_json())


PATHS: Final = lines(
    "/",
    "/a/b",
    "a",
    "//a//",
    "/a/../b",
    "/.aeordb-system/x",
    "/é",
    "/e\u0301",
    "/%2e%2e/a",
    "/" + "x" * 255,
)
GLOBS: Final = lines("/a/**", "**", "/a/*.{jpg,png}", "!/b", "[!a-z]?\\*", "/a\n/b/**\n!**/x")
URLS: Final = lines("http://host:6830", "https://[::1]:80/a/b", "http://a.b/%C3%A9")

PARSERS: Final[tuple[Parser, ...]] = (
    # frames and bodies
    Parser(
        "frames",
        frames,
        [uncut(STREAM), uncut(HEADER + END), uncut(NODES)],
        ("wire.framing:Decoder.feed",),
        encode_frames,
    ),
    Parser(
        "chunk",
        framing.parse_chunk,
        [CHUNK[5:]],
        ("wire.framing:parse_chunk",),
        lambda chunk: framing.encode_chunk(*chunk)[5:],
        is_canonical=True,
    ),
    Parser(
        "missing",
        framing.parse_missing,
        [HASH * 3],
        ("wire.framing:parse_missing",),
        b"".join,
        is_canonical=True,
    ),
    Parser(
        "delta",
        deltas.parse_delta,
        [DELTA[5:]],
        ("wire.deltas:parse_delta",),
        lambda delta: deltas.encode_delta(delta)[5:],
        is_canonical=True,
    ),
    Parser(
        "what a delta makes",
        made_of_delta,
        [make_delta(b"x" * 300 + SECRET, SECRET)],
        ("runtime.compression:apply_delta",),
    ),
    Parser(
        "parts of a chunk",
        recipes.parse_parts,
        [HASH + signature.chunk_signature(SECRET * 99)],
        ("wire.deltas:parse_parts", "core.chunks.signature:check_signature"),
        b"".join,
        is_canonical=True,
    ),
    Parser(
        "recipe",
        recipes.parse_recipe,
        [recipes.encode_recipe(deltas.Delta(HASH, 32, (SECRET,), STEPS))[5:]],
        ("wire.deltas:parse_recipe",),
        lambda recipe: recipes.encode_recipe(recipe)[5:],
        is_canonical=True,
    ),
    Parser(
        "steps of a recipe",
        lambda data: signature.apply_delta(data, SECRET, 32),
        [STEPS, signature.encode_delta(SECRET, [])],
        ("core.chunks.signature:apply_delta",),
    ),
    Parser(
        "wanted chunks",
        deltas.parse_wants,
        [deltas.encode_wants([HASH, SECRET], {HASH: [SECRET]})],
        ("wire.deltas:parse_wants",),
        lambda wants: deltas.encode_wants(list(wants), wants),
    ),
    Parser(
        "page",
        page,
        [STREAM, HEADER + END],
        ("remote.peer:read_diff_page", "cluster.pull.plan:_parse_items"),
    ),
    Parser(
        "page that says little",
        lambda data: read_unchanged_reply([framing.Frame(framing.Kind.END, data)]),
        [PACK(brief.UnchangedReply(7, 1, same=True))],
        ("remote.peer:read_unchanged_reply", "remote.framed:read_chunk"),
        PACK,
    ),
    Parser("nodes answer", node_answer, [NODES], ("remote.peer:read_tree_nodes",)),
    Parser(
        "offer header",
        lambda data: push_receiver.parse_header([framing.Frame(framing.Kind.HEADER, data)]),
        [OFFER],
        ("cluster.push_receiver:parse_header",),
        PACK,
    ),
    Parser(
        "chunk ids that a peer requests",
        lambda data: push.parse_chunk_ids(text(data).split(",")),
        lines(HEX, f"{HEX},{HEX}"),
        ("cluster.push:parse_chunk_ids",),
    ),
    Parser(
        "commit header",
        lambda data: parse_commit(framing.Frame(framing.Kind.HEADER, data), CommitChunks()),
        [PACK(COMMIT)],
        (
            "api.commits:_parse_header",
            "api.commits:_unpack_header",
            "api.commit_sizes:count_header_changes",
        ),
        PACK,
    ),
    Parser(
        "bodies",
        bodies,
        [JSON(body) for body in BODIES],
        (
            "wire.json_body:parse_body",
            "wire.json_body:_load_json",
            "api.web.endpoint:Call.parse",
            "api.commits:_parse_json",
        ),
    ),
    Parser(
        "request to clone",
        lambda data: parse_pieces(parse_body(data, wire_clones.CloneRequest)),
        [
            JSON(
                wire_clones.CloneRequest(
                    HASH, [wire_clones.ClonePiece(5, wire_clones.CHUNK.pack(HASH, 7) * 2)]
                )
            )
        ],
        ("api.clones:_parse_pieces", "api.clones:_parse_piece"),
    ),
    Parser(
        "answers",
        answers,
        [
            JSON(links.ClockReply(1, 2, 3, 4, 5)),
            JSON(wire_offers.OfferReply(node_id=1, database=2)),
            b'{"error":"x","code":"Y"}',
            PACK({"error": "x"}),
        ],
        (
            "remote.peer:parse_response",
            "remote.framed:error_from_frame",
            "remote.messages:_read_error_body",
        ),
    ),
    Parser(
        "client page",
        client_page,
        [JSON(DIFF)],
        (
            "folder.model.remote:decode",
            "folder.model.remote:read_page",
            "folder.model.remote:_parse_hashes",
        ),
    ),
    Parser(
        "AeorDB answers",
        foreign_answers,
        [
            JSON(DIFF),
            b'{"status":"healthy"}',
            b'{"chunks":[{"hash":"%b","data":"eA=="}]}' % HEX.encode(),
        ],
        ("remote.peer:parse_response", "adapters.aeordb.cycle:_parse_path"),
    ),
    Parser(
        "dates",
        latin(remote_foreign._http_date_to_ms),
        lines(
            "Sat, 21 Nov 2026 18:00:00 GMT", "Sat, 21 Nov 0001 18:00:00 -2359", "1 Jan 99999 0:0:0"
        ),
        ("adapters.aeordb.remote:_http_date_to_ms",),
    ),
    Parser(
        "events",
        sse_events,
        [uncut(b"event: root\ndata: {}\nid: 1\n\n:x\r\ndata: a\r\rdata:b\n\n")],
        ("remote.sse:EventDecoder.feed",),
    ),
    Parser(
        "terms",
        lambda data: terms.parse_peer_settings(parse_body(data, wire_terms.PeerPatch), 1 << 42),
        [
            JSON(
                wire_terms.PeerPatch(
                    label="x",
                    bandwidth_limit=1,
                    direction="both",
                    sync_paths=["/a"],
                    address="http://a:1",
                    start_time="2026-12-20T09:30:00Z",
                )
            )
        ],
        (
            "cluster.peers.records:parse_peer_settings",
            "cluster.peers.records:_parse_choice",
            "core.start_times:parse_start",
        ),
    ),
    # compression
    Parser(
        "gzip",
        inflate,
        [squeezed(b"abc" * 100), squeezed(bytes(1 << 20))],
        ("wire.compression:Decompressor.feed",),
    ),
    Parser(
        "zstd response",
        lambda data: inflate(data, compression.ZstdDecompressor),
        [squeeze_seed(b"abc" * 2000)[2:], squeeze_seed(bytes(60000))[2:]],
        ("wire.compression:ZstdDecompressor.feed",),
    ),
    Parser(
        "zstd",
        expand,
        [squeeze_seed(b"abc" * 2000), squeeze_seed(bytes(60000))],
        ("runtime.compression:decompress",),
    ),
    # entries and trees
    Parser(
        "entry",
        versions.parse_entry,
        ENTRIES,
        ("core.versions:parse_entry", "core.versions:check_version"),
        versions.encode_entry,
        is_canonical=True,
    ),
    Parser(
        "tree node",
        nodes.decode_node,
        [LEAF, INNER],
        ("core.tree.nodes:decode_node",),
        nodes.encode_node,
    ),
    Parser(
        "peer's tree node",
        check_node,
        [LEAF, INNER],
        ("core.tree.diff:check_node", "core.tree.diff:RemoteTreeWalk.check_needed_node"),
        nodes.encode_node,
        is_canonical=True,
    ),
    Parser(
        "manifest piece",
        check_piece,
        [HASH + (1).to_bytes(8), (HASH + (1 << 61).to_bytes(8)) * 3],
        ("core.chunks.manifest:check_piece", "core.chunks.manifest:check_references"),
        bytes,
        is_canonical=True,
    ),
    Parser(
        "key",
        lambda data: paths.parse_key(data, allow_system=True),
        [b"a\0b", b"", b".aeordb-system\0x", "é".encode()],
        ("core.paths:parse_key",),
        paths.to_key,
        is_canonical=True,
    ),
    # marks
    Parser(
        "cursor",
        lambda data: cursor_or_refusal(cursors.parse_cursor(text(data))),
        [raw(cursors.format_cursor(cursors.Cursor(1, 2, cursors.Phase.LIVE, b"a")))],
        ("core.replication.cursors:parse_cursor",),
        lambda value: raw(cursors.format_cursor(value)),
        is_canonical=True,
    ),
    Parser(
        "hex token",
        lambda data: cursor_or_refusal(cursors.parse_hex(text(data))),
        [raw(cursors.format_hex(cursors.Cursor(1, 2, cursors.Phase.LIVE, b"a")))],
        ("core.replication.cursors:parse_hex",),
        lambda value: raw(cursors.format_hex(value)),
        is_canonical=True,
    ),
    Parser(
        "AeorDB token",
        lambda data: cursor_or_refusal(states.parse_token(text(data))),
        [raw(states.format_token(5, 6, cursors.Cursor(1, 2)))],
        ("adapters.aeordb.states:parse_token",),
    ),
    Parser(
        "seal",
        lambda data: cursor_or_refusal(seals.read_etag(SECRET, "/a", text(data))),
        [raw(seals.make_etag(SECRET, "/a", VECTOR))],
        ("core.etags:read_etag",),
        lambda value: raw(seals.make_etag(SECRET, "/a", value)),
        is_canonical=True,
    ),
    Parser(
        "sealed vector",
        lambda data: cursor_or_refusal(
            seals.read_etag(
                SECRET, "/a", to_base64url(data + seals._compute_etag_mac(SECRET, "/a", data))
            )
        ),
        [PACK(VECTOR)],
        ("core.etags:read_etag",),
    ),
    Parser(
        "unverified vector",
        lambda data: seals.is_successor(
            to_base64url(data + bytes(seals.TAG_SIZE)), seals.make_etag(SECRET, "/a", VECTOR)
        ),
        [PACK(VECTOR)],
        ("core.etags:is_successor", "core.etags:_unverified_vector", "core.etags:_decode_vector"),
    ),
    Parser(
        "sealed place",
        lambda data: cursor_or_refusal(PLACES.decrypt_position(text(data))),
        [raw(PLACES.encrypt_position(positions.FeedPosition(cursors.Cursor(1, 2), exact=True)))],
        (
            "api.request.positions:FeedPositions.decrypt_position",
            "api.request.positions:FeedPositions._decrypt",
            "api.request.positions:_decode",
        ),
    ),
    Parser(
        "sealed row",
        lambda data: cursor_or_refusal(PLACES.decrypt_row(text(data))),
        [raw(PLACES.encrypt_row(5, 6))],
        ("api.request.positions:FeedPositions.decrypt_row",),
    ),
    Parser(
        "event mark",
        lambda data: cursor_or_refusal(events._split_event_id(text(data))),
        [b"12-ab"],
        ("api.events:_split_event_id",),
    ),
    Parser(
        "hash",
        spelled(hashing.parse_hash),
        [HEX.encode(), HEX.upper().encode()],
        ("core.hashing:parse_hash",),
        lambda value: bytes(value).hex().encode(),
    ),
    Parser(
        "joined ids",
        hashing.parse_ids,
        [b"", HASH, HASH + SECRET],
        ("core.hashing:parse_ids",),
        b"".join,
        is_canonical=True,
    ),
    Parser(
        "hex of a root",
        spelled(diff._validate_since_hash),
        [HEX.encode()],
        ("api.sync.diff:_validate_since_hash",),
    ),
    # who asks
    Parser(
        "signing key",
        spelled(tokens.SigningKey.from_text),
        [KEY.to_text().encode()],
        ("core.auth.tokens:SigningKey.from_text",),
        lambda key: key.to_text().encode(),
    ),
    Parser(
        "token",
        lambda data: tokens.verify(KEY, text(data), 100),
        [token(), token(scope="sync", key_id=str(NAME)), token(exp="x")],
        ("core.auth.tokens:verify", "core.auth.tokens:SigningKey.verify_signature"),
    ),
    Parser(
        "claims",
        claims,
        [
            JSON(
                {
                    "sub": str(NAME),
                    "iss": "aeordb",
                    "iat": 1,
                    "exp": 1 << 33,
                    "scope": "sync",
                    "key_id": str(NAME),
                }
            ),
            b'{"exp":NaN,"iss":["aeordb"]}',
        ],
        ("core.auth.tokens:verify",),
    ),
    Parser(
        "API key",
        spelled(api_keys.ApiKey.parse),
        [api_keys.make_key_text(NAME, SECRET).encode()],
        ("core.auth.api_keys:ApiKey.parse",),
        lambda key: raw(key.text),
        is_canonical=True,
    ),
    Parser(
        "short code",
        spelled(codes.InvitationCode.parse),
        lines("7-river-lamp", " 12 Zoo able"),
        ("core.auth.codes:InvitationCode.parse",),
        lambda code: raw(str(code)),
    ),
    Parser(
        "refresh token",
        spelled(refresh_tokens.RefreshToken.parse),
        [b"aeor_r_" + HEX.encode()],
        ("core.auth.refresh_tokens:RefreshToken.parse",),
        lambda key: raw(key.text),
        is_canonical=True,
    ),
    Parser(
        "key record",
        api_keys.KeyRecord.from_json,
        [key_record()],
        ("core.auth.api_keys:KeyRecord.from_json",),
        to_json,
    ),
    Parser(
        "user record",
        users.UserRecord.from_json,
        [user_record()],
        ("core.auth.api_keys:JsonRecord.from_json",),
        to_json,
    ),
    Parser(
        "search of an app",
        parse_search,
        [SEARCH_OF_PHOTOS],
        ("adapters.nextcloud.photos:parse_search",),
    ),
    Parser(
        "password record",
        people.PasswordRecord.from_json,
        [people.PasswordRecord("$argon2id$v=19$m=65536,t=2,p=1$c2FsdA$aGFzaA").to_json()],
        ("core.auth.api_keys:JsonRecord.from_json",),
        to_json,
    ),
    Parser(
        "single sign-on link",
        sso.LinkRecord.from_json,
        [sso.LinkRecord(UUID(int=7)).to_json()],
        ("core.auth.api_keys:JsonRecord.from_json",),
        to_json,
    ),
    Parser(
        "use of a public link",
        LinkUsage.from_json,
        [LinkUsage(downloads=3, handed_in=1, size=9, last_used_at=2).to_json()],
        ("core.auth.api_keys:JsonRecord.from_json",),
        to_json,
    ),
    Parser(
        "chain record",
        refresh_tokens.LoginSession.from_json,
        [chain_record()],
        ("core.auth.api_keys:JsonRecord.from_json",),
        to_json,
    ),
    Parser(
        "snapshot record",
        lambda data: (
            snapshot_records.parse(data, snapshot_records.Snapshot),
            snapshot_records.parse(data, snapshot_records.Fork),
        ),
        [
            b'{"id":"x","name":"n","root":"%b","graves":"%b","created_at":1}'
            % (HEX.encode(), HEX.encode())
        ],
        ("storage.tree.snapshot_records:parse",),
    ),
    Parser(
        "flags",
        spelled(access.parse_flags),
        [b"crudlify", b"-r--l---"],
        ("core.auth.access:parse_flags",),
    ),
    Parser(
        "rules",
        rules,
        [b'[{"/a/**":"-r--l---"},{"glob":"**","permitted":"--------"}]'],
        ("core.auth.api_keys:read_rules", "core.auth.access:Rules.parse"),
        JSON,
        errors=(AeorError, msgspec.DecodeError, UnicodeDecodeError, RecursionError),
    ),
    Parser(
        "names of people",
        user_words,
        lines("ada", "ada@example.org", "a\u0308", "ﬁ"),
        (
            "core.auth.users:check_username",
            "core.auth.users:check_email",
            "core.auth.users:check_tags",
            "core.auth.delegation:check_label",
            "storage.snapshots.snapshots:check_name",
            "cluster.peers.records:parse_label",
        ),
    ),
    # paths and patterns
    Parser("path", spelled(paths.parse), PATHS, ("core.paths:parse",), raw),
    Parser(
        "path in a batch",
        lambda data: cursor_or_refusal(change_groups._valid_path_or_none(text(data))),
        PATHS,
        ("api.files.change_groups:_valid_path_or_none",),
        raw,
    ),
    Parser(
        "URL path",
        lambda data: paths.parse(paths.decode(data)),
        (*PATHS, b"/%C3%A9%2F", b"/%ff"),
        ("core.paths:decode",),
    ),
    Parser(
        "path in a header",
        latin(headers.parse_path),
        (*PATHS, b"/%C3%A9"),
        ("wire.headers:parse_path",),
        lambda path: headers.format_path(path).encode(),
    ),
    Parser(
        "link target",
        lambda data: paths.resolve_link(paths.parse("/a/b"), text(data)),
        lines("../x", "/a", "../../..", "./a//b"),
        ("core.paths:resolve_link",),
    ),
    Parser(
        "globs",
        matched,
        GLOBS,
        ("core.globs:Globs.parse", "core.globs:Glob.parse", "core.globs:parse_user_glob"),
    ),
    Parser("glob of a listing", spelled(parse_glob), GLOBS, ("api.files.listing:parse_glob",)),
    Parser(
        "filter",
        lambda data: filters.Filter.parse(words(data), words(data)),
        GLOBS,
        ("core.globs:Filter.parse",),
    ),
    Parser(
        "link filters",
        lambda data: parse_filters(words(data)),
        GLOBS,
        ("cluster.peers.records:parse_filters",),
    ),
    Parser(
        "saved text",
        compared,
        lines("a b\nc\na b\nd 1.5\n", "- [ ] K\u00e4se\r\n- [x] K\u00e4se\r\n"),
        ("core.text_origin:parse_text",),
    ),
    Parser(
        "ignore file",
        ignored,
        lines("*.o\n!keep.o\n/build/\n**/x\n[a-z]\\ ", "a/**/b\n#c\n\\!d", "[[:alpha:]]"),
        ("core.text:decode_text", "folder.scan.patterns:parse"),
    ),
    Parser(
        "patterns of the command line",
        excluded,
        lines("*.o\n/x", "!a"),
        ("folder.scan.ignore:Ignore.parse",),
    ),
    Parser(
        "temporary name",
        lambda data: temp_names.parse(text(data)),
        lines(temp_names.staged_name("0" * 8), temp_names.exchange_name("0" * 8, 255)),
        ("folder.disk.temp_names:parse",),
    ),
    # documents
    Parser(
        "merge patch",
        patched,
        [b'{"a":{"b":1}}\0{"a":{"b":null,"c":[1]}}', b"\0{}"],
        ("core.json_documents:merge_patch", "core.json_documents:check_json"),
    ),
    Parser(
        "text merge",
        merged,
        [
            b"\0".join(text % values for values in ((1, 1), (2, 1), (1, 2)))
            for text in (
                b'{"a":%d, // x\n"b":[2],\n"c":%d}',
                b'a = %d\n[b."c"]\nd = [%d]\n',
                b"a: &x %d\nb: [*x]\nc: {d: %d}\n",
                b'<!DOCTYPE a [<!ENTITY e "%d">]>\n<a>\n<key id="%d">&e;</key></a>',
                b'a;%d\n"b\nc";d\ne;%d\n',
                b"---\nup: 2026-05-0%d\n---\n```toml\na = %d\n```\n| a |\n|---|\n",
            )
        ],
        ("core.merging.formats:_json_flaws", "core.merging.formats:_toml_flaws"),
    ),
    Parser(
        "pointer",
        pointed,
        [b'/a/0/b~1c\n{"a":[{"b/c":1}]}'],
        ("core.json_documents:resolve_pointer",),
    ),
    Parser(
        "timetable",
        spelled(schedule.check_schedule),
        lines("0 3 * * *", "*/15 1-5 1,2 JAN-DEC MON#1", "0 0 L * 7L", "0 0 29 2 *", "0 0 30 2 *"),
        ("core.schedule:check_schedule",),
        raw,
    ),
    # headers and queries
    Parser(
        "WebDAV document",
        lambda data: xml_documents.serialize_element(xml_documents.parse_document(data)),
        [
            b'<prop xmlns="DAV:"><getetag/><x xmlns="urn:x" a="b">t</x></prop>',
            b'<!DOCTYPE a [<!ENTITY b "c"><!ENTITY d "&b;&b;">]><a>&d;</a>',
            b"<!DOCTYPE a [<!ATTLIST b %b>]><a>%b</a>"
            % (b" ".join(b'a%d CDATA ""' % n for n in range(2000)), b"<b/>" * 8000),
            b'<a xml:lang="en"><xml:note>&#13;&lt;</xml:note><![CDATA[]]]]></a>',
        ],
        ("api.dav.xml_documents:parse_document",),
        str.encode,
    ),
    Parser(
        "PROPFIND body",
        lambda data: well_formed(properties.PropfindRequest.parse(data).names),
        [
            b'<propfind xmlns="DAV:"><prop><getetag/><xml:note/><a xmlns=""/></prop></propfind>',
            (
                b'<D:propfind xmlns:D="DAV:" xmlns:x="urn:&quot;x"><D:allprop/>'
                b"<D:include><x:a/><x:a/></D:include></D:propfind>"
            ),
        ],
        ("api.dav.properties:PropfindRequest.parse",),
    ),
    Parser(
        "PROPPATCH body",
        lambda data: well_formed([one.name for one in proppatch.parse_proppatch(data)]),
        [
            (
                b'<propertyupdate xmlns="DAV:"><set><prop><xml:note>a</xml:note></prop></set>'
                b'<remove><prop><b xmlns="urn:x"/></prop></remove></propertyupdate>'
            ),
            b'<propertyupdate xmlns="DAV:"><set>%b%b%b</set></propertyupdate>'
            % (b"<prop>" * 95, b"<a/>" * 10_000, b"</prop>" * 95),
        ],
        ("api.dav.proppatch:parse_proppatch",),
    ),
    Parser(
        "If",
        latin(preconditions.parse_if),
        lines('(<urn:a> ["b"]) (Not <DAV:no-lock>)', "<http://a/dav/b> (<urn:a>)"),
        ("api.dav.preconditions:parse_if",),
    ),
    Parser(
        "address in WebDAV",
        latin(resources.parse_address),
        lines("/dav/a%20b", "http://host:1/dav/c/", "/dav"),
        ("api.dav.resources:parse_address", "api.dav.resources:parse_dav_path"),
        lambda path: resources.format_href(path, is_folder=False).encode(),
    ),
    Parser(
        "reads of WebDAV clients",
        lambda data: dav_reads.parse_slot(b64encode(data).decode()),
        [
            msgspec.msgpack.encode(
                [dav_reads.ReadRecord(b"f", b"p", 1, dav_reads.SeenVersion(b"c", ((1, 2),)))]
            )
        ],
        ("storage.records.dav_reads:parse_slot",),
        msgspec.msgpack.encode,
    ),
    Parser(
        "etags",
        latin(headers.parse_etags),
        lines("*", '"a", W/"b"', '"",,"x"'),
        ("wire.headers:parse_etags",),
        etags,
    ),
    Parser(
        "range",
        ranged,
        lines("bytes=0-1", "bytes=-5", "bytes=5-", "bytes=1-0,2-3"),
        ("wire.headers:parse_range",),
    ),
    Parser(
        "date",
        latin(dates.parse_date),
        lines("Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT"),
        ("wire.dates:parse_date",),
        lambda seconds: b"" if seconds is None else dates.format_date(seconds).encode(),
    ),
    Parser(
        "mtime",
        latin(headers.parse_mtime),
        lines("1700000000000.000001", "-1"),
        ("wire.headers:parse_mtime",),
        lambda ns: headers.format_mtime(ns).encode(),
    ),
    Parser(
        "consistency",
        latin(parse_level),
        lines("quorum", "STRONG", "2", "eventual"),
        ("core.replication.consistency:parse_level",),
        lambda level: str(level).encode(),
    ),
    Parser(
        "mode",
        latin(headers.parse_mode),
        lines("755", "0644"),
        ("wire.headers:parse_mode",),
        lambda bit: headers.format_mode(is_executable=bit).encode(),
    ),
    Parser(
        "closed",
        latin(headers.parse_closed),
        lines("755", "0644"),
        ("wire.headers:parse_closed",),
        lambda closed: headers.format_mode(is_executable=False, closed=closed).encode(),
    ),
    Parser(
        "query",
        query,
        lines("a=1&path=%2Fx&depth=5", "a=%ff", "path=a+b;c"),
        ("api.web.query:Query.__init__",),
    ),
    Parser(
        "node ids",
        lambda data: (credentials.parse_id(text(data)), peers.parse_node_id(text(data))),
        lines("7", "9223372036854775807"),
        ("api.request.credentials:parse_id", "api.cluster.peers:parse_node_id"),
    ),
    Parser(
        "fingerprint",
        lambda data: fingerprints.parse_fingerprint(text(data)),
        lines("sha256:" + "0a" * 32, ":".join(["0A"] * 32), "0a"),
        ("core.auth.fingerprints:parse_fingerprint",),
    ),
    Parser(
        "serial of a certificate",
        lambda data: serials.parse_serial(text(data)),
        lines("1769F7D6A", "0x5f", "5F:3A:00"),
        ("core.auth.serials:parse_serial",),
    ),
    Parser("peer address", spelled(parse_address), URLS, ("core.addresses:parse_address",), raw),
    Parser(
        "abbreviated peer address",
        lambda data: parse_address(expand_address(text(data))),
        lines("nas", "nas:6830", "[::1]", "wss://nas:6830"),
        ("core.addresses:expand_address",),
    ),
    Parser(
        "added address",
        lambda data: parse_added_address(text(data)),
        lines("home.example", "10.0.0.2:7000", "2001:db8::1", "https://[2001:db8::1]:443"),
        ("core.addresses:parse_added_address", "core.addresses:expand_user_address"),
    ),
    Parser(
        "record of an added address",
        parse_address_record,
        lines('{"url":"https://home.example:6830","node_id":7}'),
        ("storage.records.added_addresses:parse_address_record",),
    ),
    Parser(
        "successors of a certificate authority",
        parse_successions,
        lines(
            '{"cluster":"0a","notice":null,"successions":[{"authority":"a","endorsement":"AA=="}]}'
        ),
        ("remote.ca_succession:parse_successions",),
    ),
    Parser(
        "discovery answer",
        lambda data: parse_answer("0a" * 32, data[:16], text(data[16:]).split(), 6830),
        lines("0a" * 8 + "10.0.0.2 2001:db8::1", "0b" * 8 + "10.0.0.3"),
        ("remote.discovery:parse_answer",),
    ),
    Parser(
        "address list",
        parse_address_list,
        lines(
            '{"items":[{"url":"https://nas:6830","node_id":7,"node":"nas","source":"added",'
            '"role":"full"}],"nodes":[{"node_id":7,"name":"nas","role":"full"}],"node_id":7}'
        ),
        ("remote.address_cache:parse_address_list",),
    ),
    Parser(
        "address cache",
        parse_cache_file,
        lines('{"routes":{"https://nas:6830":{"named_node":7}},"tried":{"https://[::1]":null}}'),
        ("remote.address_cache:parse_cache_file",),
    ),
    # exports
    Parser(
        "export",
        read_export,
        [export(), export()[:60]],
        ("storage.transfer.importing:_parse", "storage.transfer.archive:ArchiveReader.frames"),
    ),
    Parser(
        "pack",
        read_pack,
        [
            b"aeorsync pack 1\n"
            + (bytes(32) + bytes.fromhex("02 0000005a 00000002"))
            + (b"a" * 32 + bytes.fromhex("00 00000054 00000002"))
            + (b"b" * 32 + bytes.fromhex("00 00000056 00000004"))
            + b"\0\0cloned"
            + (b"c" * 32 + bytes.fromhex("00 00000005 00000005") + b"plain")
        ],
        ("storage.store.packs:Packs._scan", "storage.store.clone_records:read_rows"),
    ),
    Parser(
        "export header",
        export_header,
        [PACK(archive.Header(1, 5, 7, HASH, "current", HASH, "x"))],
        ("storage.transfer.archive:ArchiveReader.parse_header",),
        PACK,
    ),
    Parser(
        "export entries",
        importing._parse,
        [ITEMS],
        ("storage.transfer.importing:_parse", "storage.transfer.importing:_parse_entry"),
    ),
    # settings
    Parser(
        "settings file",
        settings,
        [b"[server]\nport = 1\n", b'[[sync]]\nlocal = "/a"\nremote = "http://a"\n'],
        ("config.toml:read", "config.settings:load"),
    ),
    Parser(
        "environment",
        environment,
        [
            b"%b\n%b" % (bytes((n,)), word)
            for n in range(40)
            for word in (b"1", b"/a", b"http://a", b"30s")
        ],
        ("config.settings:load",),
    ),
    Parser(
        "folders file",
        lambda data: toml(data, folders.load),
        [b'[[sync]]\nlocal = "/a"\nremote = "http://a/b"\nmax_delete = "5%"\nexclude = ["x"]\n'],
        ("config.folders:load",),
    ),
    Parser(
        "stored logins",
        opened_profiles,
        [b'{"profiles":{"default":{"url":"http://a","key":"k"}}}'],
        ("config.profiles:Profiles._load",),
    ),
    Parser(
        "whole number",
        given(lambda one: values.parse_int(one, 1, 100)),
        lines("5", "-1"),
        ("config.values:parse_int",),
    ),
    Parser(
        "switch",
        given(values.parse_optional_switch),
        lines("on", "0", ""),
        ("config.values:parse_switch", "config.values:parse_optional_switch"),
    ),
    Parser(
        "numbers of the failure detector",
        given(values.parse_detector_settings),
        lines("phi_threshold=12,suspicion_s=8", "samples = 20"),
        ("config.values:parse_detector_settings",),
    ),
    Parser(
        "level",
        given(values.parse_consistency),
        lines("quorum", "3"),
        ("config.values:parse_consistency",),
    ),
    Parser(
        "duration",
        given(lambda one: values.parse_duration(one, 1, 100)),
        lines("5s", "1m"),
        ("config.values:parse_duration",),
    ),
    Parser(
        "local path",
        given(values.parse_optional_path),
        lines("~", "/a", "~nobody/x"),
        (
            "config.values:parse_path",
            "config.values:parse_optional_path",
            "config.folders:parse_local",
        ),
    ),
    Parser(
        "URL",
        given(values.parse_optional_url),
        URLS,
        ("config.values:parse_url", "config.values:parse_optional_url"),
        lambda url: raw(url or ""),
    ),
    Parser(
        "URLs",
        given(partial(values.parse_list, parse=values.parse_url)),
        [b", ".join(URLS)],
        ("config.values:parse_list",),
    ),
    Parser(
        "origins",
        given(values.parse_origin),
        lines("*", "https://a.b"),
        ("config.values:parse_origin",),
    ),
    Parser(
        "networks",
        given(values.parse_network),
        lines("127.0.0.1", "10.0.0.0/8", "::1", "fe80::1%eth0"),
        ("config.values:parse_network",),
    ),
    Parser(
        "host",
        given(values.parse_host),
        lines("a.b", "[::1]", "::1%eth0", "127.0.0.1"),
        ("config.values:parse_host",),
    ),
    Parser(
        "node name",
        given(values.parse_name),
        lines("nas", " Zoë's NAS "),
        ("config.values:parse_name",),
    ),
    Parser(
        "topology",
        given(values.parse_topology),
        lines("mesh", "explicit"),
        ("config.values:parse_topology",),
    ),
    Parser(
        "service of SRV records",
        given(values.parse_srv),
        lines("_a._tcp.b.c", "_a._tcp.b@127.0.0.1:5353", "_a._udp.b.@[::1]"),
        ("config.values:parse_srv", "core.addresses:parse_service"),
    ),
    Parser(
        "facts about a node",
        node_metadata.parse_node_metadata,
        lines(
            '{"name":"nas","addresses":["http://nas:1"],"zone":"a","topology":"mesh"}',
            '{"name":"nas","published":[{"url":"https://10.0.0.2:1","source":"interface"}]}',
        ),
        ("storage.records.node_metadata:parse_node_metadata",),
    ),
    Parser(
        "device reports from a peer",
        parse_exchange_reply,
        [
            JSON(
                {"reports": [DEVICE_REPORT], "table_id": HEX[:16], "revision": 1}
                | {"has_more": False, "will_push": True}
            )
        ],
        ("remote.peer:parse_exchange_reply",),
        JSON,
    ),
    Parser(
        "saved device reports",
        parse_saved_reports,
        [JSON({"saved_at": 1, "reports": [DEVICE_REPORT]})],
        ("cluster.device_reports:parse_saved_reports",),
        JSON,
    ),
    Parser(
        "record of a purge",
        purges.parse_purge,
        (msgspec.msgpack.encode(((7, 9), (8, 1))),),
        ("storage.records.purges:parse_purge",),
    ),
    Parser(
        "folder of a policy",
        lambda data: policies.parse_folder(text(data)),
        lines("/photos", "photos/**", "/*.jpg"),
        ("core.policies:parse_folder",),
    ),
    Parser(
        "record of a policy",
        policy_records.parse_policy,
        lines('{"path":"/a/**","conflicts":"newest","writers":[7],"copies":2,"zones":["b"]}'),
        (
            "storage.records.policies:parse_policy",
            "core.policies:parse_copies",
            "core.policies:parse_zones",
        ),
    ),
    Parser(
        "time in a setting or a policy",
        lambda data: durations.parse_duration(text(data)),
        lines("30d", " 12H", "0", "90m"),
        ("core.durations:parse_duration",),
    ),
    Parser(
        "name of a replaced version",
        lambda data: replaced_versions.parse(data, TOMBSTONE),
        lines("0180000000000000.7.1f-2a", "1.1.1-1.deleted"),
        ("storage.commit.replaced_versions:parse",),
    ),
    Parser(
        "message of the cluster port",
        dns_messages.parse_message,
        lines(
            '{"type":"auth","token":"t"}',
            '{"type":"ping"}',
            '{"type":"records_full","node_id":"n","seq":1,"timestamp_unix":2,"records":[{"a":1.0}]}',
            '{"type":"admin_config_apply","admin_token":"t","cluster_peers":["a:1"],'
            '"cluster_admin":true,"cluster_sync_interval_seconds":5}',
        ),
        ("adapters.dnsplane.messages:parse_message",),
        encode=lambda message: dns_messages.encode(message)[dns_messages.HEAD_SIZE :],
    ),
    Parser(
        "length of a message of the cluster port",
        lambda data: dns_messages.parse_length(data[:4].ljust(4, b"\0")),
        (b"\0\0\0\x0f", b"\x04\0\0\0", b"\x04\0\0\x01"),
        ("adapters.dnsplane.messages:parse_length",),
    ),
    Parser(
        "record of dnsplane",
        dns_records.parse_record,
        lines('{"name":"a.example.","type":"A","value":"::1","ttl":1.50}', '{"x":[1,{}]}'),
        ("adapters.dnsplane.records:parse_record",),
        encode=lambda record: record[0],
    ),
    Parser(
        "notification target",
        parse_target,
        lines('{"url":"json://localhost","service":"JSON","set_at":1,"node_id":7}'),
        ("storage.records.notifications:parse_target", "storage.records.notifications:_decode"),
    ),
    Parser(
        "record of the notification target",
        parse_sealed_record,
        lines('{"sealed":"AAAA"}'),
        ("storage.records.notifications:parse_sealed_record",),
    ),
    Parser(
        "record of the sent notifications",
        parse_sent_record,
        lines('{"target_set_at":1,"troubles":[{"id":"a:7","kind":"disk","sentence":"Full."}]}'),
        ("storage.records.notifications:parse_sent_record",),
    ),
    Parser(
        "record of a node's role",
        parse_role,
        lines('{"replica_only":true}'),
        ("storage.records.roles:parse_role",),
    ),
    Parser(
        "what another user tells of his folder",
        parse_sync_marker,
        lines('{"user":1000,"inode":7,"places":["00"],"direction":"both"}'),
        ("service.overlaps:parse_sync_marker",),
    ),
    Parser(
        "git index",
        parse_index,
        [b"DIRC\0\0\0\2\0\0\0\1" + bytes(60) + b"\0\1a\0" + b"TREE" + bytes(24)],
        ("folder.guard.git_checkouts:parse_index",),
    ),
    Parser(
        "given fingerprint",
        given(values.parse_optional_fingerprint),
        lines("0a" * 32, ""),
        ("config.values:parse_optional_fingerprint",),
    ),
    Parser(
        "auth mode",
        given(values.parse_auth),
        lines("self", "file:///a", "no"),
        ("config.values:parse_auth",),
    ),
    Parser(
        "log format",
        given(values.parse_log_format),
        lines("json"),
        ("config.values:parse_log_format",),
    ),
    Parser(
        "compression",
        given(values.parse_compression),
        lines("zstd", "none"),
        ("config.values:parse_compression",),
    ),
    Parser(
        "remote folder",
        given(folders.parse_remote),
        lines("http://host:6830/a/b", "https://h/%C3%A9"),
        ("config.folders:parse_remote",),
    ),
    Parser(
        "direction",
        given(folders.parse_direction),
        lines("pull"),
        ("config.folders:parse_direction",),
    ),
    Parser(
        "limit of deletions",
        given(folders.parse_max_delete),
        lines("50%", "7"),
        ("config.folders:parse_max_delete", "core.delete_limit:DeleteLimit.parse"),
    ),
    Parser(
        "patterns of a file",
        lambda data: folders.parse_globs(words(data), "here"),
        GLOBS,
        ("config.folders:parse_globs",),
    ),
    Parser(
        "question of a search",
        lambda data: parse_query(text(data)),
        lines('annual "profit and loss" rep*', "a-b.txt", "\u4f1a\u8bae"),
        ("search.words:parse_query",),
    ),
    Parser(
        "text of a file",
        decoding.decode,
        [b"caf\xe9 au lait", "\ufeffa b".encode("utf-16"), "a b".encode("utf-16-le")],
        ("search.decoding:decode",),
    ),
    Parser(
        "text of a web page",
        decoding.html_text,
        [b"<meta charset=koi8-r><p>a<b>b</b><script>c</script>&amp;"],
        ("search.decoding:html_text",),
    ),
    Parser(
        "text of an RTF file",
        office.rtf_text,
        [rb"{\rtf1{\fonttbl{\f1\fcharset204 A;}}\f1\'cf\u233?\bin1 x\par{\*\a b}}"],
        ("search.office:rtf_text",),
        errors=(ValueError,),
    ),
    Parser(
        "text of a doc or ppt file",
        lambda data: "".join(office.old_office_text(data)),
        [read_sample("report.doc")],
        ("search.office:_word_document_text", "search.office:_powerpoint_text"),
        errors=(ValueError, IndexError, OSError, StructError),
    ),
    Parser(
        "whether something happens by itself",
        given(values.parse_auto),
        lines("auto", "OFF", "on"),
        ("config.values:parse_auto",),
    ),
    Parser(
        "pieces of a private file",
        lambda data: list(map(FOLDER_KEY.from_chunk, pieces.PieceSplitter().feed(data))),
        [FOLDER_KEY.to_chunk(b"a") + FOLDER_KEY.to_chunk(b"b")],
        ("client.private.pieces:PieceSplitter.feed",),
    ),
    Parser(
        "kdf.json of a private folder",
        lambda data: vault.parse_kdf("/diary", data),
        [JSON(Kdf(1, FOLDER_KEY.id, bytes(16)))],
        ("client.private.vault:parse_kdf", "core.private.slots:Kdf.parse"),
    ),
    Parser(
        "encrypted path",
        lambda data: FOLDER_KEY.decrypt_path(data.decode(errors="replace")),
        lines(FOLDER_KEY.encrypt_path("a/b"), FOLDER_KEY.encrypt_path("n" * 255)),
        ("core.private.keys:FolderKey.decrypt_path",),
    ),
    Parser(
        "id with a mark",
        lambda data: private_seals.MarkedId.parse(text(data)),
        lines(str(private_seals.MarkedId("1-2", {3: 4}, 0o644)), "1-2~!flaw"),
        ("core.private.seals:MarkedId.parse",),
    ),
    Parser(
        "seal that a member wrote",
        lambda data: private_seals.decrypt_seal(
            FOLDER_KEY, FOLDER_KEY.encrypt("seal", data), "a", None
        ),
        [PACK(private_seals.Seal("file", "a", [(1, 2)], 1, HASH, HASH, 0, 0o644, ""))],
        ("core.private.seals:decrypt_seal",),
    ),
    Parser(
        "PCP response of a router",
        partial(router_messages.parse_pcp_response, nonce=bytes(12), internal_port=6830),
        [
            bytes.fromhex(f"0281000000000e10{'00' * 28}060000001aae1aae{'00' * 10}ffff0b000002"),
            bytes.fromhex("0081000100000001"),
        ],
        ("wire.router_messages:parse_pcp_response", "wire.router_messages:_parse_result"),
    ),
    Parser(
        "NAT-PMP mapping of a router",
        partial(router_messages.parse_nat_pmp_response, internal_port=6830),
        [bytes.fromhex("00820000000000011aae1aae00000e10")],
        ("wire.router_messages:parse_nat_pmp_response",),
    ),
    Parser(
        "NAT-PMP address of a router",
        router_messages.parse_nat_pmp_address,
        [bytes.fromhex("00800000000000010b000002")],
        ("wire.router_messages:parse_nat_pmp_address",),
    ),
    Parser(
        "SSDP response of a router",
        partial(router_messages.parse_ssdp_response, gateway=IPv4Address("192.168.1.1")),
        [
            (
                b"HTTP/1.1 200 OK\r\nST: urn:schemas-upnp-org:device:InternetGatewayDevice:1\r\n"
                b"LOCATION: http://192.168.1.1:5000/rootDesc.xml\r\n\r\n"
            )
        ],
        ("wire.router_messages:parse_ssdp_response",),
    ),
    Parser(
        "note that a member wrote",
        lambda data: private_seals.decrypt_deletions(FOLDER_KEY, FOLDER_KEY.encrypt("gone", data)),
        [PACK([(bytes(16), [(1, 2)])])],
        ("core.private.seals:decrypt_deletions",),
    ),
    *ROTATION_PARSERS,
)
