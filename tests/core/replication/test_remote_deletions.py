"""When a deletion on another node applies to the local node."""

import pytest

from aeorsync.core.replication.remote_deletions import FileOutcome, decide_outcome
from aeorsync.core.versions import Entry
from tests.core.strategies import version

FILE, EDITED = (
    Entry((version(1, 1),)),
    Entry((version(1, 2, body=b"y", vector=((1, 1),), wall_ms=3000),)),
)
DELETION = Entry((version(2, 1, deleted=True, base=b"x", vector=FILE.context, wall_ms=2000),))


@pytest.mark.parametrize(
    ("apart", "fate"), [(False, FileOutcome.DELETED), (True, FileOutcome.USER_DECIDES)]
)
def test_a_deletion_made_in_another_cluster_deletes_nothing_here(
    *, apart: bool, fate: FileOutcome
) -> None:
    assert decide_outcome(FILE, DELETION, dict(DELETION.context), apart=apart) is fate


@pytest.mark.parametrize("apart", [False, True])
def test_later_edit_is_kept_and_forgotten_deletion_needs_a_user_decision(*, apart: bool) -> None:
    assert (
        decide_outcome(EDITED, DELETION, dict(DELETION.context), apart=apart) is FileOutcome.KEPT
    )
    assert (
        decide_outcome(EDITED, None, dict(EDITED.context), apart=apart) is FileOutcome.USER_DECIDES
    )
    assert decide_outcome(EDITED, None, dict(DELETION.context), apart=apart) is FileOutcome.KEPT
