"""Uploads what the user did to conflict copies.

Editing a copy edits its version: the new version replaces that one and no other. The same commit
then states the version that readers see again, so that they go on seeing it. Deleting a copy gives
its version up.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from aeorsync.core.versions import Kind
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    NotFoundError,
    PreconditionError,
    ReadOnlyError,
    StaleError,
)
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk.chunk_reader import modes_of
from aeorsync.folder.model.events import Uploaded, Why
from aeorsync.folder.model.local import Agreed, Copy, places
from aeorsync.folder.model.steps import EditCopy, Upload
from aeorsync.folder.upload.commits import commit_file
from aeorsync.folder.upload.large_files import send_file
from aeorsync.runtime import bridge
from aeorsync.wire.blobs import CommitDelete, CommitFile, CommitLink, CommitRequest

_REFUSALS: Final = (
    BadRequestError,
    NotFoundError,
    ConflictError,
    PreconditionError,
    ReadOnlyError,
)


async def push_edits(
    work: PassContext, edits: Iterable[EditCopy], *, pushes: bool, deletes: bool
) -> None:
    """Tell the server which copies were edited or deleted, as far as that may travel."""
    for edit in edits:
        if not (deletes if edit.found.fingerprint is None else pushes):
            text = "this conflict copy was changed here, and changes here do not travel"
            work.trouble(edit.found.path, Why.LOCAL_CHANGE, text)
            continue
        try:
            if edit.found.fingerprint is None:
                await _give_up(work, edit)
            else:
                await _edit(work, edit)
        except StaleError:
            work.rest.again.add(edit.found.path)
        except _REFUSALS as error:
            text = f"the server refused this edit of a version: {error.told or error.message}"
            work.trouble(edit.found.path, Why.REFUSED, text)


async def _give_up(work: PassContext, edit: EditCopy) -> None:
    agreed = await bridge.run(work.ledger.agreed, edit.path)
    path = work.scope.absolute(edit.path)
    if agreed is None:
        # No version is visible here, so delete this one directly. To give it up would commit the
        # visible version again, under a new id, and that may be the next one to be deleted.
        await _delete(work, path, edit.copy)
        work.tally.deleted_remote += 1
    elif agreed.version != edit.copy.version:
        # If both are equal, the user has moved the copy over the file, and so has chosen this
        # version: the server may have recognised it by its content.
        await _drop(work, path, edit.copy)
        work.tally.deleted_remote += 1
    await bridge.run(work.ledger.drop_copy, edit.found.path)
    work.rest.has_news = True


async def _drop(work: PassContext, path: str, copy: Copy) -> None:
    try:
        # If the version is gone, another client has given it up.
        with suppress(NotFoundError):
            await work.server.give_up(path, copy.version)
    except ConflictError:
        # The version that readers saw is gone, so they see this one by now.
        await _delete(work, path, copy)


async def _delete(work: PassContext, path: str, copy: Copy) -> None:
    gone = CommitDelete(path=path, base=copy.etag)
    await work.server.commit(CommitRequest(deletes=[gone]))


async def _edit(work: PassContext, edit: EditCopy) -> None:
    found = edit.found
    here = found.fingerprint
    if here is None or here.kind is not Kind.FILE or found.content is None:
        text = "a conflict copy has to be a file; make it one again, or delete it"
        work.trouble(found.path, Why.CLASH, text)
        return
    give = Upload(found.path, here, found.content, "", edit.copy.etag, None)
    await send_file(work, give, at_once=True)
    path = work.scope.absolute(edit.path)
    winner = await bridge.run(work.ledger.agreed, edit.path)
    if winner is not None and winner.base == edit.copy.etag:
        winner = None  # the visible version is gone, and this one is visible now
    modes = await bridge.run(modes_of, work.root, [found.path])
    if modes is not None and found.path not in modes:
        raise StaleError("it is gone")
    files = [commit_file(path, give, None if modes is None else modes[found.path])]
    links = []
    if winner is not None and winner.kind is Kind.FILE:
        files.append(_file_again(path, winner, has_modes=work.root.has_modes))
    elif winner is not None and winner.kind is Kind.SYMLINK:
        links.append(CommitLink(path=path, target=winner.content.decode(), base=winner.base))
    await work.server.commit(CommitRequest(files=files, links=links))
    work.tally.uploaded += 1
    work.rest.has_news = True
    work.report(Uploaded(edit.path, here.size, is_new=False))
    # The server reports the new version's id next; until then the copy is known by its content.
    copy = type(edit.copy)(edit.path, "", edit.copy.etag, found.content.hash, here)
    await bridge.run(work.ledger.add_copy, found.path, copy)


def _file_again(path: str, winner: Agreed, *, has_modes: bool) -> CommitFile:
    return CommitFile(
        path=path,
        chunks=[place.id.hex() for place in places(winner.chunks)],
        content_hash=winner.content.hex(),
        size=winner.fingerprint.size,
        base=winner.base,
        mtime_ns=winner.mtime_ns,
        executable=winner.fingerprint.executable if has_modes else None,
    )
