"""The interface that the ordinary client and the client of a private folder both implement."""

from typing import ClassVar

from aeorsync.client.calls.conflicts import ConflictCalls
from aeorsync.client.calls.devices import DeviceCalls
from aeorsync.client.calls.downloads import DownloadCalls
from aeorsync.client.calls.keys import KeyCalls
from aeorsync.client.calls.queries import QueryCalls
from aeorsync.client.calls.search import SearchCalls
from aeorsync.client.calls.server import NodeCalls
from aeorsync.client.calls.snapshots import VersionCalls
from aeorsync.client.calls.timelines import TimelineCalls
from aeorsync.client.calls.trees import TreeCalls
from aeorsync.client.calls.writes import WriteCalls


class BaseClient(
    DownloadCalls,
    WriteCalls,
    TreeCalls,
    SearchCalls,
    VersionCalls,
    TimelineCalls,
    ConflictCalls,
    QueryCalls,
    KeyCalls,
    DeviceCalls,
    NodeCalls,
):
    """All asynchronous calls on a server's files, versions, conflicts and keys.

    `AsyncClient` sends each call to the server as it is. `AsyncPrivateFolder` overrides the calls
    that it can encrypt and rejects the others. Code that works with either takes a `BaseClient`.
    """

    is_private: ClassVar[bool] = False
    """Whether this client encrypts names and content for a private folder."""
