//! A receiver of webhooks.

use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::mesh::SOON;
use crate::node::TestNode;
use crate::server::{Request, Server};
use crate::wait;

/// A request, with the status that it got.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The status of the response.
    pub status: u16,
    /// The request.
    pub request: Request,
    /// Its body.
    pub body: Value,
}

/// A receiver on loopback.
pub struct Receiver {
    /// The address for a webhook.
    pub url: String,
    _server: Server,
    /// The status that it responds with from now on.
    pub status: Arc<AtomicU16>,
    received: Arc<Mutex<Vec<Delivery>>>,
}

impl Receiver {
    /// Starts a receiver that this node may reach.
    pub fn for_node(node: &TestNode) -> Self {
        node.cli(&["settings", "set", "webhook_allowed_networks=127.0.0.1"]).expect_success();
        let (status, received) = (Arc::new(AtomicU16::new(200)), Arc::new(Mutex::new(Vec::new())));
        let (next, log) = (Arc::clone(&status), Arc::clone(&received));
        let server = Server::start(move |stream| {
            let (request, status) = (Request::read(&stream)?, next.load(Ordering::SeqCst));
            log.lock().unwrap().push(Delivery { status, body: request.json(), request: request.clone() });
            request.respond(stream, status, "", &[])
        });
        Self { url: format!("{}/in", server.url()), _server: server, status, received }
    }

    /// Waits for `count` deliveries that got this status, and returns them.
    pub fn until(&self, status: u16, count: usize) -> Vec<Delivery> {
        wait::until(&format!("{count} deliveries with {status}"), SOON, || {
            let all: Vec<_> = self.received.lock().unwrap().iter().filter(|it| it.status == status).cloned().collect();
            (all.len() >= count).then_some(all)
        })
    }
}
