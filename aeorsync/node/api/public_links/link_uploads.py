"""`PUT /s/{link}/{name}`: accepts a file through an upload link.

An upload never reveals or overwrites a file. If the name is taken, a number is appended, and the
response does not reveal that. The version history shows the link as the author. A retry with the
same idempotency key does not store the file twice.

The names of private folders count as taken, and a link into a private folder accepts nothing.

Leading dots are removed from names, because programs treat files such as `.aeorsyncignore` and
`.git/config` as settings.

Bytes count toward the link's quota as they arrive (`api.state.unfinished_uploads`).

`PATCH` accepts a file in parts, for proxies that limit a request (`api.state.partial_uploads`).
"""

from collections.abc import Callable
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth.access import not_found_error
from aeorsync.core.copy_names import find_numbered_name_fast
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.versions import Content
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    LinkExpiredError,
    NotFoundError,
    ReadOnlyError,
    TooLargeError,
)
from aeorsync.node.api.bodies import media_types
from aeorsync.node.api.files.listing import HIDDEN_PREFIX
from aeorsync.node.api.files.uploads import (
    CHECKSUM_HEADERS,
    MAX_SMALL_BODY,
    MTIME_HEADER,
    UploadBody,
    receive_file,
    reject_unsupported_body,
)
from aeorsync.node.api.public_links.visits import (
    AUTH_HEADERS,
    LINK_PREFIX,
    LinkVisit,
    authenticate_visit,
    publish_link_use,
)
from aeorsync.node.api.request.etag_headers import Headers
from aeorsync.node.api.state.partial_uploads import PartialUpload
from aeorsync.node.api.state.unfinished_uploads import UploadMeter
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Audience,
    Call,
    Json,
    Routes,
    integer_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.storage.access.bound_rules import is_linked_item_present
from aeorsync.node.storage.access.public_links import LinkUsage, check_link_limits
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.changes.permissions import require_create
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import is_file_or_symlink
from aeorsync.node.storage.tree.private_folders import private_root, private_root_at
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.file_limit import check_file_size
from aeorsync.wire.headers import parse_mtime
from aeorsync.wire.limits import MIB

PART_SIZE: Final = 4 * MIB
MAX_DEPTH: Final = 64
"""Maximum number of directories in the name of an uploaded file."""

routes = Routes()


class HandedIn(msgspec.Struct, frozen=True):
    """The result of an upload through an upload link.

    Attributes:
        size: Size of the file in bytes, or of its parts so far.
    """

    handed_in: bool
    size: int


@routes.add(
    "PUT",
    f"{LINK_PREFIX}{{path:path}}",
    access=Audience.OPEN,
    status=201,
    errors=(NotFoundError, LinkExpiredError, TooLargeError, MediaTypeError),
    parameters=(*AUTH_HEADERS, MTIME_HEADER, *CHECKSUM_HEADERS, IDEMPOTENCY_KEY),
    takes_bytes=True,
    ignores_unknown_parameters=True,
)
async def upload_file(call: Call) -> Json[HandedIn]:
    """Upload a file through an upload link."""
    link_visit, before, meter = await _admit_upload(call)
    with meter:
        body = _MeteredBody(link_visit, call.headers(), before, meter)
        return await _commit_upload(call, link_visit, *await receive_file(call, body))


@routes.add(
    "PATCH",
    f"{LINK_PREFIX}{{path:path}}",
    access=Audience.OPEN,
    status=201,
    errors=(NotFoundError, LinkExpiredError, TooLargeError, MediaTypeError, ConflictError),
    parameters=(
        *AUTH_HEADERS,
        MTIME_HEADER,
        IDEMPOTENCY_KEY,
        text_parameter("upload", "A random id, the same for all parts. Required."),
        integer_parameter("size", "The size of the whole file. Required."),
        integer_parameter("offset", "The position of this part in the file."),
    ),
    takes_bytes=True,
)
async def upload_part(call: Call) -> Json[HandedIn]:
    """Upload the next 4 MiB of a file through an upload link. The last part adds the file."""
    link_visit, before, meter = await _admit_upload(call)
    query = call.query
    upload_id = query.text("upload")
    size, offset = query.integer("size", 1) or 0, query.integer("offset", 0) or 0
    check_link_limits(link_visit.link, before + LinkUsage(handed_in=1, size=size))
    check_file_size(None, size)
    # The part is received whole first, so a broken connection leaves the upload as it was.
    part = await UploadBody(call, call.headers()).read_head(PART_SIZE)
    if not (upload_id and part) or len(part) != min(PART_SIZE, size - offset):
        raise BadRequestError("specify upload and size, and send 4 MiB in each part but the last")
    waiting = call.node.limits.link_usage.partial_uploads
    key = call.raw_path, upload_id, size
    partial = waiting.pop(key, None) or PartialUpload(
        call.node.repository.begin_upload(), meter, part[:MAX_SMALL_BODY]
    )
    if offset > partial.upload.size:
        raise ConflictError("the earlier parts are missing; send the file again from its start")
    if offset == partial.upload.size:  # otherwise the part is a retry
        partial.meter.add(part)
        await blocking.run(partial.upload.feed, part)
    if offset + len(part) < size or partial.upload.size < size:
        waiting[key] = partial
        return json_response(HandedIn(handed_in=False, size=partial.upload.size), 201)
    with partial.meter:
        if partial.content is None:
            partial.content = await blocking.run(partial.upload.finish)
        content = partial.content
        waiting[key] = partial  # the response may get lost
        call.add_to_digest(content.hash)
        return await _commit_upload(call, link_visit, partial.head, lambda: content)


async def _admit_upload(call: Call) -> tuple[LinkVisit, LinkUsage, UploadMeter]:
    """Check an upload before its body. Return the visit, the link's usage so far, and a meter."""
    link_visit = await authenticate_visit(call)
    if not link_visit.link.hand_in:
        raise DeniedError("this link does not accept uploads")
    if not link_visit.subpath or call.raw_path.endswith("/"):
        raise BadRequestError("specify a file name: curl -T FILE LINK/")
    if link_visit.path.startswith(HIDDEN_PREFIX):
        raise BadRequestError("this name is reserved for internal use by the server")
    if link_visit.path[len(link_visit.link.path) :].strip("/").count("/") > MAX_DEPTH:
        raise BadRequestError(
            f"a file may be at most {MAX_DEPTH} folders deep; nothing was stored. Use a shorter"
            " path, or send an archive"
        )
    reject_unsupported_body(call.headers())
    await blocking.run(_precheck_not_private, link_visit)
    before = await blocking.run(call.node.accounts.public_links.total_usage, link_visit.key.key_id)
    if call.idempotency is not None and await call.idempotency.may_have_run():
        before = LinkUsage()  # the recorded use already includes this file
    unfinished = call.node.limits.link_usage.unfinished_uploads
    meter = UploadMeter(unfinished, link_visit.key.key_id, link_visit.link.space, call.node.wall)
    return link_visit, before, meter


async def _commit_upload(
    call: Call, link_visit: LinkVisit, head: bytes, store: Callable[[], Content]
) -> Json[HandedIn]:
    """Commit a received file under an unused name."""
    headers = call.headers()
    mtime_header = headers.get(b"x-aeorsync-mtime")
    content_type = media_types.content_type(
        headers.get(b"content-type"), paths.name(link_visit.path), head
    )
    mtime = None if mtime_header is None else parse_mtime(mtime_header.decode("latin-1"))
    intent = replace(call.intent, author=link_visit.call.caller.author_mark)
    await call.stop_if_retry()
    # During the upload, the link may have expired or its folder may have moved.
    link_visit = await authenticate_visit(call)
    add_file = _AddFileOperation(link_visit, lambda: FileState(store(), content_type, mtime=mtime))
    try:
        reply = await replace(link_visit.call, intent=intent).commit(
            lambda by: call.node.repository.commit(add_file, by),
            lambda size: json_response(HandedIn(handed_in=True, size=size), 201),
        )
    except (NotFoundError, ConflictError, ReadOnlyError) as error:
        # These errors contain paths that the visitor must not see.
        raise DeniedError("this file cannot be uploaded now; contact the link's sender") from error
    publish_link_use(link_visit, "hand_in", add_file.path)
    return reply


class _MeteredBody(UploadBody):
    """An upload body that is rejected as soon as it exceeds the link's quota."""

    def __init__(
        self, link_visit: LinkVisit, headers: Headers, before: LinkUsage, meter: UploadMeter
    ) -> None:
        self._link, self._previous_usage, self._meter = link_visit.link, before, meter
        super().__init__(link_visit.call, headers)

    async def read_piece(self) -> bytes:
        data = await super().read_piece()
        self._meter.add(data)
        return data

    def _check_max_size(self) -> None:
        super()._check_max_size()
        check_link_limits(
            self._link, self._previous_usage + LinkUsage(handed_in=1, size=self._size)
        )


class _AddFileOperation:
    """The writer thread operation that stores a file under an unused name and counts it."""

    def __init__(self, link_visit: LinkVisit, file: Callable[[], FileState]) -> None:
        self._visit = link_visit
        self._file = file
        self.path = link_visit.path

    def __call__(self, draft: Draft) -> int:
        """Store the file and return its size."""
        link_visit, path = self._visit, TreePath(self._visit.link.path)
        if not is_linked_item_present(link_visit.link, draft):
            raise not_found_error(path)  # do not recreate a deleted folder
        _reject_private_folder(draft.view, link_visit)
        names = link_visit.path[len(path) :].strip("/").split("/")
        *folders, name = (one.lstrip(".") or "file" for one in names)
        new_folders = 0
        for folder in folders:
            path = _unused_path(draft, path, folder, is_folder=True)
            new_folders += draft.live(path) is None
        # Removing dots or adding a number may have made the name invalid.
        path = self.path = paths.parse(_unused_path(draft, path, name))
        require_create(draft, path, link_visit.call.caller.access)
        file = self._file()
        check_file_size(None, file.content.size)  # the writer's refusal would name the path
        put_file(draft, path, file)
        node, size = link_visit.call.node, file.content.size
        use = LinkUsage(handed_in=1, size=size, folders=new_folders, last_used_at=draft.now_ms)
        node.accounts.public_links.add_usage(draft, link_visit.key, node.member.node_id, use)
        return size


def _precheck_not_private(link_visit: LinkVisit) -> None:
    """Reject an upload to a private folder before any plaintext is stored."""
    with link_visit.call.node.repository.view() as view:
        _reject_private_folder(view, link_visit)


def _reject_private_folder(view: View, link_visit: LinkVisit) -> None:
    if private_root(view, TreePath(link_visit.link.path)):
        raise DeniedError(
            "this link points into a private folder, which does not accept unencrypted files."
            " Nothing was stored; contact the link's sender"
        )


def _unused_path(
    draft: Draft, folder: TreePath, name: str, *, is_folder: bool = False
) -> TreePath:
    """Return an unused path in a folder. With ``is_folder``, an existing folder is allowed."""

    class UsedNames:
        def __contains__(self, name: object) -> bool:
            path = paths.join(folder, str(name))
            if private_root_at(draft.view, path):  # the parents were already checked
                return True
            visible = draft.live(path)
            if is_folder:
                return is_file_or_symlink(visible)
            return visible is not None or draft.has_inside(to_key(path))

    taken = UsedNames()
    return paths.join(
        folder, find_numbered_name_fast(name, taken, " ({})") if name in taken else name
    )
