//! The images of the running containers of Docker or Podman. Their own programs are asked, so contexts and rootless
//! engines work.

use std::process::Stdio;

use serde::Deserialize;
use tokio::process::Command;

use super::Inventory;
use crate::connection::SHORT;
use crate::failure::{Code, Failure};
use crate::plain::line;

/// The containers in one call.
const BATCH: usize = 200;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Image {
    id: String,
    repo_digests: Option<Vec<String>>,
    os: String,
    architecture: String,
}

pub(super) fn list(program: &str, found: &mut Inventory) -> Result<(), Failure> {
    let running = output(program, &["ps", "--quiet", "--no-trunc"], &[])?;
    for batch in running.split_whitespace().collect::<Vec<_>>().chunks(BATCH) {
        let lines = output(program, &["container", "inspect", "--format", "{{.Image}} {{.Config.Image}}"], batch)?;
        // Podman makes the first container of a pod itself, with or without an image.
        let containers = lines.lines().filter_map(|line| line.trim().split_once(' '));
        let containers: Vec<_> = containers.filter(|(_, name)| !name.starts_with("localhost/podman-pause:")).collect();
        if containers.is_empty() {
            continue;
        }
        let ids: Vec<_> = containers.iter().map(|(id, _)| *id).collect();
        let images: Vec<Image> = serde_json::from_str(&output(program, &["image", "inspect"], &ids)?)
            .map_err(|error| Failure::new(Code::Refused, format!("{program}: unreadable list of images: {error}")))?;
        images.iter().for_each(|image| found.add_platform(&image.os, &image.architecture));
        for (id, name) in containers {
            let image = images.iter().find(|image| image.id == id);
            let digests = image.and_then(|image| image.repo_digests.as_deref()).unwrap_or_default();
            let is_named_by_id = id.trim_start_matches("sha256:").starts_with(name.trim_start_matches("sha256:"));
            found.add(digests.first().filter(|_| is_named_by_id).map_or(name, String::as_str), digests);
        }
    }
    Ok(())
}

fn output(program: &str, command: &[&str], objects: &[&str]) -> Result<String, Failure> {
    let failed = |cause: &str| Failure::new(Code::Refused, format!("{program}: {}", line(cause.trim())));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let output = runtime.and_then(|runtime| {
        let mut child = Command::new(program);
        child.args(command).args(objects).stdin(Stdio::null()).kill_on_drop(true);
        runtime.block_on(async { tokio::time::timeout(SHORT, child.output()).await })?
    });
    let output = output.map_err(|error| failed(&error.to_string()))?;
    if !output.status.success() {
        return Err(failed(&format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr))));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
