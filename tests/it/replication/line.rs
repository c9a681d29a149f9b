//! A TCP relay in front of a registry that counts bytes, and can be cut after a number of them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use tests::server::Server;

#[derive(Default)]
struct Shared {
    bytes: AtomicU64,
    /// With more bytes than this, every connection ends and new ones are closed.
    limit: AtomicU64,
}

pub(crate) struct Line {
    server: Server,
    shared: Arc<Shared>,
}

fn pump(mut from: &TcpStream, mut to: &TcpStream, shared: &Shared, delay: Duration) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        thread::sleep(delay);
        if shared.bytes.load(SeqCst) >= shared.limit.load(SeqCst) || to.write_all(&buffer[..count]).is_err() {
            break;
        }
        shared.bytes.fetch_add(count as u64, SeqCst);
    }
    let _ = (from.shutdown(Shutdown::Read), to.shutdown(Shutdown::Write));
}

impl Line {
    pub(super) fn to(url: &str) -> Self {
        Self::delaying_requests(url, Duration::ZERO)
    }

    pub(crate) fn delaying_requests(url: &str, delay: Duration) -> Self {
        let shared = Arc::new(Shared { limit: u64::MAX.into(), ..Shared::default() });
        let (target, counted) = (url.replace("http://", ""), Arc::clone(&shared));
        let server = Server::start(move |near| {
            let far = TcpStream::connect(&target)?;
            near.set_nodelay(true).and(far.set_nodelay(true))?;
            thread::scope(|threads| {
                threads.spawn(|| pump(&near, &far, &counted, delay));
                pump(&far, &near, &counted, Duration::ZERO);
            });
            Ok(())
        });
        Self { server, shared }
    }

    pub(crate) fn url(&self) -> String {
        self.server.url()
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
