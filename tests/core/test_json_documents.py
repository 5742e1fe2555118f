"""Merge patches do what RFC 7396 says, and touch nothing else.

JSON pointers name what RFC 6901 says.
"""

import json
import time
from typing import Any
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core import json_documents
from aeorsync.core.json_documents import MAX_LEVELS, MAX_NAMES, merge_patch, resolve_pointer
from aeorsync.errors import BadRequestError, NotFoundError

RFC_CASES = [
    ('{"a":"b"}', '{"a":"c"}', '{"a":"c"}'),
    ('{"a":"b"}', '{"b":"c"}', '{"a":"b","b":"c"}'),
    ('{"a":"b"}', '{"a":null}', "{}"),
    ('{"a":"b","b":"c"}', '{"a":null}', '{"b":"c"}'),
    ('{"a":["b"]}', '{"a":"c"}', '{"a":"c"}'),
    ('{"a":"c"}', '{"a":["b"]}', '{"a":["b"]}'),
    ('{"a":{"b":"c"}}', '{"a":{"b":"d","c":null}}', '{"a":{"b":"d"}}'),
    ('{"a":[{"b":"c"}]}', '{"a":[1]}', '{"a":[1]}'),
    ('["a","b"]', '["c","d"]', '["c","d"]'),
    ('{"a":"b"}', '["c"]', '["c"]'),
    ('{"a":"foo"}', "null", "null"),
    ('{"a":"foo"}', '"bar"', '"bar"'),
    ('{"e":null}', '{"a":1}', '{"e":null,"a":1}'),
    ("[1,2]", '{"a":"b","c":null}', '{"a":"b"}'),
    ("{}", '{"a":{"bb":{"ccc":null}}}', '{"a":{"bb":{}}}'),
]
JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=3),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(st.sampled_from(["a", "b", "é", ""]), inner, max_size=4)
    ),
    max_leaves=12,
)


def reference(target: Any, patch: Any) -> Any:
    """The pseudo code of the RFC."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = reference(result.get(name), value)
    return result


@pytest.mark.parametrize(("document", "patch", "result"), RFC_CASES)
def test_rfc_7396_examples_give_the_expected_results(
    document: str, patch: str, result: str
) -> None:
    assert merge_patch(document.encode(), patch.encode()).decode() == result


@settings(max_examples=60)
@given(JSON, JSON, st.sampled_from([None, 1]), st.integers(1, 9))
def test_merge_patch_matches_the_rfc_for_any_parse_step_size(
    document: object, patch: object, indent: int | None, step: int
) -> None:
    def written(value: object) -> bytes:
        return json.dumps(value, indent=indent).encode()

    def results() -> list[bytes]:
        pointers = ("/a,b", "/z", *(f"/list/{at}" for at in range(len(tricky))))
        return [merge_patch(old, change), *(resolve_pointer(old, one) for one in pointers)]

    assert json.loads(merge_patch(written(document), written(patch))) == reference(document, patch)
    tricky = ['a,"}', [1, [2, 3], {"x": "],"}], document, patch]
    old, change = (written({"list": tricky, "a,b": value, "z": 1}) for value in (document, patch))
    whole = results()
    with mock.patch.object(json_documents, "_PIECE_SIZE", step):
        assert results() == whole


@mock.patch.object(json_documents, "_PIECE_SIZE", 1000)
def test_many_names_are_read_in_steps_between_which_other_threads_run() -> None:
    names = {f"n{at}": [at, at] for at in range(2000)}
    document = json.dumps(names).encode()
    with mock.patch.object(
        json_documents, "_decode_object", wraps=json_documents._decode_object
    ) as decode:
        assert json.loads(merge_patch(document, document)) == names
        assert resolve_pointer(document, "/n1999/1") == b"1999"
    assert max(len(one.args[0]) for one in decode.call_args_list) < len(document) / 5


def test_unpatched_values_keep_their_original_text() -> None:
    old = b'{"pi": 3.140, "big": 123456789012345678901234567890, "d": {"x" : [1.0,  2]}}'
    new = merge_patch(old, b'{"new": 1e2}')
    for text in (b"3.140", b"123456789012345678901234567890", b'{"x" : [1.0,  2]}', b"1e2"):
        assert text in new


def test_a_depth_says_how_far_objects_are_merged() -> None:
    old, patch = b'{"a":{"b":{"c":1,"d":2}},"x":1}', b'{"a":{"b":{"c":3}}}'
    assert merge_patch(old, patch, 0) == patch
    assert merge_patch(old, patch, 1) == b'{"a":{"b":{"c":3}},"x":1}'
    assert merge_patch(old, patch, 3) == b'{"a":{"b":{"c":3,"d":2}},"x":1}'
    assert merge_patch(old, patch, -5) == b'{"a":{"b":{"c":3,"d":2}},"x":1}'


def test_without_a_document_the_patch_makes_one_without_its_nulls() -> None:
    assert merge_patch(None, b' {"a": {"b": null, "c": 1}} ') == b'{"a":{"c":1}}'


@pytest.mark.parametrize("bad", [b"", b"{", b'{"a":}', b"\xff", b"[" * 100_000, b'{"a":1} x'])
def test_invalid_json_is_rejected(bad: bytes) -> None:
    with pytest.raises(BadRequestError):
        merge_patch(b"{}", bad)
    with pytest.raises(BadRequestError):
        merge_patch(bad, b"{}")


def nested(levels: int, inner: bytes) -> bytes:
    return b'{"a":' * levels + inner + b"}" * levels


def test_the_levels_of_a_patch_are_counted_and_those_of_a_document_are_not() -> None:
    deep = nested(500, b"1")
    assert merge_patch(deep, nested(MAX_LEVELS, b"2")) == nested(MAX_LEVELS, b"2")
    assert merge_patch(deep, b'{"b":1}') == deep[:-1] + b',"b":1}'
    assert merge_patch(deep, nested(500, b"2"), MAX_LEVELS) == nested(500, b"2")
    with pytest.raises(BadRequestError):
        merge_patch(deep, nested(MAX_LEVELS + 1, b"2"))


def test_a_long_document_is_patched_in_time_at_any_depth() -> None:
    long = nested(MAX_LEVELS, b'"' + b"x" * (2 << 20) + b'"')
    began = time.thread_time()
    merge_patch(long, nested(MAX_LEVELS, b"1"))
    assert time.thread_time() - began < 1


DOCUMENT = b"""{ "foo": ["bar", "baz"], "": 0, "a/b": 1.50, "c%d": 2, "k\\"l": 6, " ": 7, "m~n": 8,
"deep": {"list": [ [1], {"x": null} ]} }"""


@pytest.mark.parametrize(
    ("pointer", "value"),
    {
        "": DOCUMENT,
        "/foo": b'["bar", "baz"]',
        "/foo/0": b'"bar"',
        "/": b"0",
        "/a~1b": b"1.50",
        "/c%d": b"2",
        '/k"l': b"6",
        "/ ": b"7",
        "/m~0n": b"8",
        "/deep/list/1/x": b"null",
    }.items(),
)
def test_a_pointer_names_a_value_as_it_was_written(pointer: str, value: bytes) -> None:
    assert resolve_pointer(DOCUMENT, pointer) == value


@pytest.mark.parametrize("pointer", ["/no", "/foo/2", "/foo/-", "/foo/01", "/foo/0/0", "/foo/+1"])
def test_pointer_to_a_missing_value_raises_not_found(pointer: str) -> None:
    with pytest.raises(NotFoundError):
        resolve_pointer(DOCUMENT, pointer)


@pytest.mark.parametrize("pointer", ["foo", "/a~2b", "/~"])
def test_invalid_pointer_is_rejected(pointer: str) -> None:
    with pytest.raises(BadRequestError):
        resolve_pointer(DOCUMENT, pointer)


def test_pointer_length_is_limited() -> None:
    document = b'{"a":' * 500 + b"1" + b"}" * 500
    assert resolve_pointer(document, "/a" * MAX_NAMES).startswith(b'{"a":')
    with pytest.raises(BadRequestError):
        resolve_pointer(document, "/a" * (MAX_NAMES + 1))
