"""Renames and reused names leak nothing and lose nothing. See also ``try product --items``."""

import pytest

from tools.product.items.running import run_items


@pytest.mark.parametrize("seed", range(4))
def test_each_content_stays_with_its_item_and_its_audience(tmp_path, seed):
    result = run_items(tmp_path / "run", seed)
    assert not result.kind, "\n".join([*result.log, result.failure])
