"""A plain directory whose name the server has given to a private folder."""

import pytest

from aeorsync.core.private.layout import MARKER_CONTENT
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.plan.withheld import release_withheld
from tests.folder.scenarios import Person, names_on_server


def test_a_directory_that_became_private_warns_that_a_rename_uploads_it(a: Person) -> None:
    a.create_files("vault/old")
    a.sync()
    a.root_request("DELETE", f"/files{a.remote}/vault?recursive=true")
    a.root_request("PUT", f"/files{a.remote}/vault", content=MARKER_CONTENT)
    a.create_files("vault/new")
    for _ in range(2):
        [problem] = a.sync().problems
        assert "would be uploaded unencrypted" in problem.message
    (a.path / "vault").rename(a.path.parent / "outside")
    outcome = a.sync()
    assert (outcome.problems, outcome.uploaded) == ((), 0)
    assert (a.path.parent / "outside/new").exists()


@pytest.mark.parametrize("was_synced", [True, False], ids=["converted", "new"])
def test_work_for_a_private_folder_is_withheld_when_that_folder_goes_away(a, person, was_synced):
    a.create_files("other", *(["vault/old"] if was_synced else []))
    a.sync()
    if was_synced:
        a.root_request("DELETE", f"/files{a.remote}/vault?recursive=true")
    a.root_request("PUT", f"/files{a.remote}/vault", content=MARKER_CONTENT)
    a.write("vault/old", "a secret edit")
    a.write("vault/sub/new", "a secret")
    a.sync()
    a.root_request("DELETE", f"/files{a.remote}/vault")
    for _ in range(2):
        assert ProblemReason.WITHHELD in {problem.why for problem in a.sync().problems}
    assert names_on_server(person) - {"vault"} == {"other"}
    with Ledger(a.ledger) as ledger:
        release_withheld(ledger, "vault")
    assert a.sync().problems == ()
    b = person("b")
    b.sync()
    assert {"a secret edit", "a secret"} <= {*b.all_contents}


def test_a_pass_that_has_not_scanned_the_directory_also_warns_of_a_rename(a: Person) -> None:
    a.create_files("other", "vault/old")
    a.sync()
    a.root_request("DELETE", f"/files{a.remote}/vault?recursive=true")
    a.root_request("PUT", f"/files{a.remote}/vault", content=MARKER_CONTENT)
    a.create_files("vault/new")
    [problem] = a.sync_scope(ScanScope("remote", frozenset())).problems
    assert "would be uploaded unencrypted" in problem.message
