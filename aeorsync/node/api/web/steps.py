"""Commits each step of a request separately, and only once even if it is retried.

The result of each step is stored in its commit. If the node is killed before it stores the
response, a retry reuses these results and runs only the remaining steps.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future

import msgspec
from msgspec.structs import replace

from aeorsync.core.stored_responses import NONCE_SIZE, RecordedResponse, ResponseKey
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.intent import StoredResponse
from aeorsync.runtime import blocking, randomness


class IdempotentSteps[T]:
    """The labeled steps of one request, whose results all have the same type."""

    def __init__(self, call: Call, kind: type[T]) -> None:
        """Create the steps. The request body must already have been read."""
        self._call = call
        self._kind = kind
        self._keys: dict[str, ResponseKey] = {}
        # Results of the steps that an earlier attempt of the request committed.
        self.results: dict[str, T] = {}

    async def load_results(self, labels: Iterable[str]) -> None:
        """Declare the step labels and load the results of steps that are already done."""
        if self._call.idempotency is not None:
            await blocking.run(self._load_results, self._call.idempotency.step_key, labels)

    def commit(self, label: str, operation: Callable[[Draft], T]) -> Future[T]:
        """Submit a step to the writer thread unless it is done, and return its result."""
        call, key = self._call, self._keys.get(label)
        if label in self.results:
            return self.replay(label)
        if key is None:
            return call.node.tree.commit(operation, call.intent)
        now_ms = call.node.wall.now_ms()

        def record(result: T) -> bytes:
            stored = RecordedResponse(now_ms, b"", 0, {}, msgspec.msgpack.encode(result))
            return key.encrypt(stored, randomness.token_bytes(NONCE_SIZE))

        to_store = StoredResponse(
            key.name, record, lambda old: key.decrypt(old, now_ms) is not None
        )
        return call.node.tree.commit(operation, replace(call.intent, stored_response=to_store))

    def replay(self, label: str) -> Future[T]:
        """Return a finished step's result through a commit, so replication can be awaited."""
        return self._call.node.tree.commit(lambda _: self.results[label], self._call.intent)

    def _load_results(
        self, key_of: Callable[[str], ResponseKey | None], labels: Iterable[str]
    ) -> None:
        node = self._call.node
        keys = self._keys = {label: key for label in labels if (key := key_of(label))}
        names = [key.name for key in keys.values()]
        records = node.repository.store.stored_responses(names) if names else {}
        for label, key in keys.items():
            if key.name in records and (old := key.decrypt(records[key.name], node.wall.now_ms())):
                self.results[label] = msgspec.msgpack.decode(old.body, type=self._kind)
