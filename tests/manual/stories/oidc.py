"""A person logs in at a real provider and pulls with a key; a CI job and a pod log in with their tokens."""

import json

from kit import daemons, images, nodes
from kit.machine import Machine
from kit.nodes import PASSWORD
from kit.world import World, story

HOST = "registry.example.org"

# Confirms the code of the device flow as ada: it sends each page's form until none is left.
BROWSER = r"""
import re, sys
from urllib.parse import urlencode, urljoin
from urllib.request import HTTPCookieProcessor, build_opener

browser = build_opener(HTTPCookieProcessor())
answer = browser.open(sys.argv[1])
while form := re.search(r'<form.*?action="(.*?)".*?</form>', answer.read().decode(), re.S):
    fields = dict(re.findall(r'name="(\w+)" value="(.*?)"', form[0]), login="ada", password="any")
    answer = browser.open(urljoin(answer.url, form[1]), urlencode(fields).encode())
"""


def provider(world: World, name: str) -> Machine:
    """`oidc-provider` at https://NAME, where ada is in the group devs."""
    machine = world.machine(name)
    world.certify(machine, "tls", name)
    state = {
        "issuer": f"https://{name}",
        "listen": "0.0.0.0",
        "port": 443,
        "certificate": "tls.crt",
        "key": "tls.key",
        "redirect_uris": [f"https://{HOST}/c/oidc/callback"],
        "people": {"ada": {"preferred_username": "ada", "groups": ["devs"]}},
    }
    machine.write("state.json", json.dumps(state))
    machine.service("provider", "oidc-provider state.json", f"curl -sf https://{name}/jwks")
    return machine


@story("docs/how-to/oidc.md")
def people(world: World) -> None:
    provider(world, "login.example.org")
    laptop = world.machine("laptop")
    box = nodes.public_node(world, HOST)
    box.run("portolan project create team")
    box.write("client-secret", "the s3cret+/=\n")
    box.type_block("provider create")
    box.type_block("group create")
    box.write("identity.yaml", world.page.file("providers:"))
    box.run("portolan apply -f identity.yaml --dry-run").has("No changes.")

    login = laptop.start(world.page.command("portolan login"))
    login.prints("confirm the code")
    laptop.write("browser.py", BROWSER)
    url = login.output().pick(r"https://login\S+")
    laptop.run(f"SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt python3 browser.py '{url}'")
    login.prints("ada is logged in")
    laptop.type("key create")
    laptop.type("docker login").has("Login Succeeded")
    laptop.type("key list").has("laptop")
    laptop.type("key delete", confirm=True)
    laptop.run(f'curl -fsS -u "ada:$(<key)" https://{HOST}/v2/', code=nodes.REFUSED)
    box.type("identity test ada").has("developer in team")


@story("docs/how-to/workloads.md")
def workloads(world: World) -> None:
    issuer = "token.actions.githubusercontent.com"
    provider(world, issuer)
    nodes.public_node(world, HOST)
    box = world.machine("worker")
    box.run(f"portolan login {HOST}", password=PASSWORD)
    box.run("portolan project create team")
    image = images.push(box, "team/till:1", HOST)

    def mint(claims: dict[str, object]) -> None:
        box.run(f"curl -fsS https://{issuer}/mint -d '{json.dumps({'aud': HOST, **claims})}' > token")

    box.type_block("app-release")
    box.eventually("portolan identity workload list | grep ready")
    mint({"repository_id": "123456", "ref": "refs/heads/main"})
    box.type("docker login").has("Login Succeeded")
    box.write("trusts.yaml", world.page.file("workloads:"))
    box.run("portolan apply -f trusts.yaml --yes")

    box.run(f"curl -fsS https://{issuer}/jwks > cluster-keys.json")
    box.type_block("shop-7")
    mint({"iss": "https://kubernetes.default.svc.cluster.local", "kubernetes.io": {"namespace": "shop"}})
    box.type_block("workload test").has("accepted as robot$team+pods")
    request = {
        "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
        "image": f"{HOST}/team/till:1",
        "serviceAccountToken": str(box.read("token")),
    }
    box.write("request", json.dumps(request))
    login = box.json("portolan credential-provider < request")["auth"][HOST]
    daemons.containerd(box)
    daemons.pull_for_pod(box, f"{HOST}/team/till:1", f"{login['username']}:{login['password']}").has(image.id)
