"""The call that finds files by their names and contents."""

from typing import Literal

from aeorsync.client.call import Call, Caller, Query
from aeorsync.client.model import Found


class SearchCalls(Caller):
    """Searches with the index of a server."""

    async def search_texts(
        self,
        words: str,
        folder: str = "/",
        *,
        kind: Literal["both", "name", "content"] = "both",
        limit: int = 20,
        after: str | None = None,
        all_nodes: bool = False,
    ) -> Found:
        """Return the files that have all the words in their names or texts, the best first.

        A word may be any part of a name, but is a whole word of a text. ``rep*`` begins a word,
        and ``"annual report"``, with its quotes, is a phrase.

        Args:
            words: The words.
            folder: The folder to look in.
            kind: Where the words have to be.
            limit: At most so many, up to 100.
            after: ``next`` of the page before.
            all_nodes: Ask the other nodes, too, for files whose contents only they have; all that
                they find is one page.

        Raises:
            NotFoundError: The server does not search, or there is no such folder.
        """
        query: Query = {
            "q": words,
            "in": folder,
            "kind": kind,
            "limit": limit,
            "after": after,
            "nodes": "all" if all_nodes else None,
        }
        return await self._request_json(Call(method="GET", path="/search", query=query), Found)
