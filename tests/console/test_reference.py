"""A node serves the API reference without requiring a key."""

import re

import httpx
from playwright.sync_api import Page, expect

from tests.support.nodes.processes import NodeProcess


def test_reference_page_has_working_anchors_and_covers_the_openapi_document(
    signed_out: Page, node: NodeProcess
) -> None:
    api = httpx.get(f"{node.url}/openapi.json").json()
    signed_out.goto(f"{node.url}/console/api.html#post_files_copy")
    expect(signed_out.get_by_role("heading", name="POST /files/copy")).to_be_in_viewport()
    signed_out.get_by_role("link", name="CopyRequest").click()
    expect(signed_out.get_by_role("heading", name="CopyRequest")).to_be_in_viewport()
    expect(signed_out.locator("#CopyRequest")).to_contain_text(re.compile(r"paths \[string\]"))
    expect(signed_out.get_by_role("heading", name="Schemas")).to_be_visible()
    shown = signed_out.evaluate(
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
    places = signed_out.evaluate("[...document.links].map((one) => one.hash.slice(1))")
    assert set(places) - {""} <= shown.keys()
