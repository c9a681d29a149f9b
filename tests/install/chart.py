"""The chart as text: Helm, Kubernetes' schemas and the node accept what it renders, and it refuses wrong values."""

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
ACCEPTED = [
    "--values=manual.yaml",
    f"{BASE},config.http.acme.names=a.example.org,service.type=LoadBalancer,service.port=443",
    f"{BASE},config.http.acme.names=a.example.org,config.http.acme.http_listen=0.0.0.0:5080",
    f"{BASE},plainHttp=true,service.type=NodePort,service.nodePort=30500,persistence.existingClaim=mine,nodeSelector.a=b",
    f"{BASE},tls.existingSecret=tls,containerd.enabled=true,containerd.url=https://a,containerd.caFile=/ca.crt",
    f"{BASE},tls.names={{a.example.org,10.0.0.1}},persistence.storageClass=fast,image.digest=sha256:{'0' * 64}",
]
REFUSED = {
    "replicas=2": "replicas",
    "persistence.sise=1Gi": "sise",
    "config.proxy.cahce=1GiB": "cahce",
    "config.limits.page=many": "page",
    "image.repository=": "image.repository",
    "admin.existingSecret=": "admin.existingSecret",
    "plainHttp=false": "exactly one",
    "tls.existingSecret=tls": "exactly one",
    "plainHttp=false,ingress.enabled=true": "ingress.host",
    "mesh.enabled=true": "mesh.advertise",
    "containerd.enabled=true": "containerd.url",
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


class Chart(unittest.TestCase):
    rendered: list[list[Json]]
    printed: list[Json]

    @classmethod
    def setUpClass(cls) -> None:
        page = (REPO / "docs/how-to/kubernetes.md").read_text()
        blocks = re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)
        manifests = [block for block in blocks if block.startswith("apiVersion:")]
        cls.printed = [item for block in manifests for item in yaml.safe_load_all(block)]
        Path("manual.yaml").write_text("".join(block for block in blocks if block not in manifests))
        texts = [subprocess.check_output(["helm", "template", "portolan", CHART, values]) for values in ACCEPTED]
        cls.rendered = [list(yaml.safe_load_all(text)) for text in texts]

    def kinds(self, kind: str) -> list[Json]:
        found = [item for release in self.rendered for item in release if item["kind"] == kind]
        self.assertTrue(found, kind)
        return found

    def test_lint(self) -> None:
        for values in ACCEPTED:
            subprocess.check_call(["helm", "lint", "--strict", "--quiet", CHART, values])

    def test_schemas_of_kubernetes(self) -> None:
        for item in {json.dumps(item): item for release in [*self.rendered, self.printed] for item in release}.values():
            if item["kind"] not in ("ServiceMonitor", "PrometheusRule"):  # not Kubernetes' own kinds
                for version in KUBERNETES:
                    self.assertEqual(kubernetes_validate.validate(item, version, strict=True), version)

    def test_the_node_accepts_its_configuration(self) -> None:
        for deployment in self.kinds("Deployment"):
            variables = deployment["spec"]["template"]["spec"]["containers"][0]["env"]
            env = {variable["name"]: variable["value"] for variable in variables if "value" in variable}
            subprocess.check_output([PORTOLAN, "config", "show"], env=env)

    def test_ports_lead_to_the_node(self) -> None:
        for release in self.rendered:
            node = next(item for item in release if item["kind"] == "Deployment")["spec"]["template"]
            declared = node["spec"]["containers"][0]["ports"]
            ports = [(port[key], port.get("protocol")) for port in declared for key in ("name", "containerPort")]
            for service in (item for item in release if item["kind"] == "Service"):
                for port in service["spec"]["ports"]:
                    self.assertIn((port["targetPort"], port.get("protocol")), ports)
        names = [port["name"] for service in self.kinds("Service") for port in service["spec"]["ports"]]
        self.assertIn("acme-http", names)

    def test_selectors_lead_to_the_node(self) -> None:
        node, daemon = (self.kinds(kind)[0]["spec"]["template"] for kind in ["Deployment", "DaemonSet"])
        monitor, scraped = self.kinds("ServiceMonitor")[0]["spec"], set()
        for service in self.kinds("Service"):
            selector = service["spec"]["selector"].items()
            self.assertEqual([selector <= pod["metadata"]["labels"].items() for pod in [node, daemon]], [True, False])
            for port in service["spec"]["ports"]:
                if monitor["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items():
                    scraped.add(port["name"])
        self.assertEqual(scraped, {monitor["endpoints"][0]["port"]})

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
                command = ["helm", "template", CHART, f"{BASE},plainHttp=true", f"--set={values}"]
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
