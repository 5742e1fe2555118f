"""Sets the number of cases for randomized tests that have no long-run script."""

import os
from typing import Final

TIMES: Final = int(os.environ.get("TEST_LONGER", "1"))
"""``TEST_LONGER=10 ./scripts/test tests/promises`` tries ten times as many cases."""
