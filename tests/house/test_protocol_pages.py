"""``docs/reference/protocol/`` says what the server does: no more and no less."""

import re
from pathlib import Path

import pytest

from aeorsync import errors
from aeorsync.errors import AeorError, StartupError
from aeorsync.node.api.web import problems
from aeorsync.node.api.web.problems import MethodError, RouteError
from aeorsync.node.api.web.router import Router
from aeorsync.node.server.endpoints import ENDPOINTS

ROOT = Path(__file__).parents[2]
PAGES = {
    page.name: page.read_text() for page in sorted((ROOT / "docs/reference/protocol").glob("*.md"))
}
AEORDB, _, NOT_HERE = PAGES["aeordb.md"].partition("\n## What is left out\n")
HERE = "\n".join([AEORDB, *(text for name, text in PAGES.items() if name != "aeordb.md")])
ROUTE = re.compile(r"`(GET|HEAD|POST|PUT|PATCH|DELETE) (/[^`\s]*)`")
ERRORS = {
    kind
    for module in (errors, problems)
    for kind in vars(module).values()
    if isinstance(kind, type) and issubclass(kind, AeorError)
}
ROUTER = Router(ENDPOINTS)
LINKING = [*sorted(ROOT.glob("*.md")), *sorted((ROOT / "docs").rglob("*.md"))]
LINKING += sorted([*(ROOT / "tests").rglob("*.md"), *(ROOT / "tools").rglob("*.md")])


def exists(method: str, path: str) -> bool:
    """Whether the server knows a path, as a page or an example writes it."""
    try:
        ROUTER.find(method, path.partition("?")[0].encode())
    except RouteError, MethodError:
        return False
    return True


def method_of(command: str) -> str:
    """Return the method with which curl sends a request."""
    if stated := re.search(r" -X ([A-Z]+) ", command):
        return stated[1]
    flags = {" -T ": "PUT", " -d ": "POST", " --data-binary ": "POST", " -I ": "HEAD"}
    return next((method for flag, method in flags.items() if flag in command), "GET")


def anchors(text: str) -> set[str]:
    """Return what links may name after ``#``: each heading, in lower case, without punctuation."""
    headings = re.findall(r"^#+ (.*)", text, re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_every_endpoint_has_an_example_and_every_example_an_endpoint() -> None:
    commands = re.findall(r"^    \$ (.*\bcurl .*\$[AB](/[^\s\"|]*).*)", HERE, re.MULTILINE)
    calls = {(method_of(command), *url.encode().partition(b"?")) for command, url in commands}
    shown = [ROUTER.find(method, path, query).endpoint for method, path, _, query in calls]
    assert [(one.method, one.path) for one in ENDPOINTS if one not in shown] == []


def test_no_route_is_mentioned_that_does_not_exist() -> None:
    assert [route for route in ROUTE.findall(HERE) if not exists(*route)] == []


def test_what_is_said_to_be_missing_is_missing() -> None:
    promised = ROUTE.findall(NOT_HERE)
    assert promised
    assert [route for route in promised if exists(*route)] == []


def test_the_pages_list_every_error_code_with_its_status() -> None:
    rows = re.findall(r"^\| `([A-Z_]+)` \| *(\d*) *\|", PAGES["index.md"], re.MULTILINE)
    wire = {(kind.code, str(kind.status)) for kind in ERRORS if not issubclass(kind, StartupError)}
    assert sorted(rows) == sorted({*wire, (StartupError.code, "")})


@pytest.mark.parametrize("page", LINKING, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_what_is_there(page: Path) -> None:
    text = re.sub(r"^    [^\n]*|```.*?```", "", page.read_text(), flags=re.MULTILINE | re.DOTALL)
    lost = []
    for link in re.findall(r"\]\(([^\s)]+)\)", text):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if ":" not in link and not (
            target.exists() and (not anchor or anchor in anchors(target.read_text()))
        ):
            lost.append(link)
    assert lost == []
