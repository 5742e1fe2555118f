"""Error hints suggest the next step, depending on the stored logins."""

from pathlib import Path

import pytest

from aeorsync.config import hints
from aeorsync.config.settings import DEFAULT_URL, Profile, Profiles, TargetNode
from aeorsync.errors import DeniedError, HttpsExpectedError, ReadOnlyError, UnauthorizedError
from tests.support.messages import assert_mentions


def test_the_suggested_next_step_depends_on_the_stored_logins(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    nobody, refused = TargetNode(DEFAULT_URL, None), UnauthorizedError("why")
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "share"))
    assert_mentions(
        hints.getting_started_hint(nobody),
        "aeorsync invite --person NAME --admin",
        "aeorsync accept ADDRESS CODE",
    )
    on_a_server = hints.getting_started_hint(nobody, HttpsExpectedError("why"))
    assert on_a_server.endswith("aeorsync login https://localhost:6830")
    assert "invite" not in on_a_server
    assert "logged in" not in hints.explain_key_refusal(nobody, refused, "why")
    Profiles.for_current_user().save(Profile("default", "http://a:1", "aeor_k_some"))
    assert hints.getting_started_hint(nobody) == ""
    told = hints.explain_key_refusal(nobody, refused, "why")
    assert_mentions(told, "http://a:1", f"aeorsync login {DEFAULT_URL}")
    assert hints.explain_key_refusal(TargetNode(DEFAULT_URL, "key"), refused, "why").startswith(
        "why. Log in again"
    )
    denied = hints.explain_key_refusal(TargetNode(DEFAULT_URL, "key"), DeniedError("no"), "no")
    assert denied.startswith("no; supply a key with this permission")
    closed = hints.explain_key_refusal(TargetNode(DEFAULT_URL, "key"), ReadOnlyError("no"), "no")
    assert closed == "no", "no key may do it"
