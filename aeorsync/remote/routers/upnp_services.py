"""Calls a router's UPnP services through async-upnp-client, which only this module imports.

The router chooses the URLs and the documents. The library therefore gets an HTTP client that
connects only to the gateway, follows no redirect, uses no proxy, and limits the number and size of
responses.
"""

import contextlib
import ssl
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from http import HTTPStatus
from typing import Final

import httpx
from async_upnp_client.client import UpnpRequester, UpnpService
from async_upnp_client.client_factory import UpnpFactory
from async_upnp_client.const import HttpRequest, HttpResponse
from async_upnp_client.exceptions import UpnpActionError

from aeorsync.remote.routers.base import (
    Gateway,
    MappingError,
    MappingRefusedError,
    NoRouterError,
    UpnpFaultError,
    no_response_error,
)
from aeorsync.runtime.log import get_logger
from aeorsync.wire.router_messages import is_url_on_host

MAX_RESPONSE_SIZE: Final = 256 * 1024
MAX_REQUESTS: Final = 64
_TIMEOUT_S: Final = 5.0
_MAX_LOGGED_CHARACTERS: Final = 200
_CONNECTION_TYPES: Final = (
    "urn:schemas-upnp-org:service:WANIPConnection:",
    "urn:schemas-upnp-org:service:WANPPPConnection:",
)

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class WanConnection:
    """The UPnP service for one of a router's connections to the internet."""

    service: UpnpService

    async def call(self, action: str, **arguments: object) -> dict[str, object]:
        """Call an action and return its results. Raises `MappingError`."""
        with _translate_errors():
            return dict(
                await self.service.action(action).async_call(request_timeout=None, **arguments)
            )


@contextlib.asynccontextmanager
async def open_connections(gateway: Gateway, location: str) -> AsyncIterator[list[WanConnection]]:
    """Read the description at ``location``, and yield at least one connection."""
    transport = httpx.AsyncHTTPTransport(
        verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),  # unused; the default is slow to load
        local_address=str(gateway.local_address),
    )
    async with httpx.AsyncClient(
        transport=transport,
        trust_env=False,
        timeout=_TIMEOUT_S,
        headers={"Accept-Encoding": "identity", "Connection": "close", "User-Agent": "aeorsync"},
    ) as client:
        factory = UpnpFactory(
            _GatewayRequester(gateway, client),
            non_strict=True,
            on_post_receive_service_spec=_tolerate_missing_description,
        )
        with _translate_errors():
            services = (await factory.async_create_device(location)).all_services
        connections = [
            WanConnection(service)
            for service in services
            if service.service_type.startswith(_CONNECTION_TYPES)
            and service.has_action("AddPortMapping")
        ]
        if not connections:
            raise MappingRefusedError("The router's UPnP server does not offer port mapping.")
        yield connections


class _GatewayRequester(UpnpRequester):
    """Sends the library's HTTP requests."""

    def __init__(self, gateway: Gateway, client: httpx.AsyncClient) -> None:
        self._gateway = gateway
        self._client = client
        self._request_count = 0

    async def async_http_request(self, http_request: HttpRequest) -> HttpResponse:
        self._request_count += 1
        if self._request_count > MAX_REQUESTS:
            raise ValueError("the router lists too many services")
        if not is_url_on_host(http_request.url, self._gateway.address):
            raise ValueError("a URL is not on the default gateway")
        body = bytearray()
        try:
            async with self._client.stream(
                http_request.method,
                http_request.url,
                headers=dict(http_request.headers),
                content=http_request.body,
            ) as response:
                async for piece in response.aiter_raw():
                    body += piece
                    if len(body) > MAX_RESPONSE_SIZE:
                        raise ValueError("the response is too large")
        except (httpx.NetworkError, httpx.TimeoutException) as error:
            raise no_response_error(self._gateway) from error
        text = body.decode("utf-8-sig", errors="replace").strip(" \t\r\n\0")
        return HttpResponse(response.status_code, response.headers, text)


def _tolerate_missing_description(response: HttpResponse) -> HttpResponse:
    """Treat a service without a description as empty, so that the others remain usable."""
    if response.status_code == HTTPStatus.OK:
        return response
    return HttpResponse(HTTPStatus.OK, response.headers, "")


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    """Convert the library's errors to `MappingError`. No text from the router is passed on."""
    try:
        yield
    except MappingError:
        raise
    except UpnpActionError as error:
        code = error.error_code
        raise UpnpFaultError(code if code in range(1000) else None) from error
    except Exception as error:  # the library raises many built-in types for malformed documents
        reason = f"{type(error).__name__}: {error}"[:_MAX_LOGGED_CHARACTERS]
        log.info("router response ignored", reason=reason)
        raise NoRouterError("The router's UPnP response is malformed.") from error
