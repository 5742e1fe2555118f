"""Generates requests from the OpenAPI document and checks their responses.

    Maker     generates valid and invalid cases for every operation, and fills half of their
              fields with values from earlier responses (paths, IDs, hashes, names)
    judge     returns the problems of a response, if there are any

The same seed produces the same cases, but their values depend on earlier responses.
"""

import json
import random
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import Any, Final
from urllib.parse import quote, urlencode

import httpx
import jsonschema_rs
import msgspec
import schemathesis
import zstandard
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st
from schemathesis import GenerationMode
from schemathesis.core.result import Ok

from aeorsync.core.hashing import chunk_id
from aeorsync.wire.framing import Codec, Kind, encode, encode_chunk
from aeorsync.wire.limits import MAX_CHUNK
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.support.api.access_matrix import ADMIN, ANYBODY, ROOT, ROWS

Json = dict[str, Any]
KEPT: Final = 40
"""Values remembered for each name of a field."""
LONGEST: Final = 4096
_NONSENSE: Final = ("", "x", "-1", "9" * 30, "\0", "../..")
_ALIASES: Final = {
    "to": "path",
    "paths": "path",
    "destination": "path",
    "path_prefix": "path",
    "prefix": "path",
    "hashes": "hash",
    "content_hash": "hash",
    "root_hash": "hash",
    "since_root_hash": "hash",
    "from": "hash",
    "id_or_name": "name",
    "snapshot": "name",
    "fork": "name",
    "base": "etag",
    "If-Match": "etag",
    "If-None-Match": "etag",
    "X-AeorSync-Base": "etag",
    "If-Range": "etag",
    "user_id": "id",
    "key_id": "id",
    "peer": "node_id",
    "version": "id",
    "give_up": "id",
}
_LEAKS: Final = re.compile(
    rb"Traceback|File \"/|site-packages|\.py\b|aeor_r_[0-9a-f]|signing_key|sqlite3|msgspec\."
    rb"|0x[0-9a-f]{8}"
)

_EVERYWHERE: Final = frozenset(
    {
        "cache-control",
        "content-encoding",
        "content-length",
        "content-security-policy",
        "content-type",
        "referrer-policy",
        "x-accel-buffering",
        "x-content-type-options",
        "x-request-id",
    }
)
"""Fields that answers have for browsers, caches and logs, whatever was asked."""

_JUNK = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 63), (1 << 64) - 1) | st.binary() | st.text(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=9), inner),
    max_leaves=8,
)
_BOMB = encode_chunk(b"b" * 32, Codec.ZSTD, 9, zstandard.compress(bytes(40 * MAX_CHUNK)))


def _chunk(data: bytes) -> bytes:
    return encode_chunk(chunk_id(data), Codec.RAW, len(data), data)


def _frames() -> st.SearchStrategy[bytes]:
    """Bodies of frames: sound ones, unsound ones, noise."""
    packed = _JUNK.map(msgspec.msgpack.encode)
    frame = st.one_of(
        st.builds(encode, st.sampled_from(Kind), packed | st.binary()),
        st.binary(max_size=99).map(_chunk),
        st.just(_BOMB),
    )
    header = st.builds(encode, st.just(Kind.HEADER), packed)
    end = st.sampled_from([b"", encode(Kind.END, b"\x80"), b"\xff\0\0"])
    return st.binary() | st.builds(
        lambda first, rest, last: first + b"".join(rest) + last,
        header,
        st.lists(frame, max_size=4),
        end,
    )


schemathesis.openapi.media_type(FRAMES_TYPE, _frames())
schemathesis.openapi.media_type(IDS_TYPE, st.binary() | st.binary(min_size=32, max_size=32))


@dataclass
class Request:
    """One request, ready to be sent.

    Attributes:
        route: The route in the OpenAPI document, such as ``/files/{path}``.
        url: Path and query.
        fields: The header fields.
        body: The body, or None.
    """

    method: str
    route: str
    url: str
    fields: dict[str, str] = field(default_factory=dict)
    body: bytes | None = None

    def __str__(self) -> str:
        return f"{self.method} {self.url} {self.fields} {(self.body or b'')[:400]!r}"


class Memory:
    """Values from earlier responses, by field name."""

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self._values: dict[str, list[Any]] = {}

    def learn(self, value: object, name: str = "") -> None:
        """Take values out of an answer."""
        if isinstance(value, dict):
            for key, one in list(value.items())[:200]:
                self.learn(one, key)
        elif isinstance(value, list):
            for one in value[:20]:
                self.learn(one, name)
        elif isinstance(value, str | int) and not isinstance(value, bool):
            self.keep(name, value)

    def keep(self, name: str, value: str | int) -> None:
        """Remember a value, in the place of another if there are many."""
        if isinstance(value, str) and len(value) > LONGEST:
            return
        values = self._values.setdefault(_ALIASES.get(name, name), [])
        if value in values:
            return
        if len(values) < KEPT:
            values.append(value)
        else:
            values[self._chance.randrange(KEPT)] = value

    def instead(self, name: str, value: Any) -> Any:
        """A value of a field, or, half of the time, one that was told of."""
        if isinstance(value, dict):
            return {key: self.instead(key, one) for key, one in value.items()}
        if isinstance(value, list):
            return [self.instead(name, one) for one in value]
        known = self._values.get(_ALIASES.get(name, name))
        if isinstance(value, bool) or not known or self._chance.random() < 0.5:
            return value
        return self._chance.choice(known)


class Maker:
    """Generates requests from an OpenAPI document.

    Attributes:
        memory: The values to insert into the requests.
    """

    def __init__(self, document: Json, number: int) -> None:
        """Read a document; ``number`` is the seed."""
        self._document = json.dumps(document)
        self._paths: dict[str, Json] = document["paths"]
        self._number = number
        self._chance = random.Random(number)
        self.memory = Memory(self._chance)

    def requests(self, count: int, every: int = 1) -> Iterator[Request]:
        """So many requests of every operation, or of every so many, in a random order.

        What is put in from memory is chosen when each is taken.
        """
        cases = list(_cases(self._document, count, every, self._number))
        self._chance.shuffle(cases)
        self._number += 1
        for case in cases:
            yield self._request(case)

    def spoiled(self, request: Request) -> Iterator[Request]:
        """A request that is known to work, with nonsense in its path, its query and its body."""
        operation = self._paths[request.route].get(request.method.lower(), {})
        names = [
            one["name"] for one in operation.get("parameters", ()) if one.get("in") == "query"
        ]
        if "{" in request.route:
            nonsense = self._chance.choice(("x", "-1", "9" * 30))
            yield replace(request, url=re.sub(r"\{\w+\}", nonsense, request.route))
        if names:
            query = {name: self._chance.choice(_NONSENSE) for name in names}
            yield replace(request, url=f"{request.url.partition('?')[0]}?{_encoded(query)}")
        if "requestBody" in operation:
            yield replace(request, body=self._chance.choice((b"", b"{", b"[]", b"{}", b"\xff")))

    def _request(self, case: Any) -> Request:
        put, route = self.memory.instead, case.operation.path
        path = route
        for name, value in (case.path_parameters or {}).items():
            text = put(name, value)
            told = quote(str(text).lstrip("/"), safe="/") if text is not value else str(value)
            path = path.replace("{" + name + "}", told)
        query = {name: put(name, value) for name, value in (case.query or {}).items()}
        url = path + (f"?{_encoded(query)}" if query else "")
        fields = {name: str(put(name, value)) for name, value in (case.headers or {}).items()}
        fields = {name: text for name, text in fields.items() if name != "Authorization"}
        body = _body(put("", case.body))
        if body is not None and case.media_type:
            fields["Content-Type"] = case.media_type
        return Request(case.method.upper(), route, url, fields, body)


@lru_cache(maxsize=1)
def _cases(document: str, count: int, every: int, number: int) -> tuple[Any, ...]:
    """Draw so many cases of every so many operations.

    That takes longer than to ask them all, and whoever walks with the same seed asks the same.
    """
    cases: list[Any] = []
    schema = schemathesis.openapi.from_dict(json.loads(document))
    for at, found in enumerate(schema.get_all_operations()):
        assert isinstance(found, Ok), found
        if (at + number) % every == 0:
            cases += _drawn(found.ok(), count, number * 1009 + at)
    return tuple(cases)


def _drawn(operation: Any, count: int, number: int) -> list[Any]:
    drawn: list[Any] = []
    for mode in (GenerationMode.POSITIVE, GenerationMode.NEGATIVE):
        share = -(-count * 2 // 3) if mode is GenerationMode.POSITIVE else count // 3

        @seed(number)
        @settings(
            max_examples=max(share, 1),
            database=None,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        @given(operation.as_strategy(generation_mode=mode))
        def take(case: Any) -> None:
            drawn.append(case)

        try:
            take()
        except Exception as error:  # what has no parameters has no bad ones
            if "negative" not in f"{error}".lower() and "Unsatisfiable" not in repr(error):
                raise
    return drawn


def _encoded(query: Mapping[str, object]) -> str:
    return urlencode(query, doseq=True, errors="surrogatepass")


def _body(value: object) -> bytes | None:
    if type(value).__name__ == "NotSet":
        return None
    if isinstance(value, bytes):
        return value
    if hasattr(value, "data") and isinstance(value.data, bytes):
        return value.data
    return json.dumps(value).encode()


class Judge:
    """Checks responses against the OpenAPI document and the general invariants."""

    def __init__(self, document: Json, secrets: tuple[bytes, ...]) -> None:
        """Begin.

        Args:
            document: What the node says of itself.
            secrets: Bytes that are in no answer to anybody: keys, and what they are made from.
        """
        self._paths: dict[str, Json] = document["paths"]
        # One schema for all, since to compile the components takes longer than a request.
        bodies = {
            json.dumps(schema): schema
            for operations in self._paths.values()
            for operation in operations.values()
            for told in operation["responses"].values()
            if (schema := told.get("content", {}).get("application/json", {}).get("schema"))
        }
        whole = {"properties": bodies, "components": document["components"]}
        self._bodies = jsonschema_rs.validator_for(whole)
        self._secrets = secrets

    def wrong(self, request: Request, answer: httpx.Response) -> Iterator[str]:
        """What is wrong with an answer, whoever asked."""
        status, has_body = answer.status_code, request.method != "HEAD"
        operation = self._paths[request.route].get(request.method.lower())
        if status >= 500 and status != 503 and not (status == 507 and _is_huge(request)):
            yield f"status {status}"
        if operation is None:
            if status not in {400, 401, 404, 405}:
                yield f"status {status} for a method that is not there"
        elif str(status) not in operation["responses"]:
            yield f"status {status} is not in the document"
        else:
            yield from self._wrong_answer(operation["responses"][str(status)], answer)
        if status >= 400 and has_body:
            yield from _wrong_refusal(answer)
        if any(secret in answer.content for secret in self._secrets):
            yield "a secret is in the answer"

    def _wrong_answer(self, told: Json, answer: httpx.Response) -> Iterator[str]:
        known = {name.lower() for name in told.get("headers", {})} | _EVERYWHERE
        if unknown := set(answer.headers) - known:
            yield f"fields that are not in the document: {sorted(unknown)}"
        if answer.status_code < 400:
            yield from self._wrong_success(told, answer)

    def _wrong_success(self, told: Json, answer: httpx.Response) -> Iterator[str]:
        kind = answer.headers.get("content-type", "").partition(";")[0]
        content = told.get("content", {})
        if not content:
            if answer.content:
                yield "a body where the document has none"
        elif kind not in content and "*/*" not in content:
            yield f"content type {kind!r} is not in the document"
        elif kind == "application/json" and "*/*" not in content:
            name = json.dumps(content[kind]["schema"])
            try:
                self._bodies.validate({name: json.loads(answer.content)})
            except ValueError as error:
                yield f"the body does not fit the document: {str(error)[:300]}"


def _is_huge(request: Request) -> bool:
    """Whether a request announces an upload for which the test's disk may have no room."""
    announced = request.fields.get("X-AeorSync-Coming", "")
    return announced.isdecimal() and int(announced) >= 2**30


def _wrong_refusal(answer: httpx.Response) -> Iterator[str]:
    if answer.headers.get("content-type") != "application/json":
        yield f"a refusal of type {answer.headers.get('content-type')}"
        return
    problem = json.loads(answer.content)
    code = problem.get("code") if isinstance(problem, dict) else None
    if not isinstance(code, str) or not re.fullmatch(r"[A-Z][A-Z0-9_]+", code):
        if not (isinstance(problem, dict) and "phase" in problem):
            yield "a refusal without error and code"
    elif not isinstance(problem.get("error"), str) or not problem["error"]:
        yield "a refusal that does not say why"
    for leak in _LEAKS.findall(answer.content):
        # A refusal may quote the header that it refuses.
        if not any(
            leak in value and value in answer.content for _, value in answer.request.headers.raw
        ):
            yield f"a refusal that tells of the inside: {leak!r}"


def needs(method: str, route: str) -> frozenset[str]:
    """What the matrix of callers says that a route takes."""
    whole = re.sub(r"\{(path|folder)\}", r"{\1:path}", route)
    rows = ROWS.get((method, route)) or ROWS.get((method, whole))
    return frozenset(row.takes for row in rows or ())


def may_succeed(
    method: str, route: str, *, is_stranger: bool, is_peer: bool, is_root: bool
) -> bool:
    """Whether a caller may get 2xx from a route at all."""
    takes = needs(method, route)
    if ANYBODY in takes:
        return True
    if is_stranger:
        return False
    if is_peer:
        return route.startswith("/sync/") and takes != {ADMIN}
    return is_root or not takes <= {ROOT, ADMIN, "y"}
