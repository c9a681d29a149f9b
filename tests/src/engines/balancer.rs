//! nginx as a plain balancer: each request goes to the next node, and no body is buffered.

use std::fs;
use std::net::TcpStream;
use std::path::Path;

use super::{READY, words};
use crate::net::Space;
use crate::node::TestNode;
use crate::process::{Daemon, Signal};
use crate::tools;

/// The balancer's address in its namespace.
pub(super) const HOST: &str = "127.0.0.1:5080";

pub(super) fn start(space: &Space, folder: &Path, nodes: &[TestNode]) -> Daemon {
    let servers: Vec<_> = nodes.iter().map(|node| format!("server {} max_fails=0;", node.registry().host)).collect();
    let servers = servers.concat();
    let temporary =
        ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path temp;")).concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
         http {{
             access_log off; {temporary}
             upstream site {{ {servers} }}
             server {{
                 listen {HOST};
                 client_max_body_size 0;
                 location / {{
                     proxy_pass http://site;
                     proxy_http_version 1.1;
                     proxy_set_header Host $http_host;
                     proxy_request_buffering off;
                     proxy_buffering off;
                 }}
             }}
         }}"
    );
    fs::write(folder.join("nginx.conf"), config).expect("the configuration is written");
    let mut arguments = words("-e stderr -c nginx.conf -p");
    arguments.push(folder.display().to_string());
    space.inside(|| {
        let log = folder.join("nginx.log");
        let mut daemon = Daemon::start("nginx", &tools::require("nginx"), &arguments, &[], &log, Signal::Kill);
        daemon.await_ready(READY, || TcpStream::connect(HOST).ok());
        daemon
    })
}
