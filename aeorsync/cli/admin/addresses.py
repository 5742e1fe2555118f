"""``aeorsync addresses``: lists and changes the addresses at which devices reach a cluster."""

from functools import partial
from typing import TYPE_CHECKING, Annotated, Final, cast
from urllib.parse import urlencode

from rich.console import RenderableType
from rich.text import Text

from aeorsync.cli.admin.known_addresses import cached_address_list, verify_and_remember
from aeorsync.cli.admin.port_mapping import (
    MAPPING_DEADLINE_S,
    SwitchArgument,
    render_mapping,
)
from aeorsync.cli.admin.public_address import (
    CERTIFICATE_DEADLINE_S,
    render_public_address,
    request_certificate,
)
from aeorsync.cli.commands import Commands, Switch, UsageError, argument, flag, option
from aeorsync.cli.output.text import aligned_lines, printable_text
from aeorsync.cli.printing import print_escaped_warning, print_warning
from aeorsync.cli.server_options import RequestOptions
from aeorsync.config.requests import JsonResponse
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import parse_added_address
from aeorsync.errors import BadRequestError
from aeorsync.runtime.redact import escape_unprintable
from aeorsync.wire.addresses import ROLE_FULL
from aeorsync.wire.port_mapping import MAPPING_ROUTE
from aeorsync.wire.public_address import PUBLIC_ROUTE

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.addresses import AddedAddress, AddressList, ClusterAddress
    from aeorsync.wire.port_mapping import PortMappingStatus
    from aeorsync.wire.public_address import PublicAddressStatus

EPILOG: Final = """\
Examples:

aeorsync addresses list

aeorsync addresses add home.example.org

aeorsync addresses remove home.example.org

aeorsync addresses try 203.0.113.7

aeorsync addresses map on

aeorsync addresses public home.example.org
"""
AddressArgument = Annotated[
    str,
    argument("ADDRESS", "A host (port 6830), HOST:PORT, or an https:// URL."),
]

commands = Commands()


@commands.group("addresses", EPILOG)
def addresses() -> None:
    """List and change the addresses at which devices reach the cluster."""


@addresses.command("list")
def list_addresses(*, caller: RequestOptions) -> None:
    """List the addresses of all nodes, and where each one comes from."""
    caller.show(_fetch_addresses(caller), _render_addresses)


@addresses.command("add", epilog=EPILOG)
def add(address: AddressArgument, *, caller: RequestOptions) -> None:
    """Publish a dynamic DNS name, tunnel or VPN address to all devices.

    This needs a root key. An address that does not answer is added with a warning, because many
    routers do not let a node reach its own outside address.
    """
    url = _parse_address_argument(address)
    reply: JsonOf[AddedAddress] = caller.request("POST", "/addresses", {"url": url})
    text = f"Added {reply['url']} for {reply['node']}. Devices learn it when they next connect."
    caller.report(reply, escape_unprintable(text))
    if reply["warning"]:
        print_escaped_warning(reply["warning"])


@addresses.command("remove", epilog=EPILOG)
def remove(address: AddressArgument, *, caller: RequestOptions) -> None:
    """Stop publishing an address that was added. This needs a root key."""
    query = urlencode({"url": address}, errors="replace")
    reply: JsonOf[ClusterAddress] = caller.request("DELETE", f"/addresses?{query}")
    caller.report(reply, escape_unprintable(f"Removed {reply['url']}."))


@addresses.command("map", epilog=EPILOG)
def map_port(switch: SwitchArgument = None, *, caller: RequestOptions) -> None:
    """Ask the router to forward a port from the internet to this node.

    This needs a root key, and a node that runs with --tls auto. The node uses PCP, NAT-PMP or
    UPnP. If it gets no port, the exit code is 1 and the node keeps trying.
    """
    if switch is None:
        status: JsonOf[PortMappingStatus] = caller.request("GET", MAPPING_ROUTE)
    else:
        body = {"enabled": switch is Switch.ON}
        status = caller.request("PUT", MAPPING_ROUTE, body, deadline_s=MAPPING_DEADLINE_S)
    caller.show(status, render_mapping)
    if status["reason"]:
        text = "the port is not mapped" if status["enabled"] else "the port may still be open"
        raise CommandError(text, is_reported=True)


@addresses.command("public", epilog=EPILOG)
def public(
    name: Annotated[
        str | None,
        argument("[NAME|off]", "Your DNS name. Omit it to show the state."),
    ] = None,
    *,
    dns: Annotated[
        bool,
        flag(
            "--dns",
            "Prove the name through your DNS provider, whose update URL is read from a "
            "prompt or standard input.",
        ),
    ] = False,
    port: Annotated[
        int | None,
        option("--port", "With --dns: the outside port. (default: 6843)", min=1, max=65_535),
    ] = None,
    yes: Annotated[
        bool, flag("-y --yes", "Agree to the terms of the certificate authority.")
    ] = False,
    caller: RequestOptions,
) -> None:
    """Get a certificate that browsers and phones trust, for links and the console.

    Forward port 443 of the name to port 6843 of the node first, or use --dns. If there is no
    certificate, the exit code is 1 and the node keeps trying.
    """
    if name in {None, "off"} and (dns or port):
        raise UsageError("--dns and --port need a NAME")
    send = partial(caller.request, "PUT", PUBLIC_ROUTE, deadline_s=CERTIFICATE_DEADLINE_S)
    if name is None:
        response: JsonResponse = caller.request("GET", PUBLIC_ROUTE)
    elif name == "off":
        response = send({"name": None})
    else:
        response = request_certificate(send, name, port, dns=dns, yes=yes)
    status = cast("JsonOf[PublicAddressStatus]", response)
    caller.show(status, render_public_address)
    if status["reason"]:
        raise CommandError(status["reason"], is_reported=True)


@addresses.command("try", epilog=EPILOG)
def try_address(address: AddressArgument, *, caller: RequestOptions) -> None:
    """Verify an address of your cluster, and remember it on this device.

    Use this when none of the known addresses works. It needs no new key, and nothing is sent
    before the server has proved that it belongs to your cluster.
    """
    url = _parse_address_argument(address)
    text = f"{url} belongs to your cluster. This device will use it when it needs to."
    caller.report(verify_and_remember(caller.node, url), text)


def _parse_address_argument(text: str) -> str:
    try:
        return parse_added_address(text)
    except BadRequestError as error:
        raise UsageError(error.message) from error


def _fetch_addresses(caller: RequestOptions) -> JsonOf[AddressList]:
    """Return the cluster's list, or this device's cached copy if no node responds."""
    try:
        return caller.request("GET", "/addresses")
    except CommandError as error:
        cached = cached_address_list(caller.node)
        if cached is None or error.exit_code != Exit.NODE_UNREACHABLE:
            raise
    print_warning("No node responds. These addresses were learned earlier.")
    return cached


def _render_addresses(reply: JsonOf[AddressList]) -> list[RenderableType]:
    if not reply["items"]:
        text = "no addresses: the node has no network address, or listens only on loopback"
        return [Text(text, "dim")]
    rows = [
        (
            printable_text(one["url"], "bold"),
            escape_unprintable(
                one["node"] if one["role"] == ROLE_FULL else f"{one['node']} ({one['role']})"
            ),
            escape_unprintable(one["source"]),
        )
        for one in reply["items"]
    ]
    return [*aligned_lines(("URL", "NODE", "SOURCE"), rows)]
