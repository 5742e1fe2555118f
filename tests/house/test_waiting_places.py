"""The idle probe lists functions by name. After a rename, no node would ever count as idle."""

import re
from pathlib import Path

import sse_starlette

from tests.support.checkout import PACKAGE
from tests.support.nodes import node_probe


def test_each_waiting_place_of_the_idle_probe_is_defined() -> None:
    files = [*PACKAGE, *Path(sse_starlette.__file__).parent.glob("*.py")]
    definitions = [set(re.findall(r"(?:def|class) (\w+)", file.read_text())) for file in files]
    places = {
        *node_probe._WAITING_PLACES,
        *node_probe._NETWORK_WAITS,
        *node_probe._HAS_DELAYED_WORK,
    }
    unknown = [
        place
        for place in sorted(places)
        if not any(set(place.split(".")) - {"<locals>"} <= names for names in definitions)
    ]
    assert unknown == []
