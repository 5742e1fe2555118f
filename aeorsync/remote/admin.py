"""Sends single requests of command-line tools to a running node."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from aeorsync.errors import DECODE_ERRORS, BadRequestError
from aeorsync.remote.address_cache import Roaming
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import CALL_TIMEOUT_S, request_id_header
from aeorsync.wire.headers import ACK_REPORT, UNCONFIRMED
from aeorsync.wire.unconfirmed import Unconfirmed


class JsonOf[Struct](dict[str, Any]):
    """The type of one of the server's structs as decoded JSON. For annotations only.

    mypy checks field names and types against the struct (``tools/json_types.py``). The value
    is the plain dict that the node sent: it keeps unknown fields and has no defaults. Index a
    field that a node always sends. Use ``get`` only for one that may be `UNSET`, that a struct
    with ``omit_defaults`` leaves out, or that AeorDB lacks if the command works with its nodes.
    """


async def request_json(  # noqa: PLR0913  # the parts of a request
    url: str,
    bearer: str | None,
    method: str,
    path: str,
    body: object = None,
    *,
    ca_file: Path | None = None,
    deadline_s: float = CALL_TIMEOUT_S,
    roaming: Roaming | None = None,
    limits_access: bool = False,
) -> dict[str, Any]:
    """Send one request and return its JSON response. A list is returned under ``items``.

    ``path`` is percent-encoded, and ``body`` is sent as JSON. ``ca_file`` is a PEM file of CAs to
    trust instead of the system's. For errors, see `remote.connection`.

    With ``limits_access``, the result gains the field of `read_unconfirmed`.
    """
    trust = None if ca_file is None else load_client_trust(ca_file)
    connection = Connection(
        url, None if bearer is None else lambda: bearer, trust=trust, roaming=roaming
    )
    connection.require_supported_node()
    payload = b"" if body is None else msgspec.json.encode(body)
    fields = {**request_id_header(), **({ACK_REPORT: "1"} if limits_access else {})}
    report: dict[str, Any] = {}
    try:
        response = await connection.call(
            method,
            path,
            payload,
            deadline_s=deadline_s,
            fields=fields,
            on_headers=lambda headers: report.update(read_unconfirmed(headers)),
        )
    finally:
        await connection.close()
    try:
        decoded = msgspec.json.decode(response, type=dict[str, Any] | list[Any])
    except DECODE_ERRORS as error:
        raise BadRequestError(f"the response from {url} did not come from a node") from error
    return {"items": decoded} if isinstance(decoded, list) else decoded | report


def read_unconfirmed(headers: Mapping[str, str]) -> dict[str, Any]:
    """Return a response's `Unconfirmed` as the field ``unconfirmed``. Most have none."""
    with suppress(*DECODE_ERRORS):
        report = msgspec.json.decode(headers.get(UNCONFIRMED, ""), type=Unconfirmed)
        return {"unconfirmed": msgspec.to_builtins(report)}
    return {}
