"""A node serves the API reference without requiring a key."""

import re

import httpx
from playwright.sync_api import Page, expect

from tests.support.nodes import NodeProcess


def test_reference_page_has_working_anchors_and_covers_the_openapi_document(
    stranger: Page, node: NodeProcess
) -> None:
    api = httpx.get(f"{node.url}/openapi.json").json()
    stranger.goto(f"{node.url}/console/api.html#post_files_copy")
    expect(stranger.get_by_role("heading", name="POST /files/copy")).to_be_in_viewport()
    stranger.get_by_role("link", name="CopyRequest").click()
    expect(stranger.get_by_role("heading", name="CopyRequest")).to_be_in_viewport()
    expect(stranger.locator("#CopyRequest")).to_contain_text(re.compile(r"paths \[string\]"))
    expect(stranger.get_by_role("heading", name="Schemas")).to_be_visible()
    shown = stranger.evaluate(
        "Object.fromEntries([...document.querySelectorAll('section')]"
        ".map((one) => [one.id, one.textContent]))"
    )
    wanted = {}
    for path, methods in api["paths"].items():
        for method, one in methods.items():
            words = [f"{method.upper()} {path}", one["summary"], *one["responses"]]
            for given in one.get("parameters", ()):
                words += [given["name"], given.get("description", "")]
            wanted[one["operationId"]] = words
    for name, body in api["components"]["schemas"].items():
        fields = body.get("properties", {})
        wanted[name] = [*fields, *(field.get("description", "") for field in fields.values())]
    assert len(wanted) > 200
    assert shown.keys() == wanted.keys()
    missing = [
        (name, word)
        for name, words in wanted.items()
        for word in words
        if word.replace("`", "") not in shown[name]
    ]
    assert missing == []
    places = stranger.evaluate("[...document.links].map((one) => one.hash.slice(1))")
    assert set(places) - {""} <= shown.keys()
