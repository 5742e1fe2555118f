"""`PATCH /files/{path}` with a merge patch."""

import asyncio

import pytest
from httpx import Response

from aeorsync.node.api.files import json_patch
from aeorsync.wire import limits
from tests.api.api_requests import put
from tests.support.api.nodes import NodeClient
from tests.support.storage import repositories

TYPE = {"content-type": "application/merge-patch+json"}
URL = "/files/settings.json"


def patch(call: NodeClient, body: str, url: str = URL, **headers: str) -> Response:
    return call("PATCH", url, content=body, headers={**TYPE, **headers})


def store(call: NodeClient, body: str, **fields: str) -> Response:
    return put(call, "/settings.json", body.encode(), **fields)


def test_merge_patch_changes_only_the_fields_that_it_lists(call: NodeClient) -> None:
    store(call, '{"a": 1.50, "b": {"c": 2, "d": 3}}')
    reply = patch(call, '{"b": {"c": null}}')
    assert reply.status_code == 200
    told = call("GET", URL)
    assert told.text == '{"a":1.50,"b":{"d":3}}'
    assert told.headers["etag"] == reply.headers["etag"] == reply.json()["etag"]
    assert reply.json()["size"] == len(told.content)


def test_patch_of_a_missing_file_creates_it_with_201(call: NodeClient) -> None:
    reply = patch(call, '{"a": 1, "b": null}', "/files/new/x")
    assert (reply.status_code, reply.json()["content_type"]) == (201, "application/json")
    assert call.read("/new/x") == b'{"a":1}'


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_patch_accepts_byte_order_marks_and_keeps_the_content_type(
    call: NodeClient, encoding: str
) -> None:
    put(call, "/x", '{"a":"ü"}'.encode(encoding), content_type="application/geo+json")
    kind = {"content-type": "Application/Merge-Patch+JSON; charset=utf-8"}
    reply = call("PATCH", "/files/x", content='{"b":"é"}'.encode(encoding), headers=kind)
    assert (reply.status_code, reply.json()["content_type"]) == (200, "application/geo+json")
    assert call.read("/x") == '{"a":"ü","b":"é"}'.encode()


def test_a_depth_bounds_the_merging(call: NodeClient) -> None:
    store(call, '{"a":{"b":1,"c":2}}')
    assert patch(call, '{"a":{"b":3}}', URL + "?depth=1").status_code == 200
    assert call("GET", URL).text == '{"a":{"b":3}}'
    assert patch(call, '{"a":{"d":4}}', URL + "?depth=-1").status_code == 200
    assert call("GET", URL).text == '{"a":{"b":3,"d":4}}'
    assert patch(call, "{}", URL + "?depth=deep").status_code == 400


def test_conditions_are_honoured(call: NodeClient) -> None:
    old = store(call, '{"a":1}').headers["etag"]
    new = patch(call, '{"a":2}', **{"if-match": old}).headers["etag"]
    assert patch(call, '{"a":3}', **{"if-match": old}).status_code == 412
    assert patch(call, '{"a":3}', **{"if-none-match": "*"}).status_code == 412
    assert patch(call, '{"a":3}', **{"x-aeorsync-base": old}).status_code == 412
    assert call("GET", URL).text == '{"a":2}'
    assert patch(call, '{"a":3}', **{"if-match": new}).status_code == 200


def test_patch_of_one_conflict_version_keeps_the_other(call: NodeClient) -> None:
    base = store(call, '{"a":1,"b":1}').headers["etag"]
    first = store(call, '{"a":2,"b":1}', base=base)
    second = store(call, '{"a":1,"b":2}', base=base)
    assert second.json()["conflict"] is True
    # A client whose base is the first version patches only that version.
    reply = patch(call, '{"c":3}', **{"x-aeorsync-base": first.headers["etag"]})
    assert reply.json()["conflict"] is True
    versions = call.json("GET", "/sync/conflicts/settings.json")["versions"]
    texts = {call("GET", f"{URL}?version={v['id']}").text for v in versions}
    assert texts == {'{"a":2,"b":1,"c":3}', '{"a":1,"b":2}'}


@pytest.mark.parametrize(
    ("path", "body", "status"),
    [
        ("a", "{}", 415),
        ("l", "{}", 415),
        ("d", "{}", 409),
        (".aeordb-system/x", "{}", 404),
        ("new/", "{}", 400),
        *[("new", body, 400) for body in ("", "{", "[" * 20_000)],
    ],
    ids=lambda value: str(value)[:20],
)
def test_invalid_patch_or_target_changes_nothing(
    still: NodeClient, path: str, body: str, status: int
) -> None:
    assert patch(still, body, f"/files/{path}").status_code == status


def test_oversized_patch_document_or_result_is_rejected(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_PATCH", 100)
    assert patch(call, '{"a":"' + "x" * 100 + '"}').status_code == 413
    store(call, '{"a":"' + "x" * 50 + '"}')
    assert patch(call, '{"b":"' + "x" * 50 + '"}').status_code == 413
    store(call, '{"a":"' + "x" * 100 + '"}')
    assert patch(call, "{}").status_code == 413
    assert call.json("GET", URL) == {"a": "x" * 100}


def test_concurrent_patches_are_all_applied(call: NodeClient) -> None:
    async def all_at_once() -> list[Response]:
        sent = (call.client.patch(URL, json={n: n}, headers=TYPE) for n in "abcdefgh")
        return await asyncio.gather(*sent)

    assert sorted(reply.status_code for reply in call.run(all_at_once())) == [200] * 7 + [201]
    assert call.json("GET", URL) == {n: n for n in "abcdefgh"}


def test_patch_is_retried_after_a_concurrent_write(
    call: NodeClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    store(call, '{"a":1}')
    found = json_patch._find_original
    writes = iter([b'{"a":2}', b'{"a":3}'])

    def find_and_be_overtaken(*arguments: object) -> object:
        old = found(*arguments)  # type: ignore[arg-type]
        if (data := next(writes, None)) is not None:
            repositories.put(call.repository, "/settings.json", data)
        return old

    monkeypatch.setattr(json_patch, "_find_original", find_and_be_overtaken)
    assert patch(call, '{"b":1}').status_code == 200
    assert call.json("GET", URL) == {"a": 3, "b": 1}


def test_patches_work_in_a_fork(call: NodeClient) -> None:
    store(call, '{"a":1}')
    call("POST", "/versions/forks", json={"name": "try"})
    store(call, '{"a":2}')
    assert patch(call, '{"b":2}', URL + "?fork=try").status_code == 200
    assert call.json("GET", URL + "?fork=try") == {"a": 1, "b": 2}


def test_patch_applies_the_read_restrictions_of_its_mode(call: NodeClient) -> None:
    store(call, "{}")
    patch(call, '{"password": "x"}', **{"X-AeorSync-Mode": "600"})
    assert call("HEAD", URL).headers["x-aeorsync-mode"] == "600"


def test_patch_that_resolves_a_conflict_lists_the_discarded_versions(call: NodeClient) -> None:
    outdated = store(call, "{}").headers["etag"]
    store(call, '{"a":1}')
    call("PUT", URL, content='{"b":22}', headers={"X-AeorSync-Base": outdated})
    reply = patch(call, '{"c":3}').json()
    assert not reply["conflict"]
    assert sorted(version["size"] for version in reply["kept"]) == [7, 8]
