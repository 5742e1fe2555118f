"""Redeems a code so that an interrupted command can be repeated (`setup.redeemed_code`)."""

from collections.abc import Iterator
from contextlib import contextmanager

import typer

from aeorsync.cli.admin.trust import NodeCodeError, redeem_code
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.auth.codes import InvitationCode
from aeorsync.device.setup.redeemed_code import (
    RedeemedCode,
    forget_redeemed_code,
    load_redeemed_code,
    store_redeemed_code,
)


@contextmanager
def redeeming(
    address: str, code: InvitationCode, *, is_node: bool = False
) -> Iterator[RedeemedCode]:
    """Redeem a code, and keep the result for the next attempt if the block is interrupted.

    With ``is_node``, the code must be for a node, and the result is kept after any error.

    Raises:
        NodeCodeError: The code is for a node, and remains usable.
    """
    redeemed = load_redeemed_code(address, code)
    if redeemed is None:
        redeemed = redeem_code(address, code, is_node=is_node)
        store_redeemed_code(address, code, redeemed)
    elif redeemed.grant.key_id is None and not is_node:
        raise NodeCodeError
    try:
        yield redeemed
    except Exception as error:
        if not (is_node or _is_worth_repeating(error)):
            forget_redeemed_code()
        raise
    forget_redeemed_code()


def _is_worth_repeating(error: Exception) -> bool:
    """Whether an error stands for Ctrl-C, or for a server that could not be reached."""
    if isinstance(error, CommandError):
        return error.exit_code in {Exit.INTERRUPTED, Exit.NODE_UNREACHABLE}
    return isinstance(error, typer.Abort)
