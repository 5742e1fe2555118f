"""The node for tests that change nothing."""

from tests.api.asking import furnished, still

__all__ = ["furnished", "still"]
