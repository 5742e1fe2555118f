"""``/remote.php/dav/uploads/USER/ID``: uploads a large file in parts.

MKCOL ID         begins            PROPFIND ID      lists the parts
PUT ID/NUMBER    adds a part       DELETE ID        cancels
MOVE ID/.file    stores the joined parts at `Destination`, with the checks of a PUT
"""

import hashlib
import re
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final
from urllib.parse import quote

from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.hashing import hasher
from aeorsync.core.versions import Content
from aeorsync.errors import BadRequestError, DeniedError, ReadOnlyError
from aeorsync.node.adapters.nextcloud import files
from aeorsync.node.adapters.nextcloud.calls import (
    ROUTE_OPTIONS,
    as_dav_call,
    derive_call,
)
from aeorsync.node.adapters.nextcloud.contacts import record_contacts
from aeorsync.node.adapters.nextcloud.listings import (
    format_row,
    multistatus_response,
)
from aeorsync.node.adapters.nextcloud.upload_records import PartedUpload, RunningChecksum
from aeorsync.node.api.dav import propfind, xml_documents
from aeorsync.node.api.dav.changes import CONDITION_HEADERS
from aeorsync.node.api.dav.clients import IF_HEADER, USER_AGENT_HEADER
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import parse_address, require_any_op
from aeorsync.node.api.dav.xml_documents import DAV
from aeorsync.node.api.files.uploads import MAX_SMALL_BODY, Checksums, UploadBody, receive_file
from aeorsync.node.api.request.etag_headers import Headers
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Routes, text_header
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking

_ROUTE: Final = "/remote.php/dav/uploads/{path:path}"
_LAST_STEP: Final = ".file"
_PART_NAME: Final = re.compile(r"([0-9]{1,20})(?:-[0-9]{1,20})?")
_LENGTH: Final = re.compile(rb"[0-9]{1,19}")
_ANDROID_PART_BYTES: Final = 10_240_000
"""The parts of the Android app have this size, or a multiple of it."""
_DESTINATION: Final = text_header("Destination", "URL of the file.")
_FILE_HEADERS: Final = (
    *CONDITION_HEADERS,
    *files.UPLOAD_HEADERS,
    IF_HEADER,
    USER_AGENT_HEADER,
    text_header("X-OC-Mtime", "Modification time in seconds."),
    text_header("OC-Checksum", "SHA1 or MD5 that the file must have."),
)
"""The headers of the last step that describe the file."""

routes = Routes()


class _PartBody(UploadBody):
    def __init__(self, call: Call, checksum: RunningChecksum) -> None:
        super().__init__(call, call.headers())
        self.checksum = checksum

    async def read_piece(self) -> bytes:
        piece = await super().read_piece()
        self.checksum.sha1.update(piece)
        self.checksum.content.update(piece)
        return piece


def _read_request(request: Call) -> tuple[Call, PartedUpload, str]:
    """Return the translated request, its upload, and the name within it. Check the permissions."""
    call = as_dav_call(request, is_upload=True)
    access = call.caller.access
    if not access.may_write_somewhere():
        raise DeniedError("this app may not store files anywhere")
    if destination := call.request.headers.get("destination"):
        require_any_op(access, parse_address(destination), Op.CREATE, Op.UPDATE)
    upload_id, _, name = call.raw_path.strip("/").partition("/")
    return call, PartedUpload(call.node, call.caller, upload_id), name


def _read_length(headers: Headers, name: bytes) -> int | None:
    text = headers.get(name)
    if text is not None and not _LENGTH.fullmatch(text):
        raise BadRequestError(f"{name.decode()} is not a number; nothing was stored")
    return None if text is None else int(text)


@routes.add(
    "MKCOL",
    _ROUTE,
    **ROUTE_OPTIONS,
    status=201,
    parameters=(_DESTINATION, USER_AGENT_HEADER, *files.UPLOAD_HEADERS),
)
@record_contacts
async def begin_upload(request: Call) -> Response:
    """Begin an upload in parts."""
    call, upload, _ = _read_request(request)
    if rejection := await call.node.member.write_rejection_reason():
        raise ReadOnlyError(rejection)
    await blocking.run(upload.begin, _read_length(call.headers(), b"oc-total-length"))
    return Response(status_code=201)


@routes.add(
    "PUT",
    _ROUTE,
    **ROUTE_OPTIONS,
    status=201,
    parameters=(_DESTINATION, USER_AGENT_HEADER, files.TOTAL_LENGTH_HEADER),
    takes_bytes=True,
)
@record_contacts
async def add_part(request: Call) -> Response:
    """Store one part of an upload."""
    call, upload, name = _read_request(request)
    size = _read_length(call.headers(), b"content-length")
    if size is None or not _PART_NAME.fullmatch(name):
        raise BadRequestError("a part needs a number as its name, and a Content-Length")
    body = _PartBody(call, upload.checksum())
    total = _read_length(call.headers(), b"oc-total-length")
    await blocking.run(upload.reserve_part, name, size, total)
    _, get_content = await receive_file(call, body)
    await blocking.run(lambda: upload.add_part(name, get_content(), body.checksum))
    return Response(status_code=201)


@routes.add("PROPFIND", _ROUTE, **ROUTE_OPTIONS, status=207, takes_bytes=True)
async def list_parts(request: Call) -> Response:
    """List the parts of an upload that have arrived."""
    call, upload, _ = _read_request(request)
    await xml_documents.read_body(call, propfind.MAX_BODY, PropfindRequest.parse)
    parts, _ = await blocking.run(upload.read)
    href = f"{call.request.scope['href_prefix']}/{quote(call.raw_path.strip('/'))}/"
    rows = [format_row(href, [(f"{DAV}resourcetype", "<d:collection/>")])]
    rows += (
        format_row(
            href + name, [(f"{DAV}resourcetype", ""), (f"{DAV}getcontentlength", str(part.size))]
        )
        for name, part in parts.items()
    )
    return multistatus_response(call, rows)


@routes.add("DELETE", _ROUTE, **ROUTE_OPTIONS, status=204)
async def cancel_upload(request: Call) -> Response:
    """Cancel an upload."""
    _, upload, name = _read_request(request)
    if name:  # the desktop client then begins again
        raise BadRequestError("a single part cannot be deleted; delete the whole upload")
    await blocking.run(upload.cancel)
    return Response(status_code=204)


@routes.add(
    "MOVE",
    _ROUTE,
    **ROUTE_OPTIONS,
    status=201,
    extra_statuses=(204,),
    parameters=(
        *_FILE_HEADERS,
        _DESTINATION,
        text_header("Overwrite", "With `F`, only if the destination does not exist."),
        IDEMPOTENCY_KEY,
    ),
)
@record_contacts
async def finish_upload(request: Call) -> Response:
    """Store the parts of an upload as one file."""
    call, upload, name = _read_request(request)
    given = call.headers()
    if name != _LAST_STEP or b"destination" not in given:
        raise BadRequestError(f"to finish an upload, move {_LAST_STEP} to a Destination")
    path = parse_address(call.request.headers["destination"])
    parts, total = await blocking.run(upload.read)
    ordered = sorted(parts.items(), key=lambda part: _number_of(part[0]))
    names = {parameter.name.lower().encode() for parameter in _FILE_HEADERS}
    headers = {name: text for name, text in given.items() if name in names}
    headers[b"content-length"] = b"%d" % sum(part.size for part in parts.values())
    if total is not None:
        headers.setdefault(b"oc-total-length", b"%d" % total)
    if given.get(b"overwrite", b"").upper() == b"F":
        headers[b"if-none-match"] = b"*"
    is_verifiable = not headers.keys().isdisjoint((b"oc-total-length", b"oc-checksum"))
    contents, repository = [part for _, part in ordered], call.node.repository

    def join() -> tuple[bytes, Content]:  # runs after the conditions were checked
        if not is_verifiable:
            _require_all_parts(dict(ordered))
            _reject_missing_last_byte(call.raw_path.partition("/")[0], paths.name(path), headers)
        joined = repository.begin_upload()
        if repository.touch_file_chunks(contents)[0]:
            upload.cancel()
            raise BadRequestError("the server no longer has some parts; send the file again")
        whole_hash = _verify_and_hash(repository, contents, upload.checksum(), headers)
        content = joined.join(contents, whole_hash)
        return b"".join(repository.read(content, 0, min(content.size, MAX_SMALL_BODY))), content

    response = await files.put(derive_call(call, "PUT", path, headers), join)
    await blocking.run(upload.finish)
    return response


def _verify_and_hash(
    repository: Repository, parts: Sequence[Content], running: RunningChecksum, headers: Headers
) -> bytes:
    """Return the content hash of the joined parts, or reject them if a checksum does not match."""
    sha1 = b"SHA1:" + running.sha1.hexdigest().encode()
    if running.covers(parts) and headers.get(b"oc-checksum", sha1) == sha1:
        return running.content.digest()
    whole, checksums = hasher(), Checksums(headers)
    for part in parts:
        for piece in map(bytes, repository.read(part)):
            whole.update(piece)
            checksums.update(piece)
    checksums.verify()
    return whole.digest()


def _number_of(part_name: str) -> int:
    return int(part_name.partition("-")[0])


def _require_all_parts(parts: Mapping[str, Content]) -> None:
    """Reject parts that are neither counted from 0 or 1, nor named by their offsets."""
    numbers = list(map(_number_of, parts))
    offsets = [0, *accumulate(part.size for part in parts.values())]
    counted = (list(range(first, first + len(parts))) for first in (0, 1))
    if not parts or numbers not in (*counted, offsets[:-1]):
        raise BadRequestError("a part of the upload is missing; nothing was stored")


def _reject_missing_last_byte(upload_id: str, name: str, headers: Headers) -> None:
    """Reject an upload of the Android app, which omits a last part of exactly one byte.

    Its id is the MD5 of the file's name, time in milliseconds and true size. That is the name on
    the phone, so an upload that ends with a full part is accepted only if the id proves its size.
    """
    seconds = headers.get(b"x-oc-mtime", b"")
    if not _LENGTH.fullmatch(seconds):
        return
    size = int(headers[b"content-length"])

    def has_size(true_size: int) -> bool:
        return upload_id.rjust(32, "0") in (
            hashlib.md5(
                f"{original}{time_ms}{true_size}".encode(), usedforsecurity=False
            ).hexdigest()
            for original in {name, re.sub(r" \(\d+\)(?=(\.[^.]*)?$)", "", name)}
            for time_ms in range(int(seconds) * 1000, (int(seconds) + 1) * 1000)
        )

    needs_proof = size % _ANDROID_PART_BYTES == 0 and re.fullmatch("[0-9a-f]{25,32}", upload_id)
    if not has_size(size) if needs_proof else has_size(size + 1):
        raise BadRequestError(
            "the last byte of this file seems to be missing; nothing was stored. Upload it "
            "in a browser instead"
        )
