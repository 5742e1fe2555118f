"""A one-time sync in a folder with the policy `merge` ends with the merged text.

The node of these tests runs no background tasks, so it merges only when a client asks.
"""

from unittest.mock import patch

import pytest

from aeorsync.cli.sync.messages import format_event
from aeorsync.device.folder.model.events import Event, Report
from aeorsync.errors import BadRequestError
from aeorsync.node.api.sync import conflicts
from tests.folder.scenarios import Person, PersonFactory, are_equal, sync
from tests.support.nodes.hosts import Host


@pytest.fixture
def person(hosted: PersonFactory) -> PersonFactory:
    return hosted


@pytest.fixture
def merge_policy(host: Host) -> None:
    host.repository.policies.update("/", {"conflicts": "merge"}).result()


def edit_note(a: Person, b: Person, by_b: str = "one\ntwo\nTHREE\n") -> None:
    """Let both users edit a note, and upload only the edit of ``a``."""
    a.write("note", "one\ntwo\nthree\n")
    sync(a, b)
    a.write("note", "ONE\ntwo\nthree\n")
    b.write("note", by_b)
    a.sync()


@pytest.mark.usefixtures("merge_policy")
def test_one_sync_merges_its_edit_and_reports_no_conflict(a: Person, b: Person) -> None:
    edit_note(a, b)
    outcome = b.sync()
    assert (outcome.conflicts, outcome.downloaded) == (0, 1)
    assert b.texts == {"note": "ONE\ntwo\nTHREE\n"}
    a.sync()
    assert are_equal(a, b)


@pytest.mark.usefixtures("merge_policy")
def test_sync_says_merged_on_both_devices(a: Person, b: Person) -> None:
    edit_note(a, b)
    for person in (b, a):
        events: list[Event] = []

        async def once(person: Person = person, report: Report = events.append) -> None:
            async with person.opened() as folder:
                await folder.run_once(report)

        person.loop.run(once())
        lines = filter(None, map(format_event, events))
        assert [line[0][0] for line in lines][-1] == "merged"


@pytest.mark.usefixtures("merge_policy")
def test_a_note_that_two_devices_create_from_a_template_keeps_its_text(a: Person, b: Person):
    sync(a, b)
    a.write("today.md", "# Tasks\n- dig\n# Notes\n")
    b.write("today.md", "# Tasks\n# Notes\n")
    sync(a, b, a)
    assert a.texts == b.texts == {"today.md": "# Tasks\n- dig\n# Notes\n"}


@pytest.mark.usefixtures("merge_policy")
def test_overlapping_edits_are_reported_as_a_conflict(a: Person, b: Person) -> None:
    edit_note(a, b, "1\ntwo\nthree\n")
    assert b.sync().conflicts == 1
    assert b.all_contents == ["1\ntwo\nthree\n", "ONE\ntwo\nthree\n"]


def test_a_sync_merges_nothing_without_the_policy(a: Person, b: Person) -> None:
    edit_note(a, b)
    assert b.sync().conflicts == 1
    assert b.all_contents == ["ONE\ntwo\nthree\n", "one\ntwo\nTHREE\n"]


@pytest.mark.usefixtures("merge_policy")
def test_a_rejected_merge_request_does_not_fail_the_sync(a: Person, b: Person) -> None:
    edit_note(a, b)
    too_old = BadRequestError("unknown field by_policy")
    with patch.object(conflicts, "_check_by_policy", side_effect=too_old) as check:
        assert b.sync().conflicts == 1
    assert check.call_count == 1
