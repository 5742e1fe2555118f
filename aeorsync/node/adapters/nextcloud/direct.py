"""The direct address of a file, for a video player, which sends no password.

Its token is ``KEY.FILE.EXPIRY.SIGNATURE``, and nothing is stored. Each request reads with the
current access of that key. The token is in the query, which is never logged.
"""

import re
from hmac import compare_digest
from typing import Final
from uuid import UUID

from blake3 import blake3
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core.times import HOUR_MS
from aeorsync.errors import BadRequestError, DeniedError, NotFoundError
from aeorsync.node.adapters.nextcloud import ocs
from aeorsync.node.adapters.nextcloud.calls import OPEN_ROUTE_OPTIONS
from aeorsync.node.adapters.nextcloud.history import find_file
from aeorsync.node.api.files import downloads
from aeorsync.node.api.request.credentials import base_url, reject_active_content
from aeorsync.node.api.request.etag_headers import RANGE_HEADERS
from aeorsync.node.api.request.transfers import Transfer
from aeorsync.node.api.web.endpoint import Call, text_header

_LIFETIME_MS: Final = 4 * HOUR_MS
"""A player requests the address again for each seek, so it must outlast a video."""
_ROUTE: Final = "/remote.php/direct"
_SIGNATURE_CONTEXT: Final = "aeorsync 2026 direct addresses v1"
_DESTINATION: Final = text_header("Sec-Fetch-Dest", "How a browser will use the file.")

routes = ocs.OcsRoutes()


def _signed(call: Call, claims: str) -> str:
    digest = blake3(call.node.seal_secret + claims.encode(), derive_key_context=_SIGNATURE_CONTEXT)
    return f"{claims}.{digest.hexdigest()}"


def _verify_token(call: Call, token: str) -> tuple[UUID, int]:
    """Return the ids of a token's key and file. A forged token is refused like an expired one."""
    claims, _, _ = token.rpartition(".")
    if compare_digest(token.encode(), _signed(call, claims).encode()):
        key_id, file_id, expires_ms = claims.split(".")
        if call.node.wall.now_ms() < int(expires_ms):
            return UUID(key_id), int(file_id)
    raise NotFoundError("this address has expired; open the file again in the app")


@routes.serve("POST", "/apps/dav/api/v1/direct")
async def create_address(call: Call) -> object:
    """Return the direct address of a file."""
    file_id = (await ocs.receive_fields(call)).get("fileId", "")
    if not re.fullmatch("[0-9]{1,20}", file_id):
        raise BadRequestError("specify the number of a file as fileId")
    await call.run_queued(lambda: find_file(call, int(file_id)))  # raises if there is none
    if not call.caller.secret:  # the address would outlast a token or a browser's session
        raise DeniedError("a direct address needs an app password or an API key")
    claims = f"{call.caller.key_id}.{file_id}.{call.node.wall.now_ms() + _LIFETIME_MS}"
    return {"url": f"{base_url(call.request.scope)}{_ROUTE}?token={_signed(call, claims)}"}


@routes.add("HEAD", _ROUTE, **OPEN_ROUTE_OPTIONS)
@routes.add(
    "GET", _ROUTE, **OPEN_ROUTE_OPTIONS, parameters=(*RANGE_HEADERS, _DESTINATION), media=("*/*",)
)
async def download(call: Call) -> Response:
    """Download the file of a direct address."""
    scope = call.request.scope
    key_id, file_id = _verify_token(call, call.query.text("token") or "")
    reject_active_content(scope)
    _, caller = await scope["authenticator"].require_key(key_id)
    transfer = Transfer(scope["authenticator"], caller, call.request.receive)
    scope["query_string"] = b""  # it could select another version
    call = replace(call, caller=caller, transfer_paths=transfer.paths)
    path = await call.run_queued(lambda: find_file(call, file_id))
    return transfer.supervise(await downloads.get_version(call, path, None))
