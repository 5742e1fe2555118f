"""A node that runs under Wine, with the interface of `NodeProcess`."""

import json
from pathlib import Path

from aeorsync.core.auth.cluster_ca import get_cluster_ca
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.remote.trust import trust_cluster
from tests.support.nodes.processes import NodeProcess
from tests.support.windows.wine import WindowsUser

_SET_EVENT = """
    import _winapi, sys
    _winapi.SetEvent(_winapi.OpenEventW(2, False, sys.argv[1]))
"""


class WindowsNode(NodeProcess):
    """A running ``aeorsync.exe start``. `stop` presses Ctrl-C."""

    def __init__(self, user: WindowsUser, data: Path, *flags: str, port: int = 0) -> None:
        self.user = user
        super().__init__(data, *flags, port=port)

    def launch(self) -> None:
        """Start the process without waiting."""
        words = ("--host", "127.0.0.1", "--port", self.port, "--log-format", "json")
        self.program = self.user.start("start", "-D", self.data, *words, *self.flags)
        self.process = self.program.process

    def await_ready(self) -> None:
        """Wait until a launched process is ready."""
        self.program.await_output('"pid": ')
        startup = self.program.json()
        self.pid = next(event["pid"] for event in self.events() if "pid" in event)
        self.node_id = int(startup["node_id"])
        self.key = startup.get("root_key") or self.key
        self.fingerprint = startup.get("fingerprint")
        if self.fingerprint:
            key = DataFolder(self.data).read_signing_key()
            self.trust = trust_cluster(get_cluster_ca(key).certificate)

    @property
    def log(self) -> str:
        """The log output of the current run."""
        return self.program.stderr

    def events(self) -> list[dict]:
        """Return the complete lines of the log."""
        return [json.loads(line) for line in self.log.split("\n")[:-1]]

    def set_event(self, name: str) -> None:
        """Set the node's ``terminate`` or ``reload`` event, as another program would."""
        self.user.run_python(_SET_EVENT, rf"Global\aeorsync-{self.pid}-{name}")

    def kill(self) -> None:
        """Terminate the node without any cleanup."""
        self.program.kill()

    def stop(self) -> int:
        """Press Ctrl-C, and return the exit code."""
        return self.program.ctrl_c()
