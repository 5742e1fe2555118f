"""Encryption and authentication of names and content in a private folder."""

import msgspec
import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st
from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_encrypt

from aeorsync.core import paths
from aeorsync.core.chunks.chunking import MAX_CHUNK, Chunker
from aeorsync.core.private import seals
from aeorsync.core.private.keys import MAX_PLAINTEXT, FolderKey
from aeorsync.core.private.seals import MarkedId
from aeorsync.core.private.slots import Kdf, KeySlot, PassphraseKeys
from aeorsync.errors import BadRequestError, ForgedError

KEY, OTHER = FolderKey(bytes(32)), FolderKey(bytes([1]) * 32)
NAMES = st.text(st.characters(codec="utf-8", exclude_characters="/\0"), min_size=1, max_size=63)
NAMES = NAMES.filter(lambda name: name not in {".", ".."})
HISTORIES = st.dictionaries(st.integers(0, 2**63 - 1), st.integers(1, 2**62), max_size=4)


@settings(max_examples=25)
@given(st.lists(NAMES | st.integers(150, 255).map(lambda n: "n" * n), min_size=1, max_size=4))
def test_encrypted_path_is_valid_on_a_node_and_round_trips(names):
    hidden = KEY.encrypt_path("/".join(names))
    assert paths.parse(hidden) == f"/{hidden}"
    assert KEY.decrypt_path(hidden) == "/".join(names)


def test_moved_respelled_foreign_or_unsafe_encrypted_names_are_rejected():
    moved = f"{KEY.encrypt_path('b')}/{KEY.encrypt_path('a/x').split('/')[1]}"
    respelled = KEY.encrypt_path("x")[:-1] + chr(ord(KEY.encrypt_path("x")[-1]) + 1)
    for hidden in (
        moved,
        respelled,
        OTHER.encrypt_path("x"),
        KEY.encrypt_path(".."),
        "plain.txt",
        "é",
        "a+",
    ):
        with pytest.raises(ForgedError):
            KEY.decrypt_path(hidden)


@settings(max_examples=25)
@given(st.binary(max_size=600), st.data())
def test_a_piece_that_differs_in_any_byte_or_is_cut_off_does_not_open(plain, data):
    piece = KEY.encrypt("data", plain)
    assert KEY.decrypt("data", piece) == plain
    at = data.draw(st.integers(0, len(piece) - 1))
    for changed in (piece[:at] + bytes([piece[at] ^ 1]) + piece[at + 1 :], piece[:at]):
        with pytest.raises(ForgedError):
            KEY.decrypt("data", changed)
    for key, use in ((OTHER, "data"), (KEY, "seal"), (KEY, "gone")):
        with pytest.raises(ForgedError):
            key.decrypt(use, piece)


def test_the_longest_piece_is_a_chunk_and_short_ones_are_all_alike():
    assert len(KEY.encrypt("data", bytes(MAX_PLAINTEXT))) <= MAX_CHUNK
    assert len({len(KEY.encrypt("data", bytes(size))) for size in range(253)}) == 1
    assert max(map(len, Chunker(KEY).feed(bytes(3 * MAX_CHUNK)))) == MAX_PLAINTEXT


def test_a_compressed_piece_is_read():
    frame = zstandard.compress(b"text" * 1000)
    body = b"\1" + len(frame).to_bytes(3, "big") + frame
    box = crypto_aead_xchacha20poly1305_ietf_encrypt(body, None, bytes(24), KEY._boxes["data"])
    assert KEY.from_chunk(len(box).to_bytes(4, "big") + bytes(24) + box) == b"text" * 1000


@pytest.mark.parametrize(
    "change",
    [{"passes": 2}, {"passes": 21}, {"memory": 1 << 27}, {"memory": 1 << 31}, {"salt": b"1"}],
)
def test_too_weak_or_too_expensive_kdf_parameters_are_rejected(change):
    kdf = msgspec.structs.replace(Kdf(1, KEY.id, bytes(16)), **change)
    with pytest.raises(ForgedError):
        Kdf.parse(msgspec.json.encode(kdf))


def test_newer_format_is_reported_as_such():
    with pytest.raises(BadRequestError, match=r"format 2.*upgrade"):
        Kdf.parse(b'{"format": 2}')


def test_a_slot_is_opened_only_by_the_passphrase_that_its_check_names():
    ours = PassphraseKeys(b"c" * 32, b"w" * 32)
    slot = KeySlot.wrap_key(KEY, ours, "first", bytes(24))
    assert slot.unwrap_key(ours).secret == KEY.secret
    assert slot.unwrap_key(ours._replace(check=b"d" * 32)) is None
    with pytest.raises(ForgedError):
        msgspec.structs.replace(slot, box=slot.box[::-1]).unwrap_key(ours)


@settings(max_examples=25)
@given(HISTORIES, st.integers(0, 2**63 - 1), st.integers(0, 2**62))
def test_an_edit_is_later_than_what_it_was_made_from_whatever_the_clock_says(history, writer, now):
    later = seals.with_edit(history, writer, now)
    assert seals.covers(later, history)
    assert not seals.covers(history, later)


@settings(max_examples=25)
@given(st.text(), HISTORIES)
def test_a_node_cannot_choose_the_history_in_a_mark_by_its_ids(text, history):
    for said in (text, str(MarkedId(text, {1: 1})), f"{text}~!flaw"):
        assert MarkedId.parse(str(MarkedId(said, history, 0o600))) == MarkedId(
            said, history, 0o600
        )
        assert MarkedId.parse(str(MarkedId(said, history, invalid_reason="bad"))) == MarkedId(
            said, {}, invalid_reason="bad"
        )


def test_many_deletions_are_split_across_records():
    gone = {KEY.path_id(str(n)): {7: 1_800_000_000_000 + n} for n in range(20_000)}
    notes = list(seals.encrypt_deletions(KEY, gone))
    assert len(notes) > 1
    assert {
        name: one for note in notes for name, one in seals.decrypt_deletions(KEY, note).items()
    } == gone
