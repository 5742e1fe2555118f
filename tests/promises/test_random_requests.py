"""Requests generated from the OpenAPI document break nothing, for any kind of caller."""

from pathlib import Path

import pytest

from tools.requests.walks import Walk


@pytest.mark.usefixtures("one_thread")
@pytest.mark.parametrize("masters", [True, False], ids=["masters", "limited"])
def test_responses_to_generated_requests_match_the_openapi_document(
    base: Path, *, masters: bool
) -> None:
    walk = Walk(base, 20, masters=masters)
    try:
        outcome = walk.go(3, every=5)
    finally:
        walk.close()
    assert outcome.wrong == []
    assert outcome.count > 350
