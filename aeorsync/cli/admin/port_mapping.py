"""The argument and the output of ``aeorsync addresses map``."""

import shutil
import textwrap
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Final

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.commands import Switch, argument

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.port_mapping import PortMappingStatus

MAPPING_DEADLINE_S: Final = 120.0
"""A slow router may use up the node's deadline for each protocol."""
_PROTOCOL_NAMES: Final = {"pcp": "PCP", "nat-pmp": "NAT-PMP", "upnp": "UPnP"}


SwitchArgument = Annotated[
    Switch | None,
    argument("[on|off]", "Omit it to show the state.", show_default=False),
]


def render_mapping(status: JsonOf[PortMappingStatus]) -> list[RenderableType]:
    """Return the state of port mapping, and what to do if something failed."""
    colour = "yellow" if status["reason"] else "green" if status["url"] else ""
    lines: list[RenderableType] = [Text.assemble("state   ", (status["state"], colour))]
    if status["url"]:
        lines.append(Text.assemble("url     ", (status["url"], "bold")))
    if status["protocol"]:
        protocol = _PROTOCOL_NAMES.get(status["protocol"], status["protocol"])
        lines.append(Text(f"router  {status['gateway']} ({protocol})"))
    paragraphs = [status["reason"], status["advice"]]
    if status["url"]:
        paragraphs.append(
            "The node is open to the internet. Devices learn this URL when they connect."
        )
    elif status["enabled"] and status["reason"] and not status["unavailable"]:
        paragraphs.append("The node tries again every minute. To stop: aeorsync addresses map off")
    return [*lines, *render_paragraphs(paragraphs)]


def render_paragraphs(paragraphs: list[str | None]) -> Iterator[Text]:
    """Yield each paragraph after an empty line. It is wrapped even for a pipe."""
    width = shutil.get_terminal_size().columns
    for paragraph in filter(None, paragraphs):
        yield Text()
        yield Text(textwrap.fill(paragraph, width, break_long_words=False, break_on_hyphens=False))
