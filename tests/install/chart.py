"""The chart as text: Helm, Kubernetes' schemas and the node accept what it renders, and it refuses wrong values."""

import base64
import json
import os
import re
import subprocess
import unittest
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml

Json = dict[str, Any]
REPO, PORTOLAN = Path(os.environ["REPO"]), os.environ["PORTOLAN"]
CHART = f"{os.environ['DIST']}/portolan-{os.environ['VERSION']}.tgz"
KUBERNETES = ["1.30", "1.34", "1.37"]
BASE = "--set=image.repository=example.org/portolan,admin.existingSecret=admin"
CLUSTER = "bucket.url=s3://images/hq,database.existingSecret=database"
INGRESS = "ingress.enabled=true,ingress.host=a.example.org,containerd.enabled=true"
ACCEPTED = [
    f"{BASE},plainHttp=true",
    f"{BASE},{INGRESS},containerd.plainHttp=true,sites=3",
    f"{BASE},{INGRESS},containerd.url=https://a.example.org",
    f"{BASE},plainHttp=true,fullnameOverride=a,podLabels.a=b,serviceAccount.annotations.a=b,priorityClassName=mine"
    ",service.type=NodePort,service.clusterIP=10.43.0.9,service.externalTrafficPolicy=Local"
    ",containerd.enabled=true,containerd.nodeSelector.a=b,containerd.privateRegistries={a.example.org},keep.images={a}",
    f"{BASE},tls.existingSecret=tls,sites=2,primarySite=1,mesh.existingSecret=a,containerd.enabled=true,containerd.host=a",
    f"{BASE},config.http.acme.names=a.example.org,service.type=LoadBalancer,service.port=443",
    f"{BASE},config.http.acme.names=a.example.org,config.http.acme.http_listen=0.0.0.0:5080",
    f"{BASE},plainHttp=true,service.type=NodePort,service.nodePort=30500,persistence.existingClaim=mine,nodeSelector.a=b",
    f"{BASE},tls.existingSecret=tls,containerd.enabled=true,containerd.url=https://a,containerd.caFile=/ca.crt",
    f"{BASE},tls.names={{a.example.org,10.0.0.1}},persistence.storageClass=fast,image.digest=sha256:{'0' * 64}",
    f"{BASE},plainHttp=true,{CLUSTER},siteKey.existingSecret=key",
    f"{BASE},plainHttp=true,{CLUSTER},replicas=3,mesh.enabled=true,mesh.advertise={{a:1}},mesh.service.nodePort=30420",
]
REFUSED = {
    "replicas=2": "database.existingSecret",
    "replicas=2,database.existingSecret=a": "bucket.url",
    "bucket.url=images": "url",
    CLUSTER: "siteKey.existingSecret",
    f"{CLUSTER},replicas=2,sites=2": "set sites to 1",
    f"{CLUSTER},replicas=2,plainHttp=false,config.http.acme.names=a": "http_listen",
    "persistence.sise=1Gi": "sise",
    "config.proxy.cahce=1GiB": "cahce",
    "config.limits.page=many": "page",
    "image.repository=": "image.repository",
    "plainHttp=false": "exactly one",
    "tls.existingSecret=tls": "exactly one",
    "plainHttp=false,ingress.enabled=true": "ingress.host",
    f"plainHttp=false,{INGRESS}": "containerd.plainHttp",
    "mesh.enabled=true": "mesh.advertise",
    "plainHttp=false,tls.existingSecret=tls,containerd.enabled=true": "containerd.host",
    "sites=2,containerd.enabled=true,containerd.url=https://a": "containerd.url",
    "sites=2,persistence.existingClaim=mine": "existingClaim",
    "sites=2,mesh.enabled=true": "mesh.enabled",
    "sites=2,primarySite=2": "primarySite",
    "containerd.enabled=true,containerd.privateRegistries={example.org}": "no fallback",
    "caches=dockerhub": "caches",
    "keep.enabled=true,serviceAccount.create=false": "serviceAccount.name",
    "service.nodePort=30500": "type NodePort",
}


def outline(schema: Json, definitions: Json) -> Json:
    """The keys and types of the node's schema, without its prose and defaults."""
    if "$ref" in schema:
        return outline(definitions[schema["$ref"].split("/")[-1]], definitions)
    if "anyOf" in schema:
        return outline(schema["anyOf"][0], definitions)
    if "oneOf" in schema:
        return {"enum": [choice["const"] for choice in schema["oneOf"]]}
    if "properties" in schema:
        keys = {key: outline(value, definitions) for key, value in schema["properties"].items()}
        return {"type": "object", "additionalProperties": False, "properties": keys}
    return {"type": schema["type"][0] if isinstance(schema["type"], list) else schema["type"]}


def shape(item: Any) -> str:
    """The keys and types of an object. Validation is slow, and gives the same for objects of one shape."""
    if isinstance(item, dict):
        return f"{item.get('kind')}({','.join(f'{key}:{shape(value)}' for key, value in item.items())})"
    return f"[{','.join(sorted(set(map(shape, item))))}]" if isinstance(item, list) else type(item).__name__


def pods(release: list[Json]) -> list[Json]:
    """The pods of a release, with the label that a StatefulSet adds."""
    found = []
    for item in (item for item in release if "template" in item.get("spec", {})):
        for number in range(item["spec"].get("replicas", 1)):
            name, template = f"{item['metadata']['name']}-{number}", item["spec"]["template"]
            added = {"statefulset.kubernetes.io/pod-name": name} if item["kind"] == "StatefulSet" else {}
            found.append({"name": name, "labels": template["metadata"]["labels"] | added, **template["spec"]})
    return found


class Chart(unittest.TestCase):
    rendered: list[list[Json]]
    printed: list[Json]

    @classmethod
    def setUpClass(cls) -> None:
        page = (REPO / "docs/how-to/kubernetes.md").read_text()
        blocks = re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)
        manifests = [block for block in blocks if block.startswith("apiVersion:")]
        cls.printed = [item for block in manifests for item in yaml.safe_load_all(block)]
        # The values of the page's first command, alone and under each of its blocks.
        first: Json = {}
        for key, value in re.findall(r"([\w.]+)=([^,\s]+)", page.split("```")[1]):
            *sections, name = key.split(".")
            table = first
            for section in sections:
                table = table.setdefault(section, {})
            table[name] = yaml.safe_load(value)
        files = [json.dumps(first), *(block for block in blocks if block not in manifests)]
        for number, text in enumerate(files):
            Path(f"{number}.yaml").write_text(text)
        cases = [*ACCEPTED, *(f"--values=0.yaml,{number}.yaml" for number in range(len(files)))]
        texts = [subprocess.check_output(["helm", "template", "portolan", CHART, values]) for values in cases]
        cls.rendered = [list(yaml.safe_load_all(text)) for text in texts]

    def kinds(self, kind: str) -> list[Json]:
        found = [item for release in self.rendered for item in release if item["kind"] == kind]
        self.assertTrue(found, kind)
        return found

    def test_lint(self) -> None:
        for values in ACCEPTED:
            subprocess.check_call(["helm", "lint", "--strict", "--quiet", CHART, values])

    def test_schemas_of_kubernetes(self) -> None:
        for item in {shape(item): item for release in [*self.rendered, self.printed] for item in release}.values():
            if item["kind"] not in ("ServiceMonitor", "PrometheusRule"):  # not Kubernetes' own kinds
                for version in KUBERNETES:
                    self.assertEqual(kubernetes_validate.validate(item, version, strict=True), version)

    def test_the_binary_accepts_variables_and_arguments(self) -> None:
        commands = set()
        for pod in (pod for release in self.rendered for pod in pods(release)):
            for container in pod["containers"]:
                commands.add(tuple(container["args"]))
                if container["args"] == ["serve"]:
                    text = json.dumps({one["name"]: one.get("value", "postgres://a/b") for one in container["env"]})
                    env = json.loads(text.replace("$(POD_NAME)", pod["name"]).replace("$(POD_IP)", "10.42.0.2"))
                    subprocess.check_output([PORTOLAN, "config", "validate", "--skip-files"], env=env)
        for command in commands:
            subprocess.check_output([PORTOLAN, *(word.replace("$(HOST_IP)", "10.0.0.2") for word in command), "--help"])

    def test_services_lead_to_ports_of_sites_and_clients_to_one_site(self) -> None:
        for release in self.rendered:
            for service in (item["spec"] for item in release if item["kind"] == "Service"):
                selected = [pod for pod in pods(release) if service["selector"].items() <= pod["labels"].items()]
                self.assertEqual({pod["containers"][0]["name"] for pod in selected}, {"portolan"})
                declared = selected[0]["containers"][0]["ports"]
                ports = [(port[key], port.get("protocol")) for port in declared for key in ("name", "containerPort")]
                for port in service["ports"]:
                    self.assertIn((port["targetPort"], port.get("protocol")), ports)
                    self.assertTrue(port["name"] != "registry" or len(selected) == 1 or ("cluster", None) in ports)
        names = [port["name"] for service in self.kinds("Service") for port in service["spec"]["ports"]]
        self.assertIn("acme-http", names)

    def test_replicas_share_clients_and_a_key_and_each_has_an_address_in_the_mesh(self) -> None:
        release = self.rendered[len(ACCEPTED) - 1]
        services = {item["metadata"]["name"]: item["spec"] for item in release if item["kind"] == "Service"}
        for name, numbers in [("portolan", [0, 1, 2]), ("portolan-mesh-0", [0]), ("portolan-mesh-2", [2])]:
            selected = [pod for pod in pods(release) if services[name]["selector"].items() <= pod["labels"].items()]
            self.assertEqual([pod["name"] for pod in selected], [f"portolan-{number}" for number in numbers])
        self.assertEqual(services["portolan-mesh-2"]["ports"][0]["nodePort"], 30422)
        (key,) = (item for item in release if item["kind"] == "Secret")
        self.assertRegex(base64.b64decode(key["data"]["site.key"]), b"^[0-9a-f]{64}$")
        self.assertEqual(selected[0]["volumes"][0]["secret"]["secretName"], key["metadata"]["name"])

    def test_the_first_command_of_the_page_has_no_plain_hop(self) -> None:
        containers = [pod["containers"][0] for pod in pods(self.rendered[len(ACCEPTED)])]
        urls = [word for container in containers for word in container["args"] if word.startswith("--node=")]
        self.assertEqual(urls, [f"--node=https://mirror.example.org:{port}" for port in (30500, 30501, 30502)])
        sites = [container for container in containers if container["args"] == ["serve"]]
        self.assertEqual(len(sites), 3)
        for site in sites:
            self.assertIn("PORTOLAN__HTTP__TLS__CERT", [one["name"] for one in site["env"]])

    def test_only_the_telemetry_port_is_scraped(self) -> None:
        monitor, scraped = self.kinds("ServiceMonitor")[0]["spec"], set()
        for service in self.kinds("Service"):
            if monitor["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items():
                scraped |= {port["name"] for port in service["spec"]["ports"]}
        self.assertEqual(scraped, {monitor["endpoints"][0]["port"]})

    def test_roles_only_read_and_never_secrets(self) -> None:
        for rule in (rule for kind in ("Role", "ClusterRole") for role in self.kinds(kind) for rule in role["rules"]):
            self.assertLessEqual(set(rule["verbs"]), {"get", "list"})
            self.assertFalse({"*", "secrets", "configmaps"} & set(rule["resources"]))

    def test_a_plain_installation_stays_in_its_namespace(self) -> None:
        self.assertEqual({item["kind"] for item in self.rendered[0]}, {"Deployment", "Service", "PersistentVolumeClaim", "Job"})

    def test_every_image_is_checked_before_an_upgrade_or_rollback(self) -> None:
        for release, job in zip(self.rendered, self.kinds("Job"), strict=True):
            self.assertEqual(job["metadata"]["annotations"]["helm.sh/hook"], "pre-upgrade,pre-rollback")
            self.assertEqual(len({container["image"] for pod in pods(release) for container in pod["containers"]}), 1)

    def test_rules_and_dashboard_are_the_tested_files(self) -> None:
        folder = REPO / "deploy/chart/monitoring"
        self.assertEqual(self.kinds("PrometheusRule")[0]["spec"], yaml.safe_load((folder / "rules.yaml").read_text()))
        maps = [item["data"] for item in self.kinds("ConfigMap")]
        self.assertIn({"portolan.json": (folder / "dashboard.json").read_text()}, maps)

    def test_upgrading_and_uninstalling_keep_the_volume(self) -> None:
        claim, node = self.kinds("PersistentVolumeClaim")[0]["metadata"], self.kinds("Deployment")[0]["spec"]
        self.assertEqual((claim["name"], claim["annotations"]["helm.sh/resource-policy"]), ("portolan", "keep"))
        self.assertEqual(node["template"]["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"], "portolan")
        self.assertEqual((node["replicas"], node["strategy"]["type"]), (1, "Recreate"))

    def test_refusals(self) -> None:
        for values, words in REFUSED.items():
            with self.subTest(values):
                command = ["helm", "template", "portolan", CHART, f"{BASE},plainHttp=true", f"--set={values}"]
                result = subprocess.run(command, capture_output=True, text=True, check=False)
                self.assertNotEqual(result.returncode, 0)
                self.assertIn(words, result.stderr)

    def test_the_schema_has_the_keys_of_the_node(self) -> None:
        path = REPO / "deploy/chart/values.schema.json"
        schema, node = json.loads(path.read_text()), json.loads(subprocess.check_output([PORTOLAN, "config", "schema"]))
        schema["definitions"]["config"] = outline(node, node.get("$defs", {}))
        if os.environ.get("PORTOLAN_REWRITE_DOCS"):
            text = re.sub(r'\{\s+("[^\n]+")\s+\}', r"{\1}", json.dumps(schema, indent=2))
            path.write_text(f"{text}\n")
        self.assertTrue(schema == json.loads(path.read_text()), "run PORTOLAN_REWRITE_DOCS=1 tests/install/run chart")


if __name__ == "__main__":
    unittest.main()
