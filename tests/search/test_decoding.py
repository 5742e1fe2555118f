"""Text encodings are detected and decoded."""

import codecs

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aeorsync.node.search.decoding import decode
from aeorsync.node.search.formats import MAX_PREFIX_BYTES

TEXT = "Grüße aus Köln, 10 €\nzweite Zeile\n" * 20


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.encode("utf-16"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
        TEXT.encode("utf-16-le"),
        TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
        TEXT.encode("cp1252"),
    ],
    ids=["utf-8", "marked", "16", "16-be", "16-le bare", "16-be bare", "32", "cp1252"],
)
def test_a_text_is_the_same_in_all_encodings(data: bytes) -> None:
    assert decode(data) == TEXT


@pytest.mark.parametrize(
    ("encoding", "text"),
    [
        ("cp1251", "Уважаемые коллеги, встреча переносится на следующую неделю. " * 20),
        ("shift_jis", "これは日本語の文章です。会議は明日の午後に始まります。" * 20),
        ("gb18030", "今天下午我们在会议室讨论了新的预算方案。大家都很高兴。" * 20),
    ],
)
def test_legacy_code_pages_are_detected_from_the_content(encoding: str, text: str) -> None:
    # Detection also works when only later lines reveal the encoding, and wherever the sampled
    # bytes end.
    for whole in text, "a line\n" * 10_000 + text, *(f"{x}{text}\n" * 80 for x in ("", "x", "xx")):
        assert decode(whole.encode(encoding))[-99:] == whole[-99:]


@pytest.mark.parametrize(
    "text", ["Le déjeuner était très bon, à côté de l'hôtel.", "El niño comió, mañana volverá."]
)
def test_western_text_is_not_read_as_central_european(text: str) -> None:
    assert decode(text.encode("cp1252")) == text


@pytest.mark.parametrize("text", ["Miete: 850 €\nKüche: 120 €\n", "Das kostet 100€, bei 20°C."])
def test_utf_8_with_many_symbols_is_not_read_as_a_code_page(text: str) -> None:
    assert decode(text.encode()) == text


@pytest.mark.parametrize(
    ("text", "encoding", "stated"),
    [
        ("Привет, Ада", "koi8-r", "koi8-r"),
        ("10 €", "cp1252", "iso-8859-1"),
        ("朱镕基", "gbk", "gb2312"),
        ("髙橋①", "cp932", "shift_jis"),
        ("똠방", "cp949", "ks_c_5601-1987"),
        ("Grüße", "cp1252", "utf-8"),
        ("Grüße", "cp1252", "utf-16"),
    ],
)
def test_declared_encoding_is_decoded_as_its_superset(
    text: str, encoding: str, stated: str
) -> None:
    assert decode(text.encode(encoding), stated) == text


def test_invalid_declared_encoding_is_ignored() -> None:
    for stated in ("nonsense", "zlib", "base64", "rot13", "\0", "undefined", "idna", "x" * 99):
        assert decode(b"caf\xe9 au lait", stated)


@pytest.mark.parametrize(
    "data",
    [
        b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0>\0\x01\0\0\0\xd0\x61\0\0\0\0\0\0@",
        bytes(range(256)) * 8,
        b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR",
    ],
)
def test_binary_data_has_no_text(data: bytes) -> None:
    assert decode(data) is None


def test_ascii_words_are_read_from_text_in_an_unknown_or_mixed_encoding() -> None:
    assert "zweite Zeile" in decode(TEXT.encode() + b"\xff")
    assert "spotkanie" in decode("Zażółć gęślą jaźń, spotkanie w przyszłą środę.".encode("cp1250"))


def test_text_with_a_few_control_characters_is_decoded() -> None:
    assert decode(b"name\0" + TEXT.encode()) == "name\0" + TEXT
    for text in "a log" + "\0" * 4096 + "after a power cut", "of DOS\x1a":
        assert decode(text.encode()) == text


def test_a_text_may_be_cut_within_a_character() -> None:
    assert decode("aé".encode()[:-1]) == "a"
    assert decode("aé".encode("utf-16")[:-1]) == "a"


@pytest.mark.parametrize("encoding", ["utf-8", "shift_jis"])
def test_a_long_file_is_decoded_when_the_size_limit_cuts_a_character(encoding: str) -> None:
    line = "これは日本語の文章です。会議は明日の午後に始まります。\n"
    lines = line.encode(encoding) * (MAX_PREFIX_BYTES // len(line.encode(encoding)) - 1)
    half_a_character = "語".encode(encoding)[:1]
    data = lines.ljust(MAX_PREFIX_BYTES - 1) + half_a_character
    assert decode(data).startswith(line)


@given(st.binary(max_size=200), st.none() | st.text(max_size=10))
def test_arbitrary_bytes_never_raise(data: bytes, stated: str | None) -> None:
    found = decode(data, stated)
    assert found is None or isinstance(found, str)
