"""By which name a caller reached the node, for the next certificate."""

import pytest

from aeorsync.api.request.credentials import MAX_HOSTS, note_host


@pytest.mark.parametrize(
    ("host", "noted"),
    [
        ("Files.Example:6830", {"files.example"}),
        ("192.0.2.7", {"192.0.2.7"}),
        ("[2001:db8::7]:6830", {"2001:db8::7"}),
        ("a b", set()),
        ("a@b", set()),
        ("", set()),
    ],
)
def test_the_host_of_a_request_is_noted_without_its_port(host: str, noted: set[str]) -> None:
    called: set[str] = set()
    note_host({"headers": [(b"host", host.encode())]}, called)
    assert called == noted


def test_no_caller_can_make_a_certificate_grow_without_end() -> None:
    called: set[str] = set()
    for number in range(2 * MAX_HOSTS):
        note_host({"headers": [(b"host", b"host-%d" % number)]}, called)
    assert len(called) == MAX_HOSTS
