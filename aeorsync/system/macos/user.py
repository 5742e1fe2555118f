"""The user's account on macOS."""

from aeorsync.system.posix.user import (
    chain,
    current_id,
    default_directory,
    expand_local_argument,
    has_display,
    has_posix_shell,
    host_name,
    installation_warning,
    join,
    line_continuation,
    name_of,
    quote,
    redirect_directory,
    seal,
    seals_secrets,
    split_words,
    system_name,
    unseal,
    with_input,
)


def machine_id() -> bytes:
    from aeorsync.system.macos.native import identifiers  # noqa: PLC0415 - loads ctypes

    return identifiers.MACHINE_ID.load() or b""
