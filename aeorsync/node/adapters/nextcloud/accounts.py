"""What the apps ask before they sync: the server, its capabilities and the user."""

import re
from typing import Final

from starlette.responses import Response

from aeorsync.core.auth.public_links import DEFAULT_DAYS
from aeorsync.errors import DeniedError
from aeorsync.node.adapters.nextcloud.calls import (
    OPEN_ROUTE_OPTIONS,
    ROUTE_OPTIONS,
    is_sync_client,
)
from aeorsync.node.adapters.nextcloud.ocs import OcsRoutes
from aeorsync.node.api.accounts.keys import commit_revocation
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.web.endpoint import Audience, Call, json_response
from aeorsync.runtime import blocking

_MAJOR_VERSION: Final = 32
"""The Android app warns of servers that it considers outdated, so this must rise over time."""
_VERSION: Final = f"{_MAJOR_VERSION}.0.0"
_UNLIMITED: Final = -3
_PLAIN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
# Android rejects a section that lacks a field which it expects.
_CAPABILITIES: Final = {
    "core": {"pollinterval": 30},
    "dav": {"chunking": "1.0"},
    "files": {
        "bigfilechunking": True,
        "undelete": True,
        "versioning": True,
        **dict.fromkeys(("delete_from_trash", "version_deletion", "version_labeling"), False),
    },
    "checksums": {"supportedTypes": ["SHA1"], "preferredUploadType": "SHA1"},
    "uploadConflictFiles": True,  # or else one side of a conflict stays on one computer
}

routes = OcsRoutes()


def names_of(node: Node, caller: Caller) -> tuple[str, str]:
    """Return an id of a caller's user that needs no escaping in a URL, and the name. Blocking."""
    user = node.accounts.users.get(caller.user)
    name = "root" if user is None else user.username
    return name if _PLAIN_NAME.fullmatch(name) else caller.user.hex, name


@routes.add("GET", "/status.php", **OPEN_ROUTE_OPTIONS)
async def show_status(_call: Call) -> Response:
    """Tell an app that it has found a server."""
    state = {"installed": True, "maintenance": False, "needsDbUpgrade": False}
    version = {"version": f"{_VERSION}.0", "versionstring": _VERSION, "edition": ""}
    return json_response({**state, **version, "productname": "aeorsync"})


@routes.add("GET", "/index.php/204", **OPEN_ROUTE_OPTIONS, status=204)
async def confirm_connection(_call: Call) -> Response:
    """Tell the Android app that no captive portal is in the way."""
    return Response(status_code=204)


@routes.add("HEAD", "/remote.php/dav", **ROUTE_OPTIONS)
async def confirm_login(_call: Call) -> Response:
    """Tell the Android app how to authenticate."""
    return Response()


@routes.serve("GET", "/cloud/capabilities", Audience.OPEN)
async def list_capabilities(call: Call) -> object:
    """List the features that an app may use."""
    version = {"major": _MAJOR_VERSION, "minor": 0, "micro": 0, "string": _VERSION, "edition": ""}
    capabilities = {**_CAPABILITIES, "files_sharing": _sharing_capabilities(call)}
    return {"version": version, "capabilities": capabilities}


def _sharing_capabilities(call: Call) -> dict[str, object]:
    is_enabled = call.node.sharing.is_enabled
    links = {
        **dict.fromkeys(("enabled", "upload", "upload_files_drop", "multiple_links"), is_enabled),
        "send_mail": False,
        # Only a new link can get a password. The desktop client would invent one without asking.
        "password": {"enforced": False, "askForOptionalPassword": not is_sync_client(call)},
        "expire_date": {"enabled": True, "days": DEFAULT_DAYS, "enforced": False},
    }
    return {
        **dict.fromkeys(("api_enabled", "resharing"), is_enabled),
        "group_sharing": False,
        "default_permissions": 1,
        "public": links,
    }


@routes.serve("GET", "/cloud/user")
async def show_user(call: Call) -> object:
    """Describe the user of the caller's key."""
    user_id, name = await blocking.run(names_of, call.node, call.caller)
    quota = {
        "quota": _UNLIMITED,
        "free": _UNLIMITED,
        "total": _UNLIMITED,
        "used": 0,
        "relative": 0,
    }
    names = {"id": user_id, "display-name": name, "displayname": name}
    return {**names, "enabled": True, "quota": quota}


@routes.serve("DELETE", "/core/apppassword", writes=True)
async def revoke_app(call: Call) -> object:
    """Revoke the caller's key, as an app does when its account is removed."""
    key_id = call.caller.key_id
    key = None if key_id is None else await blocking.run(call.node.accounts.by_id, key_id)
    # Someone may have entered a key that other programs use too, such as the root key.
    if key is None or not key.is_device or key.login == "person":
        raise DeniedError("this key was not made for an app, so it stays valid")
    await commit_revocation(call, key.key_id, with_descendants=True)
    return []
