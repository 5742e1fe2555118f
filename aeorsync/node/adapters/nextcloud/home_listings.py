"""Lists a folder of a home, whose members differ from those of the server's folder."""

from dataclasses import replace

from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import not_found_error
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.errors import NotFoundError
from aeorsync.node.adapters.nextcloud.layout import Layout, folder_gone_error
from aeorsync.node.adapters.nextcloud.listings import RowSerializer
from aeorsync.node.api.dav import propfind
from aeorsync.node.api.dav.clients import read_depth_header
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import Resource, resource_at
from aeorsync.node.api.request.credentials import DAV_PREFIX
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View


async def respond(call: Call) -> Response:
    """Respond to a translated PROPFIND, in any layout."""
    layout, scope = Layout(call.caller), call.request.scope
    has_top_folder = layout.top != ROOT
    lists_top_folder = has_top_folder and paths.parse(scope["app_path"]) == ROOT
    if lists_top_folder and layout.home and read_depth_header(call) is None:
        # A listing of unlimited depth includes the shares, so it must walk the whole tree.
        scope["raw_path"] = DAV_PREFIX
    try:
        return await propfind.respond(call, _HomeSerializer if layout.home else RowSerializer)
    except NotFoundError as error:
        if lists_top_folder:
            raise folder_gone_error() from error
        raise


class _HomeSerializer(RowSerializer):
    """Turns the rows of a server's folder into those that a home shows; see `core.home`."""

    def __init__(self, call: Call, request: PropfindRequest) -> None:
        super().__init__(call, request)
        self._listed_folder = paths.parse(call.request.scope["app_path"])
        self._depth = read_depth_header(call)

    def serialize_row(
        self, view: View, resource: Resource, path: TreePath, *, is_member: bool = False
    ) -> str:
        """Return the rows that stand for a resource, which may be none."""
        if self._listed_folder == ROOT and not is_member:
            return self._top_rows(view)
        top = self._layout.top
        app_path = self._layout.to_app(path)
        if path == top:
            # Among the shares, the own folder only leads to a real entry with the reserved name.
            if is_member and not resource_at(view, paths.join(top, SHARED_NAME), self._access):
                return ""
            app_path = TreePath(f"/{SHARED_NAME}{top}")
            resource = replace(resource, version=None)  # so that its id differs from the top's
        if is_member and not self._is_within_depth(app_path):
            return ""
        return self._row(view, resource, app_path, is_member=is_member)

    def _top_rows(self, view: View) -> str:
        """Return the row of the home's top, and that of its folder of shares."""
        own_folder = resource_at(view, self._layout.top, self._access)
        if own_folder is None:
            raise not_found_error(self._layout.top)
        top_row = self._row(view, own_folder, ROOT, is_member=False)
        server_root = Resource(ROOT, ROOT, None, is_folder=True)  # shown as `SHARED_NAME`
        return top_row + self.serialize_row(view, server_root, ROOT, is_member=True)

    def _is_within_depth(self, app_path: TreePath) -> bool:
        """Whether a path lies below the listed folder, and no deeper than the request asks."""
        folders_above = [*paths.ancestors(app_path), ROOT]  # nearest first
        return self._listed_folder in folders_above[: self._depth]
