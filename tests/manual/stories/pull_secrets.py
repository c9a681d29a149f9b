"""containerd pulls with the page's robot. No kubelet runs: the stories send its request."""

import base64
import json

from kit import daemons, images, nodes
from kit.machine import Machine, listens
from kit.nodes import PASSWORD
from kit.world import World, story

PAGE = "docs/how-to/pull-secrets.md"
HOST = "registry.example.org"
TILL = f"{HOST}/shop/till:1.4"


def worker(world: World) -> tuple[Machine, images.Image]:
    nodes.public_node(world, HOST)
    box = world.machine("worker")
    box.type_quoted(f"portolan login {HOST}", password=PASSWORD)
    daemons.containerd(box)
    return box, images.push(box, "shop/till:1.4", HOST)


@story(PAGE)
def robot(world: World) -> None:
    box, image = worker(world)
    show = "printf 'robot$shop+cluster:%s' $secret"
    daemons.pull_for_pod(box, TILL).has(world.page.quoted("pull access denied"))
    box.type("robot create")
    old = box.run(show)
    daemons.pull_for_pod(box, TILL, old).has(image.id)
    box.type("robot refresh")
    daemons.pull_for_pod(box, TILL, old).has(world.page.quoted("401 Unauthorized"))
    daemons.pull_for_pod(box, TILL, box.run(show)).has(image.id)
    box.type("why denied")
    box.run("portolan why denied shop/till --as 'robot$shop+cluster' --action push", code=4)


@story(PAGE, only_with=("kube-apiserver", "etcd", "kubectl"))
def cluster(world: World) -> None:
    box, image = worker(world)
    world.certify(box, "api", "localhost")
    box.write("tokens", "token,reader,1,system:masters\n")
    box.run(
        "kubectl config set-cluster c --server https://localhost:6443 && kubectl config set-credentials u --token token"
    )
    box.run("kubectl config set-context c --cluster c --user u && kubectl config use-context c")
    box.service("etcd", "etcd", listens(2379))
    box.service(
        "api",
        f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address {box.address}"
        " --tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens"
        " --service-account-key-file api.crt --service-account-signing-key-file api.key"
        " --service-account-issuer https://localhost --service-cluster-ip-range 10.96.0.0/24",
        "kubectl create serviceaccount default",
    )

    def pulls(pod: str) -> None:
        spec = box.json(f"kubectl get pod {pod} -o json")["spec"]
        data = box.json(f"kubectl get secret {spec['imagePullSecrets'][0]['name']} -o json")["data"]
        login = json.loads(base64.b64decode(data[".dockerconfigjson"]))["auths"][HOST]
        daemons.pull_for_pod(box, spec["containers"][0]["image"], base64.b64decode(login["auth"]).decode()).has(
            image.id
        )

    box.type_block("robot create")
    box.write("pod.yaml", world.page.file("kind: Pod"))
    box.run("kubectl create -f pod.yaml")
    pulls("till")
    box.type("kubectl patch")
    box.type_block("robot refresh")
    box.run(f"kubectl run other --image {TILL}")
    pulls("other")
