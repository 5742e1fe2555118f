"""Creates keys with rules."""

from uuid import uuid4

from aeorsync.core.auth.api_keys import KeyRule
from tests.support.api.nodes import NodeClient


def key(call: NodeClient, *rules: tuple[str, str]) -> str:
    """Create a key with (glob, flags) rules for a new user."""
    return call.here.make_key(user_id=uuid4(), rules=tuple(KeyRule(*rule) for rule in rules))[0]
