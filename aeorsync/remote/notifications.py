"""Sends a message to an Apprise URL.

The URL usually contains a password. Apprise and its libraries quote it in their logs and
exceptions, so none of their texts is passed on. Apprise is slow to load, and is imported only for
the first message.
"""

import asyncio
import logging
import re
import warnings
from typing import TYPE_CHECKING, Final

from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.threads import waiting_for_remote

if TYPE_CHECKING:
    from apprise import AppriseResult

SEND_TIMEOUT_S: Final = 60.0
_LOCAL_SCHEMES: Final = frozenset(
    {"blink1", "cups", "dbus", "glib", "gnome", "macosx", "swiftdialog", "syslog", "windows"}
)
"""One scheme of each service that uses the server's own screen, log, printers or devices."""
_SILENCED_LOGGERS: Final = ("apprise", "oauthlib", "requests_oauthlib", "urllib3")
_HTTP_STATUS: Final = re.compile(r"\berror=([45][0-9]{2})\b")


async def send_notification(url: str, title: str, body: str) -> str:
    """Send a message, and return the name of the service that has accepted it.

    Raises:
        BadRequestError: The URL is invalid, or the message was not accepted.
    """
    # Unlike `blocking.run`, this abandons the thread, so a silent service cannot delay a shutdown.
    sending = asyncio.wrap_future(blocking.submit(_send, url, title, body))
    try:
        return await asyncio.wait_for(sending, SEND_TIMEOUT_S)
    except TimeoutError:
        text = f"the service did not respond within {SEND_TIMEOUT_S:g} seconds"
        raise BadRequestError(text) from None
    except AeorError:
        raise
    except Exception as error:  # noqa: BLE001  # its text, and so a traceback, may quote the URL
        raise BadRequestError(f"Apprise failed with {type(error).__name__}") from None


def _send(url: str, title: str, body: str) -> str:
    _silence_libraries()
    import apprise  # noqa: PLC0415  # slow to load

    # Options such as `template=` may name neither a file nor an address to read. Without a timeout
    # of its own, Apprise starts no threads, which the process would wait for at its exit.
    asset = apprise.AppriseAsset(
        app_id="aeorsync", app_desc="aeorsync", allow_path="", allow_url="", service_timeout=0
    )
    with waiting_for_remote():
        service = apprise.Apprise.instantiate(url, asset=asset)
        if service is None:
            raise BadRequestError(
                "this is not a valid Apprise URL, or its service needs a package that the node "
                "lacks"
            )
        schemes = service.schemas()  # type: ignore[no-untyped-call]  # Apprise declares no types
        if not _LOCAL_SCHEMES.isdisjoint(schemes):
            raise BadRequestError("this kind of URL acts on the server itself, and is not allowed")
        service.optional = False  # `optional=yes` would report a failure as a success
        result = apprise.Apprise(service, asset=asset).notify(body, title, body_format="text")
    if not result:
        raise BadRequestError(_explain_failure(str(service.service_name), result))
    return str(service.service_name)


def _explain_failure(service_name: str, result: AppriseResult) -> str:
    for entry in result.logs():
        if status := _HTTP_STATUS.search(entry.message):
            return f"the service ({service_name}) responded with HTTP status {status[1]}"
    return f"the service ({service_name}) could not be reached, or did not accept the message"


def _silence_libraries() -> None:
    for name in _SILENCED_LOGGERS:
        logging.getLogger(name).propagate = False  # each has a handler that discards the records
    warnings.filterwarnings("ignore", module="urllib3")  # `verify=no` would print the host
    warnings.filterwarnings("ignore", "'imghdr' is deprecated")
