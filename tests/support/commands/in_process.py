"""The type of a command that runs in the test's process."""

from collections.abc import Callable
from typing import Any

Call = Callable[..., Any]
