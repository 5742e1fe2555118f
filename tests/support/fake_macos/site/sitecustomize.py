"""Python imports this module at startup if its directory is in ``PYTHONPATH``."""

import os
import traceback

try:
    from tests.support.fake_macos.process import pretend_to_be_macos
    from tests.support.processes import patches

    pretend_to_be_macos()
    patches.apply()
except Exception:  # noqa: BLE001 - Python would only warn, and the test would run as on Linux
    traceback.print_exc()
    os._exit(70)
