"""The creator of a public link is warned about who else can read the uploaded files."""

from tests.api.api_requests import put_files
from tests.support.api.nodes import NodeClient
from tests.support.api.public_links import CreateLink
from tests.support.messages import assert_mentions

READ, DENY = "-r--l---", "--------"


def make_key(call: NodeClient, label: str, *rules: tuple[str, str]) -> str:
    body = {"label": label, "rules": [dict([rule]) for rule in rules]}
    return str(call.json("POST", "/auth/keys", json=body)["key"])


def test_an_upload_link_names_the_links_and_keys_that_can_read(
    call: NodeClient, share: CreateLink
) -> None:
    put_files(call, "/docs/inbox/a", "/photos/a")
    assert "warnings" not in share("/docs/inbox", hand_in=True)
    share("/photos")
    share("/docs")
    make_key(call, "above", ("/docs/**", READ))
    make_key(call, "by type", ("**/*.pdf", READ))
    make_key(call, "elsewhere", ("/photos/**", READ), ("/docs", READ))
    make_key(call, "denied", ("/docs/inbox/**", DENY), ("**", READ))
    links, keys = share("/docs/inbox", hand_in=True)["warnings"]
    assert_mentions(links, "download link", "/docs ")
    assert keys.endswith(": above, by type.")


def test_a_download_link_names_the_upload_links_below_it(
    call: NodeClient, share: CreateLink
) -> None:
    put_files(call, "/docs/inbox/a", "/photos/a")
    share("/docs/inbox", hand_in=True)
    assert "warnings" not in share("/photos")
    [warning] = share("/docs")["warnings"]
    assert_mentions(warning, "upload", "/docs/inbox")


def test_a_limited_key_learns_nothing_of_other_keys_and_links(
    call: NodeClient, share: CreateLink
) -> None:
    put_files(call, "/docs/inbox/a")
    token = make_key(call, "mine", ("/docs{,/**}", "crudl---"))
    before = share("/docs/inbox", token, hand_in=True)["warnings"]
    share("/docs")
    make_key(call, "above", ("/docs/**", READ))
    assert share("/docs/inbox", token, hand_in=True)["warnings"] == before
