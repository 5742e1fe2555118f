"""A plain directory whose name the server has given to a private folder."""

from aeorsync.core.private.layout import MARKER_CONTENT
from tests.folder.scenarios import Person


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
