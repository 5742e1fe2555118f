"""Short-lived keys and public links, and warnings about rules that grant no access."""

import httpx
import pytest

from aeorsync import BadRequestError, Client


def test_fifteen_minute_link_downloads_the_file_under_its_name_until_revoked(
    client: Client, folder: str
) -> None:
    client.put(f"{folder}/Rechnung für Ada.pdf", b"42")
    link = client.share(f"{folder}/Rechnung für Ada.pdf", minutes=15)
    [key] = [one for one in tuple(client.keys()) if one.key_id == link.key_id]
    assert link.expires_at - key.created_at == 15 * 60_000
    assert link.url not in repr(link)
    got = httpx.get(link.download_url, headers={"user-agent": "Mozilla/5.0"})
    assert got.content == b"42"
    assert "Rechnung%20f%C3%BCr%20Ada.pdf" in got.headers["content-disposition"]
    client.revoke_key(link.key_id)
    assert httpx.get(link.download_url).status_code == 410


@pytest.mark.parametrize("life", [{"minutes": 0}, {"minutes": 10**9}, {"minutes": 5, "days": 1}])
def test_an_invalid_lifetime_creates_no_key(client: Client, life: dict[str, int]) -> None:
    with pytest.raises(BadRequestError, match="minutes"):
        client.make_key("senseless", **life)
    assert "senseless" not in {one.label for one in tuple(client.keys())}


def test_a_rule_that_matches_only_a_folder_gets_a_warning_with_a_suggestion(
    client: Client,
) -> None:
    alone, inside = {"/docs": "-r--l---"}, {"/docs/**": "-r--l---"}
    [warning] = client.make_key(rules=[alone]).warnings
    assert warning.endswith("add /docs/**")
    assert client.make_key(rules=[alone, inside]).warnings == []
    assert client.make_key(rules=[{"/": "-------y"}]).warnings == []


def test_content_type_parameters_survive_move_copy_and_undelete(
    client: Client, folder: str
) -> None:
    kind = 'image/jpeg; owner=ada; album="Summer 26"'
    for data in (b"small", bytes(range(256)) * 5000):
        client.put(f"{folder}/a", data, content_type=kind)
        client.move(f"{folder}/a", f"{folder}/b")
        client.copy(f"{folder}/b", f"{folder}/c", exact=True, replace=True)
        client.delete(f"{folder}/b")
        client.undelete(f"{folder}/b")
        assert [one.content_type for one in client.list(folder)] == [kind, kind]
        client.delete(f"{folder}/b")
    assert client.stat(f"{folder}/c").content_type == kind
