//! The check for local container runtimes that fall back to a public registry when the node refuses an image.

use std::path::Path;

use api_types::project::Project;
use model::namespace_of;
use serde_json::Value;

use super::checks::Check;
use crate::connection::Connection;
use crate::mirror::runtimes_that_fall_back;
use crate::transport::API;

/// The runtimes that fall back for a registry whose images the node may refuse.
pub(super) fn look(node: &Connection) -> Vec<&'static str> {
    let denies =
        node.get::<Vec<Value>>(&format!("{API}/mesh/denials?page_size=1")).is_ok_and(|denied| !denied.is_empty());
    let projects = node.read_all::<Project>(&format!("{API}/projects?public=true")).unwrap_or_default();
    let guarded = projects.iter().filter(|project| denies || project.gated == Some(true));
    let registries: Vec<_> =
        guarded.filter_map(|project| Some(namespace_of(project.mirror_of.as_ref()?).to_owned())).collect();
    runtimes_that_fall_back(Path::new("/"), &registries)
}

pub(super) fn check(runtime: &&str) -> Check {
    let fix = match *runtime {
        "k3s" => "start k3s with --disable-default-registry-endpoint, unless it has that flag".to_owned(),
        "docker" => "Docker always falls back: block Docker Hub in the firewall, or pull by the node's name".to_owned(),
        other => format!("portolan mirror setup {other} --fallback=false"),
    };
    let cause = format!("{runtime} asks the public registry when this node refuses an image");
    Check::warn("fallback", cause, "gates and blocks do not stop its pulls of public images", fix)
}
