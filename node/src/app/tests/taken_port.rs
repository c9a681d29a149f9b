//! Another program has the port of the mesh: clients are served, and the site takes part once it can.

use std::net::UdpSocket;

use super::grants::{Calendar, eventually};
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_site_whose_port_is_taken_serves_and_takes_part_when_it_is_free() {
    let dir = Scratch::new();
    let mut config = config(&dir);
    let other = UdpSocket::bind("127.0.0.1:0").unwrap();
    config.mesh.listen = Some(other.local_addr().unwrap().to_string());
    let clock = Arc::new(Calendar::with_sleeps(|time| time.min(Duration::from_millis(50))));
    let env = Environment { clock, ..Environment::real() };
    let node = Node::open(&config, &env, &mut None).await.unwrap();
    let part = MeshRuntime::take(node.runtime_config(&config)).await.expect("it starts all the same");
    assert!(node.handles.site.kept_out().unwrap().contains("change mesh.listen"));
    let metrics = node.handles.metrics.scrape(telemetry::Audience::Anybody).await.render();
    assert!(metrics.contains("\nportolan_mesh_kept_out 1\n"));
    assert!(node.handles.site.member().is_none());
    drop(other);
    eventually("it takes part", async || {
        node.handles.site.member().is_some() && node.handles.site.kept_out().is_none()
    })
    .await;
    node.stop(&config, &part).await.unwrap();
}

#[tokio::test]
async fn a_node_that_waits_for_its_port_stops_at_once() {
    let dir = Scratch::new();
    let mut config = config(&dir);
    let other = UdpSocket::bind("127.0.0.1:0").unwrap();
    config.mesh.listen = Some(other.local_addr().unwrap().to_string());
    let node = Node::open(&config, &Environment::real(), &mut None).await.unwrap();
    let part = MeshRuntime::take(node.runtime_config(&config)).await.unwrap();
    node.stop(&config, &part).await.unwrap();
    assert!(node.handles.site.member().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_start_that_fails_loses_no_password() {
    let dir = Scratch::new();
    let mut config = config(&dir);
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    config.http.listen = other.local_addr().unwrap().to_string();
    let mut untold = None;
    let refused = live(&config, &Environment::real(), &mut untold).await.unwrap_err();
    assert!(matches!(refused, ServeError::Listen(_)), "{refused}");
    assert!(untold.is_none() && !config.storage.data.exists(), "nothing was made that a later start would find");
    drop(other);
    config.proxy.through = Some("no address".into());
    live(&config, &Environment::real(), &mut untold).await.unwrap_err();
    assert!(untold.is_some_and(|password| welcome::made_in_vain(&password).contains(&password)));
}
