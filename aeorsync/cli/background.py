"""Entry point of ``aeorsync-background``, the windowless program that Windows starts at login."""

import sys
from pathlib import Path

from aeorsync.system import services
from aeorsync.system.interface.services import ServiceError


def main() -> int | str:
    """Supervise the service that the argument defines. Return an exit code or an error message."""
    try:
        [definition_file] = sys.argv[1:]
    except ValueError:
        return "This program is not run by hand. Use: aeorsync service start"
    try:
        return services.supervise(Path(definition_file))
    except ServiceError as error:
        return f"{error}. Use: aeorsync service start"


if __name__ == "__main__":
    sys.exit(main())
