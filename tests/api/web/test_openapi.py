"""GET /openapi.json and /system/health."""

import json
from dataclasses import replace
from typing import Any

import pytest
from starlette.responses import Response

from aeorsync.node.api.app import App
from aeorsync.node.api.web.endpoint import Call, Endpoint, Parameter, json_response
from aeorsync.node.api.web.startup_gate import StartupGate
from aeorsync.node.server.endpoints import ENDPOINTS
from tests.support.api.access_matrix import OTHER_PROTOCOLS
from tests.support.api.nodes import NodeClient


@pytest.fixture(scope="module")
def document(furnished: NodeClient) -> Any:
    return furnished.json("GET", "/openapi.json", token="")


def test_the_document_lists_every_endpoint(document: Any) -> None:
    assert document["openapi"].startswith("3.1")
    told = {(way.upper(), path) for path, ways in document["paths"].items() for way in ways}
    described = [row for row in ENDPOINTS if row.is_in_openapi]
    assert told == {(row.method, row.path.replace(":path}", "}")) for row in described}
    others = {row.path.split("/")[1] for row in ENDPOINTS if not row.is_in_openapi}
    assert others == OTHER_PROTOCOLS


def test_every_reference_resolves_and_schema_names_are_identifiers(document: Any) -> None:
    schemas = set(document["components"]["schemas"])
    used = {part.split('"')[0] for part in json.dumps(document).split("#/components/schemas/")[1:]}
    assert {"Problem"} <= used <= schemas
    assert [name for name in schemas if not name.isidentifier()] == []


def test_a_handler_gets_no_header_that_the_document_does_not_name(still: NodeClient) -> None:
    heard: list[str] = []

    async def listen(one: Call) -> Response:
        heard.extend(one.request.headers)
        return json_response({})

    named = (Parameter("If-Match", {"type": "string"}, "An ETag.", "header"),)
    gate = StartupGate(still.here.node.wall)
    gate.open(still.here.node)
    app = App(gate, (Endpoint("GET", "/x", listen, "Listen.", parameters=named),))
    here = replace(still.here, app=app)
    sent = {"If-Match": "*", "If-None-Match": "*", "X-New": "1"}
    assert still.run(here.client().get("/x", headers=sent)).status_code == 200
    assert "if-match" in heard
    assert not {"if-none-match", "x-new", "authorization"} & set(heard)


def test_operations_have_unique_ids_and_declare_their_path_parameters(document: Any) -> None:
    operations = [
        (path, operation)
        for path, methods in document["paths"].items()
        for operation in methods.values()
    ]
    names = [operation["operationId"] for _, operation in operations]
    assert len(names) == len(set(names))
    for path, operation in operations:
        named = {p["name"] for p in operation.get("parameters", []) if p["in"] == "path"}
        assert named == {part[1:-1] for part in path.split("/") if part.startswith("{")}
        assert "default" in operation["responses"]


def test_get_and_head_document_304(document: Any) -> None:
    told = document["paths"]["/files/{path}"]
    assert "304" in told["get"]["responses"].keys() & told["head"]["responses"].keys()


def test_a_refused_peer_and_a_full_disk_are_documented(document: Any) -> None:
    paths = document["paths"]
    assert "409" in paths["/api/console/cluster/nodes/add"]["post"]["responses"]
    assert "Connection" in paths["/blobs/chunks"]["post"]["responses"]["507"]["headers"]


def test_each_field_has_its_own_description(document: Any) -> None:
    schema = document["components"]["schemas"]["ClockRequest"]
    assert schema["description"] == "A clock probe."
    assert "milliseconds" in schema["properties"]["t0"]["description"]
