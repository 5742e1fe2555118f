"""The addresses at which one laptop reaches the nodes."""

from tests.support.loopback.relay import Relay
from tests.support.nodes.processes import NodeProcess
from tools.product.site import Account, Deployment


class Entrances:
    """A TCP relay to each node, of which one is open.

    A node whose relay is closed is down for this laptop only. So the other actors and the checks
    keep using it, and the test always knows which node the laptop uses.
    """

    def __init__(self, site: Deployment, account: Account) -> None:
        """Make the relay to the account's node the URL of its login and its folders."""
        self._site, self._account = site, account
        self._relays = {node: site.enter(Relay(node.port)) for node in site.nodes}
        account.url = self.current_url

    @property
    def current_url(self) -> str:
        return self._url_of(self._account.node)

    def _url_of(self, node: NodeProcess) -> str:
        return self._relays[node].url.replace("http:", "https:")

    def learn_other_nodes(self) -> None:
        """Store their addresses by command, because nodes do not publish loopback addresses."""
        for node, relay in self._relays.items():
            if node is not self._account.node:
                self._account.require("addresses", "try", self._url_of(node))
                relay.cut()

    def switch_to(self, node: NodeProcess) -> None:
        """Make the current node unreachable and another one reachable, without telling anyone."""
        self._relays[self._account.node].cut()
        self._relays[node].restore()
        self._account.node = node

    def move(self) -> None:
        """Move the current node to another port, which the owner then passes to the client."""
        node = self._account.node
        self._relays[node].cut()  # not closed, so that no other run gets its port
        self._relays[node] = self._site.enter(Relay(node.port))
        self._account.require("addresses", "try", self.current_url)
