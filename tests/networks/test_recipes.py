"""The recipes of `docs/guide/away-from-home.md` work as printed."""

import pytest

from tests.support.networks import programs
from tests.support.networks.household import NAS, Household
from tests.support.networks.internet import HOME_BEHIND_CARRIER, HOME_PUBLIC, RENTED, Internet
from tests.support.networks.machine import Machine
from tests.support.networks.public_authority import DIRECTORY, PublicAuthority
from tests.support.networks.recipes import Recipe

HOME_NAME, RENTED_NAME = "home.example.org", "rented.example.org"


@pytest.fixture
def rented(internet: Internet) -> Machine:
    """A server with Debian's default sshd. The home is behind carrier-grade NAT."""
    programs.require("sshd")
    machine = internet.add_machine("rented", "provider", RENTED)
    internet.set_dns_name(RENTED_NAME, RENTED)
    internet.put_home_behind_carrier_nat()
    machine.run(
        "rm -rf /etc/ssh; mkdir /etc/ssh;"
        "ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key;"
        f"cp {programs.UNPACKED}/usr/share/openssh/sshd_config /etc/ssh/;"
        "id sshd || useradd --system sshd"
    )
    return machine


def published_urls(nas: Machine) -> list[str]:
    return [one["url"] for one in nas.aeorsync("addresses list")["items"]]


def test_a_laptop_in_a_cafe_syncs_through_a_mapped_port(
    internet: Internet, home: Household
) -> None:
    router = internet.home_router
    router.start_port_mapping()
    internet.cafe_router.start_port_mapping()
    home.check_sync()
    assert router.mappings() == []

    recipe = Recipe(internet, "Port forwarding")
    recipe.follow()
    [(port, target)] = router.mappings()
    assert target == f"{NAS}:6830"
    assert f"https://{HOME_PUBLIC}:{port}" in recipe.output
    home.wait_until_laptop_knows(HOME_PUBLIC)
    with home.sync_resumes_after("home to café, mapped port"):
        home.go_to_cafe()
    assert internet.cafe_router.mappings() == []
    assert home.decoy.connection_count > 0
    with home.sync_resumes_after("café to home"):
        home.go_home()

    home.nas.run("aeorsync addresses map off")
    assert router.mappings() == []
    assert HOME_PUBLIC not in "".join(published_urls(home.nas))


def test_a_dynamic_dns_name_follows_the_public_address_of_a_forwarded_port(
    internet: Internet, home: Household
) -> None:
    internet.set_dns_name(HOME_NAME, HOME_PUBLIC)
    internet.home_router.forward_port(6830, NAS)
    Recipe(internet, "Manual port forwarding").follow()
    home.wait_until_laptop_knows(HOME_NAME)
    with home.sync_resumes_after("home to café, forwarded port"):
        home.go_to_cafe()

    with home.sync_resumes_after("the home's public address changes"):
        internet.home_router.connect("provider", "11.0.0.22", interface="wan")
        internet.set_dns_name(HOME_NAME, "11.0.0.22")


def test_a_laptop_that_left_before_an_address_was_added_needs_only_addresses_try(
    internet: Internet, home: Household
) -> None:
    home.go_to_cafe()
    internet.set_dns_name(HOME_NAME, HOME_PUBLIC)
    internet.home_router.forward_port(6830, NAS)
    status = "aeorsync sync status"
    home.laptop.wait_until(lambda: "addresses try" in home.laptop.run(status, code=None).stdout)
    assert home.laptop.run(f"aeorsync addresses try {NAS}", code=None).returncode != 0
    assert home.decoy.connection_count > 0
    with home.sync_resumes_after("addresses try"):
        Recipe(internet, "Sync away from home").follow()


def test_an_ssh_tunnel_reaches_a_home_behind_carrier_grade_nat(
    internet: Internet, home: Household, rented: Machine
) -> None:
    internet.home_router.start_port_mapping()
    assert home.nas.aeorsync("addresses map on", code=1)["state"] == "not-public"

    Recipe(internet, "SSH tunnel").follow()
    assert HOME_BEHIND_CARRIER not in "".join(published_urls(home.nas))
    home.nas.wait_until(lambda: rented.reaches(f"https://{RENTED}:6830"))
    home.wait_until_laptop_knows(RENTED_NAME)
    with home.sync_resumes_after("home to café, SSH tunnel"):
        home.go_to_cafe()

    # The account can neither run commands nor listen on other ports.
    ssh = f"ssh -i ~/.ssh/tunnel -o ExitOnForwardFailure=yes tunnel@{RENTED_NAME}"
    assert "not available" in home.nas.run(f"{ssh} true", code=1).stdout
    assert "forwarding failed" in home.nas.run(f"{ssh} -N -R 7000:localhost:1", code=255).stderr

    with home.sync_resumes_after("the rented machine's sshd restarts"):
        rented.run("systemctl restart ssh")


def test_a_laptop_moves_to_a_rented_second_node_when_the_home_node_is_off(
    internet: Internet, home: Household, rented: Machine
) -> None:
    nas, url = home.nas, f"https://{RENTED_NAME}:6830"
    allow_ssh_login(nas, rented)
    recipe = Recipe(internet, "Second node on a rented machine", words={"USER": "root"})
    recipe.follow(until="accept")
    nas.wait_until(lambda: rented.reaches("https://localhost:6831"))
    recipe.follow()
    nas.kill(recipe.jobs["nas"])

    # A synced folder on the rented machine shows which files its node has.
    rented.write("ca.pem", nas.run("aeorsync certificates authority").stdout)
    rented.environment.update(AEORSYNC_CLUSTER_CA="ca.pem", AEORSYNC_KEY=home.root_key)
    rented.wait_until(lambda: rented.http_status(f"{url}/files/notes/", home.root_key) == 200)
    rented.start(f"mkdir notes; aeorsync sync notes {url}/notes --watch", "sync")
    answer = "Every file is on 2 servers."
    nas.wait_until(lambda: answer in nas.run("aeorsync cluster status", code=None).stdout)
    home.wait_until_laptop_knows(RENTED_NAME)
    home.check_sync(rented)

    with home.sync_resumes_after("the node loses power, second node", rented):
        nas.disconnect()
    with home.sync_resumes_after("home to café, second node", rented):
        home.go_to_cafe()

    internet.move(nas, "home", NAS)
    home.check_sync()
    names = [sorted(p.name for p in one.path("notes").glob("[!.]*")) for one in (nas, home.laptop)]
    assert names[0] == names[1]
    assert "conflict" not in "".join(names[0])


def allow_ssh_login(client: Machine, server: Machine) -> None:
    """Let root log in with a key, as the owner of a rented machine can."""
    client.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519")
    host_key = server.read("/etc/ssh/ssh_host_ed25519_key.pub")
    client.write(".ssh/known_hosts", f"{RENTED_NAME} {host_key}")
    server.write(".ssh/authorized_keys", client.path(".ssh/id_ed25519.pub").read_text())
    server.run("systemctl start ssh")
    server.wait_until(lambda: "listening" in server.log("ssh"))


def test_a_wireguard_vpn_reaches_a_node_that_is_not_on_the_internet(
    internet: Internet, home: Household, rented: Machine
) -> None:
    programs.require("wg-quick")
    programs.require("wireguard-go")
    for machine in (rented, home.nas, home.laptop):
        machine.run("rm -rf /etc/wireguard; mkdir /etc/wireguard")
    Recipe(internet, "VPN").follow()
    home.wait_until_laptop_knows("10.8.0.2")
    with home.sync_resumes_after("home to café, WireGuard"):
        home.go_to_cafe()
    assert not home.laptop.reaches(f"https://{RENTED}:6830")


def test_caddy_serves_links_webdav_and_the_console_with_a_publicly_trusted_certificate(
    internet: Internet, home: Household
) -> None:
    programs.require("caddy")
    nas, url = home.nas, f"https://{HOME_NAME}"
    phone = internet.add_machine("phone", "cafe", "192.168.1.30")
    internet.set_dns_name(HOME_NAME, HOME_PUBLIC)
    for port in (80, 443):
        internet.home_router.forward_port(port, NAS)
    authority = PublicAuthority(internet)
    authority.start(phone)
    caddy_options = f"{{\nacme_ca {DIRECTORY}\nacme_ca_root {authority.server_ca.file}\n}}\n"

    nas.run("mkdir -p /etc/caddy")
    recipe = Recipe(internet, "Behind Caddy")
    recipe.follow(until="restart caddy")
    nas.write("/etc/caddy/Caddyfile", f"{caddy_options}{nas.read('/etc/caddy/Caddyfile')}")
    recipe.follow()
    curl = "curl -sSf -m 10 --cacert public-ca.pem"
    nas.wait_until(lambda: phone.run(f"{curl} {url}/system/ready", code=None).returncode == 0)

    link = nas.aeorsync("share /notes/plan.txt")["url"]
    assert link.startswith(f"{url}/")
    assert phone.run(f"{curl} {link}").stdout == "the plan"
    assert "<html" in phone.run(f"{curl} {url}/console/").stdout
    phone.write("photo.jpg", "a photo")
    phone.run(f"{curl} -u :{home.root_key} -T photo.jpg {url}/dav/notes/")
    home.laptop.wait_until(lambda: home.laptop.read("notes/photo.jpg") == "a photo")
