//! A TCP relay in front of a registry that counts bytes, and can be cut after a number of them.

#![expect(clippy::disallowed_methods, reason = "a server of the test runs on threads beside it")]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;

#[derive(Default)]
struct Shared {
    bytes: AtomicU64,
    /// With more bytes than this, every connection ends and new ones are closed.
    limit: AtomicU64,
    is_dropped: AtomicBool,
}

pub(super) struct Line {
    address: String,
    shared: Arc<Shared>,
}

fn pump(mut from: TcpStream, mut to: TcpStream, shared: &Shared) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if shared.bytes.load(SeqCst) >= shared.limit.load(SeqCst) || to.write_all(&buffer[..count]).is_err() {
            break;
        }
        shared.bytes.fetch_add(count as u64, SeqCst);
    }
    let _ = (from.shutdown(Shutdown::Read), to.shutdown(Shutdown::Write));
}

impl Line {
    pub(super) fn to(url: &str) -> Self {
        let (listener, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), url.replace("http://", ""));
        let shared = Arc::new(Shared { limit: u64::MAX.into(), ..Shared::default() });
        let this = Self { address: listener.local_addr().unwrap().to_string(), shared: Arc::clone(&shared) };
        let accepts = Arc::clone(&shared);
        thread::spawn(move || {
            for near in listener.incoming().flatten().take_while(|_| !accepts.is_dropped.load(SeqCst)) {
                let Ok(far) = TcpStream::connect(&target) else { continue };
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                for (from, to) in [(near.try_clone().unwrap(), far.try_clone().unwrap()), (far, near)] {
                    let shared = Arc::clone(&shared);
                    thread::spawn(move || pump(from, to, &shared));
                }
            }
        });
        this
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Bytes that have passed, in both directions.
    pub(super) fn bytes(&self) -> u64 {
        self.shared.bytes.load(SeqCst)
    }

    pub(super) fn cut_after(&self, more: u64) {
        self.shared.limit.store(self.bytes() + more, SeqCst);
    }

    pub(super) fn is_cut(&self) -> bool {
        self.bytes() >= self.shared.limit.load(SeqCst)
    }

    pub(super) fn mend(&self) {
        self.shared.limit.store(u64::MAX, SeqCst);
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, SeqCst);
        let _ = TcpStream::connect(&self.address);
    }
}
