//! The images in use in a Kubernetes cluster: those of its pods, of the templates of its workloads, and the pause image.

use model::ImageName;
use serde_json::Value;

use super::Inventory;
use crate::failure::Failure;
use crate::kubernetes::Cluster;

const REPLICA_SETS: &str = "/apis/apps/v1/replicasets";

/// The lists to read, each with the place of the pod in its objects.
const WORKLOADS: [(&str, &str); 8] = [
    ("/api/v1/pods", ""),
    ("/api/v1/replicationcontrollers", "/spec/template"),
    ("/apis/apps/v1/deployments", "/spec/template"),
    ("/apis/apps/v1/statefulsets", "/spec/template"),
    ("/apis/apps/v1/daemonsets", "/spec/template"),
    (REPLICA_SETS, "/spec/template"),
    ("/apis/batch/v1/jobs", "/spec/template"),
    ("/apis/batch/v1/cronjobs", "/spec/jobTemplate/spec/template"),
];

/// The fields of a pod's containers, and of their statuses.
const CONTAINERS: [(&str, &str); 3] = [
    ("containers", "containerStatuses"),
    ("initContainers", "initContainerStatuses"),
    ("ephemeralContainers", "ephemeralContainerStatuses"),
];

pub(super) fn list(found: &mut Inventory) -> Result<(), Failure> {
    let cluster = Cluster::of_this_pod()?;
    cluster.list("/api/v1/nodes", |machine: Value| add_machine(&machine, found))?;
    for (path, place) in WORKLOADS {
        cluster.list(path, |object: Value| {
            // The replica sets of a deployment are its history.
            let is_revision = path == REPLICA_SETS && !items(&object["metadata"]["ownerReferences"]).is_empty();
            if let Some(pod) = object.pointer(place).filter(|_| !is_revision && !has_ended(&object["status"])) {
                add_pod(pod, found);
            }
        })?;
    }
    Ok(())
}

/// Whether a pod or a job will never start a container again.
fn has_ended(status: &Value) -> bool {
    let ends =
        |condition: &Value| matches!(text(&condition["type"]), "Complete" | "Failed") && condition["status"] == "True";
    matches!(text(&status["phase"]), "Succeeded" | "Failed") || items(&status["conditions"]).iter().any(ends)
}

pub(super) fn add_pod(pod: &Value, found: &mut Inventory) {
    for (containers, statuses) in CONTAINERS {
        for container in items(&pod["spec"][containers]).iter().filter(|one| one["imagePullPolicy"] != "Never") {
            let status = items(&pod["status"][statuses]).iter().find(|status| status["name"] == container["name"]);
            let id = status.map(|status| text(&status["imageID"]).to_owned());
            found.add(text(&container["image"]), id.as_slice());
        }
    }
    for volume in items(&pod["spec"]["volumes"]).iter().filter(|volume| volume["image"]["pullPolicy"] != "Never") {
        found.add(text(&volume["image"]["reference"]), &[]);
    }
}

/// No object names the pause image, so it is recognised by its name among the images of a machine.
fn add_machine(machine: &Value, found: &mut Inventory) {
    let info = &machine["status"]["nodeInfo"];
    found.add_platform(text(&info["operatingSystem"]), text(&info["architecture"]));
    let names = items(&machine["status"]["images"]).iter().flat_map(|image| items(&image["names"])).map(text);
    for name in names.filter(|name| !name.contains('@')) {
        let ImageName { registry, repository, .. } = ImageName::split(name);
        if registry != "localhost" && matches!(repository.rsplit('/').next(), Some("pause" | "mirrored-pause")) {
            found.add(name, &[]);
        }
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
