"""Images with random content, and skopeo to push and pull them."""

import gzip
import hashlib
import io
import json
import os
import platform
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path

from kit.machine import Machine
from kit.nodes import ADMIN, LOCAL

OCI = "application/vnd.oci.image"


@dataclass(frozen=True)
class Image:
    """`id` is the digest of the configuration, and `diff_id` that of the unpacked layer. Repacking changes neither."""

    layout: Path
    digest: str
    id: str
    diff_id: str


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def build(machine: Machine, size: int = 20_000) -> Image:
    """An OCI layout with one layer of about `size` bytes."""
    layout = Path(tempfile.mkdtemp(dir=machine.folder))
    (layout / "blobs/sha256").mkdir(parents=True)

    def blob(kind: str, content: bytes) -> dict[str, object]:
        (layout / "blobs" / digest_of(content).replace(":", "/")).write_bytes(content)
        return {"mediaType": f"{OCI}.{kind}", "digest": digest_of(content), "size": len(content)}

    archive, entry = io.BytesIO(), tarfile.TarInfo("content")
    entry.size = size
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(entry, io.BytesIO(os.urandom(size)))
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    rootfs = {"type": "layers", "diff_ids": [digest_of(archive.getvalue())]}
    about = {"architecture": architecture, "os": "linux", "config": {}, "rootfs": rootfs}
    config = blob("config.v1+json", json.dumps(about).encode())
    layer = blob("layer.v1.tar+gzip", gzip.compress(archive.getvalue(), 0))
    parts = {"schemaVersion": 2, "mediaType": f"{OCI}.manifest.v1+json", "config": config, "layers": [layer]}
    manifest = blob("manifest.v1+json", json.dumps(parts).encode())
    manifest["annotations"] = {"org.opencontainers.image.ref.name": "v1"}
    (layout / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [manifest]}))
    (layout / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')
    return Image(layout, str(manifest["digest"]), str(config["digest"]), rootfs["diff_ids"][0])


def access(side: str, host: str, credentials: str | None) -> str:
    plain = f"--{side}-tls-verify=false " if host == LOCAL else ""
    return plain + (f"--{side}-creds '{credentials}'" if credentials else f"--{side}-no-creds")


def push(machine: Machine, name: str, host: str = LOCAL, credentials: str | None = ADMIN, size: int = 20_000) -> Image:
    """Pushes a new image."""
    image = build(machine, size)
    machine.run(f"skopeo copy -q {access('dest', host, credentials)} oci:{image.layout} docker://{host}/{name}")
    return image


def pull(machine: Machine, name: str, image: Image, host: str = LOCAL, credentials: str | None = ADMIN) -> None:
    """Pulls all bytes of `name`, which has to be `image`."""
    folder = Path(tempfile.mkdtemp(dir=machine.folder))
    machine.run(f"skopeo copy -q {access('src', host, credentials)} docker://{host}/{name} dir:{folder}")
    assert json.loads((folder / "manifest.json").read_text())["config"]["digest"] == image.id, (
        f"{name} is another image"
    )


def load(machine: Machine, engine: str, name: str, size: int = 20_000) -> Image:
    """Puts a new image into the store of docker or podman."""
    image = build(machine, size)
    machine.run(f"skopeo copy -q oci:{image.layout} docker-archive:{image.layout}.tar:{name}")
    machine.run(f"{engine} load -q -i {image.layout}.tar")
    return image
