"""Creates keys with rules."""

from aeorsync.core.auth.api_keys import KeyRule
from tests.support.api.nodes import NodeClient
from tests.support.seeded import seeded_uuid


def key(call: NodeClient, *rules: tuple[str, str]) -> str:
    """Create a key with (glob, flags) rules for a new user."""
    return call.here.make_key(
        user_id=seeded_uuid(), rules=tuple(KeyRule(*rule) for rule in rules)
    )[0]
