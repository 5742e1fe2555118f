"""The user's account on Linux, as on any Unix system."""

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
    machine_id,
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
