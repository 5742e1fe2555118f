"""Devices shows each app, and no upload is dropped silently."""

import pytest

from aeorsync.node.adapters.nextcloud import upload_records
from tests.support.api.apps import ANDROID, DESKTOP, FILES, UPLOADS, App, approve_app


def apps_of(person):
    return [item for item in person.json("GET", "/devices")["items"] if item["kind"] == "app"]


@pytest.mark.parametrize("approval", [{}, {"path": "/ada"}])
@pytest.mark.parametrize(("agent", "status"), [(ANDROID, 503), (DESKTOP, 507)])
def test_a_full_disk_is_retried_and_shown(call, ada, monkeypatch, approval, agent, status):
    app = App(call, approve_app(ada, **approval), agent)
    assert app("MKCOL", f"{FILES}/no/parent").status_code == 409  # Android probes like this
    [device] = apps_of(ada)
    assert device["last_contact"] >= device["created_at"]
    assert device["refused_upload"] is None
    monkeypatch.setattr(upload_records, "MAX_BYTES", 1)
    reply = app("MKCOL", f"{UPLOADS}/up", oc_total_length="2", destination=f"{FILES}/film")
    assert reply.status_code == status
    app.list()
    refusal = apps_of(ada)[0]["refused_upload"]
    assert (refusal["path"], refusal["reason"]) == ("/ada/film", "the server had no room")


def test_an_upload_to_a_forbidden_place_is_shown(ada, app):
    assert app("PUT", f"{FILES}/photo.jpg", b"a").status_code == 403
    assert apps_of(ada)[0]["refused_upload"]["reason"] == "the app may not write there"


def test_an_app_that_only_polls_causes_no_disk_writes(call, app, loop):
    node, saved = call.here.node, []
    for _ in range(2):
        app.list()
        call.here.wait(7_200_000)
        loop.run(node.member.device_reports.save_if_due(node.repository, node.wall))
        saved.append(node.repository.get_record("device-reports", "all"))
    assert saved[0] == saved[1] is not None


def test_two_android_phones_get_short_distinct_names(ada):
    for _ in range(2):
        approve_app(lambda *args, **fields: ada(*args, headers={"user-agent": ANDROID}, **fields))
    assert {device["name"] for device in apps_of(ada)} == {"Android app", "Android app 2"}
