"""Does the kubelet's part for one rendered workload: `helm template … | kubelet.py KIND` starts its pod with crictl.

Secrets are the files secrets/NAME/KEY, claims the folders claims/NAME. The pod shares the network of the check.
Prints the URL of each probe.
"""

import json
import os
import subprocess
import sys
import uuid
from pathlib import Path
from typing import Any

import yaml

Json = dict[str, Any]
NAMESPACES = {"namespace_options": {"network": 2, "pid": 1}}


def crictl(*arguments: str) -> str:
    return subprocess.check_output(["crictl", *arguments], text=True).strip()


def prepare(volume: Json, group: int) -> str:
    if "secret" in volume:
        folder = Path("secrets", volume["secret"]["secretName"])
        for file in folder.iterdir():
            os.chown(file, 0, group)
            file.chmod(volume["secret"]["defaultMode"])
    else:
        folder = Path("claims", volume["persistentVolumeClaim"]["claimName"])
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2775)
    return str(folder.resolve())


def value_of(variable: Json) -> str:
    if "value" in variable:
        return str(variable["value"])
    secret = variable["valueFrom"]["secretKeyRef"]
    return Path("secrets", secret["name"], secret["key"]).read_text()


def start(sandbox: str, pod: Json, container: Json) -> str:
    security = pod["securityContext"] | container["securityContext"]
    volumes = {volume["name"]: prepare(volume, security.get("fsGroup", 0)) for volume in pod["volumes"]}
    logins = [f"--creds={Path('secrets', secret['name'], 'login').read_text()}" for secret in pod["imagePullSecrets"]]
    crictl("pull", *logins, container["image"])
    config = {
        "metadata": {"name": container["name"]},
        "image": {"image": container["image"]},
        "args": container.get("args", []),
        "envs": [{"key": variable["name"], "value": value_of(variable)} for variable in container.get("env", [])],
        "mounts": [
            {"container_path": m["mountPath"], "host_path": volumes[m["name"]], "readonly": m.get("readOnly", False)}
            for m in container.get("volumeMounts", [])
        ],
        "log_path": f"{container['name']}.log",
        "linux": {
            "security_context": {
                **NAMESPACES,
                "run_as_user": {"value": security["runAsUser"]},
                "run_as_group": {"value": security["runAsGroup"]},
                "readonly_rootfs": security["readOnlyRootFilesystem"],
                "no_new_privs": not security["allowPrivilegeEscalation"],
                "capabilities": {"drop_capabilities": security["capabilities"]["drop"]},
                "seccomp": {"profile_type": {"RuntimeDefault": 0}[security["seccompProfile"]["type"]]},
            }
        },
    }
    Path("container.json").write_text(json.dumps(config))
    return crictl("start", crictl("create", sandbox, "container.json", "pod.json"))


def main() -> None:
    [workload] = [item for item in yaml.safe_load_all(sys.stdin) if item["kind"] == sys.argv[1]]
    pod = workload["spec"]["template"]["spec"]
    metadata = {"name": workload["metadata"]["name"], "namespace": "default", "uid": str(uuid.uuid4())}
    config = {"metadata": metadata, "log_directory": os.getcwd(), "linux": {"security_context": NAMESPACES}}
    Path("pod.json").write_text(json.dumps(config))
    sandbox = crictl("runp", "pod.json")
    for container in pod["containers"]:
        start(sandbox, pod, container)
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        for probe in (value["httpGet"] for key, value in container.items() if key.endswith("Probe")):
            print(f"http://127.0.0.1:{ports[probe['port']]}{probe['path']}")


if __name__ == "__main__":
    main()
