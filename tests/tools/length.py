"""How long the tests are that go through cases by chance and have no script of their own."""

import os
from typing import Final

TIMES: Final = int(os.environ.get("TEST_LONGER", "1"))
"""``TEST_LONGER=10 ./scripts/test tests/promises`` tries ten times as many cases."""
