//! The path and the congestion control of this site's links, in words, for `mesh status` and `doctor`.

use std::collections::BTreeMap;

use api_types::sites::MeshOverview;

/// One phrase for each path in use, with the sites that it leads to.
pub(crate) fn by_path(mesh: &MeshOverview) -> Vec<String> {
    let mut paths: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for site in &mesh.sites {
        if let Some(path) = &site.path {
            paths.entry(path).or_default().push(&site.site);
        }
    }
    let control = mesh.congestion_control.as_ref();
    let phrase = |(path, sites): (&str, Vec<&str>)| {
        let (name, controller) = match path {
            "quic" => ("QUIC", control.map(|control| control.quic.as_str())),
            "tcp" => ("TCP", control.and_then(|control| control.tcp.as_deref())),
            "relay" => (path, Some("that of the link to the relaying site")),
            _ => (path, None),
        };
        format!("{name} (congestion control: {}) to {}", controller.unwrap_or("unknown"), sites.join(", "))
    };
    paths.into_iter().map(phrase).collect()
}

/// `None` only if links over TCP are known to get BBR.
pub(crate) fn problem(mesh: &MeshOverview) -> Option<String> {
    match mesh.congestion_control.as_ref().and_then(|control| control.tcp.as_deref()) {
        Some("bbr") => None,
        Some(other) => Some(format!("the kernel refused BBR, so TCP uses {other}")),
        None => Some("the congestion control of TCP is unknown".into()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn links_are_grouped_by_path() {
        let paths = [("a", Some("tcp")), ("b", Some("quic")), ("c", None), ("d", Some("relay")), ("e", Some("quic"))];
        let mut mesh = json!({ "sites": paths.map(|(site, path)| json!({ "site": site, "path": path })) });
        assert_eq!(by_path(&answer_of(&mesh))[2], "TCP (congestion control: unknown) to a");
        mesh["congestion_control"] = json!({ "quic": "delay", "tcp": "cubic" });
        let expected = [
            "QUIC (congestion control: delay) to b, e",
            "relay (congestion control: that of the link to the relaying site) to d",
            "TCP (congestion control: cubic) to a",
        ];
        assert_eq!(by_path(&answer_of(&mesh)), expected);
    }
}
