"""A laptop that was invited once keeps syncing when networks change, with no command typed."""

from tests.support.networks.household import LAPTOP_AT_HOME, NAS, Household
from tests.support.networks.internet import HOME_PUBLIC, Internet

NEW_ADDRESS = "192.168.1.55"


def forward_port(internet: Internet, home: Household) -> None:
    internet.home_router.forward_port(6830, NAS)
    home.nas.aeorsync(f"addresses add {HOME_PUBLIC}")
    home.wait_until_laptop_knows(HOME_PUBLIC)


def test_discovery_finds_a_node_whose_old_address_now_belongs_to_another_server(
    internet: Internet, home: Household
) -> None:
    with home.sync_resumes_after("the node gets a new address"):
        internet.move(home.nas, "home", NEW_ADDRESS)
        internet.move(home.decoy.machine, "home", NAS)
    assert home.decoy.connection_count > 0
    assert "plan.txt" in home.laptop.run("aeorsync ls /notes").stdout
    urls = [one["url"] for one in home.laptop.aeorsync("addresses list")["items"]]
    assert f"https://{NEW_ADDRESS}:6830" in urls
    assert f"https://{NAS}:6830" not in urls


def test_sync_resumes_in_a_cafe_that_assigns_the_same_address_and_again_at_home(
    internet: Internet, home: Household
) -> None:
    """The hardest move to notice: no address changes, and nothing resets the old connection."""
    forward_port(internet, home)
    home.decoy.machine.disconnect()
    with home.sync_resumes_after("home to café, same local address"):
        home.go_to_cafe(LAPTOP_AT_HOME)
    assert "plan.txt" in home.laptop.run("aeorsync ls /notes").stdout
    with home.sync_resumes_after("café to home, same local address"):
        home.go_home()


def test_a_captive_portal_receives_no_request_and_sync_resumes_after_the_login(
    internet: Internet, home: Household
) -> None:
    forward_port(internet, home)
    portal = internet.cafe_router.start_captive_portal()
    home.go_to_cafe()
    home.laptop.write("notes/offline.txt", "written offline")
    home.laptop.wait_until(lambda: portal.connection_count >= 3)
    assert home.laptop.run("aeorsync ls /notes", code=None).returncode != 0
    assert HOME_PUBLIC in home.laptop.run("aeorsync addresses list").stdout

    with home.sync_resumes_after("login at a captive portal"):
        internet.cafe_router.stop_captive_portal()
    assert home.nas.read("notes/offline.txt") == "written offline"
    assert portal.requests == []


def test_a_service_that_starts_without_a_network_syncs_when_one_appears(home: Household) -> None:
    laptop = home.laptop
    laptop.disconnect()
    laptop.run("systemctl --user kill aeorsync-sync; : > .logs/aeorsync-sync")
    laptop.run("systemctl --user start aeorsync-sync")
    laptop.wait_until(lambda: "offline" in laptop.run("aeorsync sync status", code=None).stdout)
    with home.sync_resumes_after("no network to home"):
        home.go_home()
