"""`/versions/timeline/{path}`: lists when, by whom and how the files of a directory changed."""

from collections import Counter
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.paths import from_key
from aeorsync.core.timeline.changes import Action
from aeorsync.core.timeline.grouping import ChangeGroup
from aeorsync.errors import NotFoundError
from aeorsync.node.api.snapshots.timeline_details import describe_group
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Parameter,
    Revisions,
    Routes,
    integer_parameter,
    json_response,
)
from aeorsync.node.storage.snapshots.directory_timeline import timeline_page
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.timeline import Timeline, TimelineEntry

_DEFAULT_LIMIT, _MAX_LIMIT = 20, 1000
_MAX_DETAILED_LIMIT: Final = 100
_MAX_EXAMPLES: Final = 3
_MAX_AUTHORS: Final = 10

routes = Routes()


@routes.add(
    "GET",
    "/versions/timeline/{path:path}",
    access=Audience.USER,
    parameters=(
        integer_parameter(
            "before",
            "List only changes before this time, in milliseconds since the Unix epoch.",
            minimum=0,
        ),
        integer_parameter(
            "limit",
            f"Maximum number of entries. Defaults to {_DEFAULT_LIMIT}.",
            minimum=1,
            maximum=_MAX_LIMIT,
        ),
        Parameter(
            "details",
            {"type": "boolean", "default": False},
            "Also list who did what to which files. "
            f"A page then has at most {_MAX_DETAILED_LIMIT} entries.",
        ),
    ),
    revisions=Revisions.CURRENT,
)
async def show_timeline(call: Call) -> Json[Timeline]:
    """List the changes in a directory, newest first, and mark bursts of damage."""
    query = call.query
    before = query.integer("before", 0)
    details = query.flag("details")
    limit = query.integer("limit", 1) or _DEFAULT_LIMIT
    limit = min(limit, _MAX_DETAILED_LIMIT if details else _MAX_LIMIT)
    return json_response(
        await call.run_queued(lambda: _build_timeline(call, limit, before, details=details))
    )


def _build_timeline(call: Call, limit: int, before: int | None, *, details: bool) -> Timeline:
    path, access = call.path, call.caller.access
    with call.node.repository.view() as view:
        page = timeline_page(view, path, access, limit, before, check=raise_if_cancelled)
        if page is None:
            raise NotFoundError(f"no directory was found at {path}")
        oldest = None if page.has_more or not page.groups else page.groups[-1]
        entries = [_timeline_entry(call, one, is_oldest=one is oldest) for one in page.groups]
        if details:
            entries = [
                replace(entry, details=describe_group(call, view, group))
                for entry, group in zip(entries, page.groups, strict=True)
            ]
    cursor = entries[-1].began_at if page.has_more else None
    return Timeline(path=path, entries=entries, next=cursor)


def _timeline_entry(call: Call, group: ChangeGroup, *, is_oldest: bool) -> TimelineEntry:
    changes = group.changes
    actions = {one.action for one in changes}

    def count(action: Action) -> int:
        return (
            len({one.key for one in changes if one.action == action}) if action in actions else 0
        )

    marks = Counter([one.author for one in changes]).most_common(_MAX_AUTHORS)
    authors = (call.node.files.authors.author_of_mark(mark) for mark, _ in marks)
    harmed = (one for one in changes if one.harm) if group.damage else iter(changes)
    keys = dict.fromkeys(one.key for one in islice(harmed, _MAX_EXAMPLES * _MAX_EXAMPLES))
    return TimelineEntry(
        began_at=group.start_ms,
        ended_at=changes[-1].when,
        restore_at=None if is_oldest and actions == {"added"} else group.start_ms - 1,
        authors=[author for author in authors if author is not None],
        added=count("added"),
        changed=count("changed"),
        renamed=count("renamed"),
        deleted=count("deleted"),
        restored=count("restored"),
        damage=group.damage,
        examples=[from_key(key) for key in islice(keys, _MAX_EXAMPLES)],
    )
