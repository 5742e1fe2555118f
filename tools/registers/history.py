"""Checks whether the reads and writes of a file are linearizable.

A history is linearizable (*explained*) if each request can be assigned an instant between its
start and its end such that every read returns the latest earlier write.

Every value is written only once, so no search is needed (Gibbons and Korach, Testing shared
memories, 1997). In any valid order, the write of a value and all its reads are adjacent. Let
``first`` be the earliest end of those requests, and ``last`` their latest start:

    first < last     the file had this value from ``first`` to ``last`` in every valid order
    otherwise        the file can have had this value at any instant from ``last`` to ``first``

The history is therefore linearizable unless a read ended before its value was written, two values
were current at the same time, or all possible instants of one value belong to another value.
"""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final, NamedTuple

UNKNOWN: Final = math.inf
"""The end of a write of which nobody knows what became: it may still happen."""


@dataclass(frozen=True)
class Request:
    """One read or write by a client.

    Attributes:
        value: The file's value afterwards. None means no file, which is the initial state.
        began: The time when the request was sent.
        ended: The time of the response, or `UNKNOWN` after no response or a 504.
        is_write: Whether the request wrote the value.
        told: A description of the client and node, for reports.
    """

    value: str | None
    began: float
    ended: float
    is_write: bool = False
    told: str = ""

    def __str__(self) -> str:
        end = "?" if self.ended == UNKNOWN else f"{self.ended:.3f}"
        does = "writes" if self.is_write else "reads"
        return f"{self.began:.3f} to {end}: {self.told} {does} {self.value}"


class _Span(NamedTuple):
    """The time span of one value. See the module docstring."""

    first: float
    last: float
    value: str | None


def unexplained(history: Iterable[Request]) -> list[str]:
    """Return what contradicts that there is one copy of the file; empty if all is explained."""
    of_value = defaultdict[str | None, list[Request]](list)
    of_value[None].append(Request(None, -math.inf, -math.inf, is_write=True))
    for one in history:
        of_value[one.value].append(one)
    spans, wrong = [], []
    for value, requests in of_value.items():
        writes = [one for one in requests if one.is_write]
        if len(writes) != 1:
            wrong.append(f"{value} was read, and written {len(writes)} times")
            continue
        if len(requests) == 1 and writes[0].ended == UNKNOWN:
            continue  # it may never have happened
        wrong += [
            f"{one}, which was written later" for one in requests if one.ended < writes[0].began
        ]
        span = min(one.ended for one in requests), max(one.began for one in requests)
        spans.append(_Span(*span, value))
    return wrong + _contradictions(spans)


def _contradictions(spans: Sequence[_Span]) -> list[str]:
    lasting = sorted(span for span in spans if span.first < span.last)
    wrong = [
        f"until {one.last:.3f} the file had {one.value}, from {other.first:.3f} on {other.value}"
        for one, other in pairwise(lasting)
        if other.first < one.last
    ]
    begins = [span.first for span in lasting]
    for brief in spans:
        at = bisect_left(begins, brief.last) - 1
        if at >= 0 and brief.first >= brief.last and brief.first < lasting[at].last:
            text = f"{brief.value} can only have been there when the file had {lasting[at].value}"
            wrong.append(text)
    return wrong
