//! [`Uplink`]: a site's only route out, with an internet registry at its end, for tests of bad lines.
//!
//! It is an HTTP proxy. One local registry responds for every requested host, with a certificate for that host by a
//! test authority, so a node reaches "Docker Hub" by its real name. It listens in the site's network and connects from
//! this machine's. Its thread ends with it.

use std::fmt;
use std::io::{self, Error};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::net::Space;
use crate::tls::Authority;

/// The most bytes forwarded at once. It is small, so that a slow line is evenly slow.
const PIECE: usize = 16 * 1024;

/// Most bytes before a request's body.
const MOST_HEAD: usize = 64 * 1024;

/// The response of a registry that limits its rate.
const TOO_MANY: &[u8] =
    b"HTTP/1.1 429 Too Many Requests\r\nRetry-After: 1\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";

/// The condition of the uplink. Open connections close when it changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// No faults.
    Fair,
    /// Downloads are limited to this many bytes a second.
    Slow(u32),
    /// Connections stay open, and no data arrives.
    Stalled,
    /// Connections end at once.
    Cut,
    /// This many requests get a 429 with a retry after one second. Then there are no faults.
    Limited(u32),
}

/// A site's uplink to a registry.
pub struct Uplink {
    port: u16,
    end: Arc<End>,
    authority: Authority,
    /// Dropping it ends the thread.
    line: Option<watch::Sender<Line>>,
    thread: Option<JoinHandle<()>>,
}

impl fmt::Debug for Uplink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Uplink").field("port", &self.port).field("line", &self.line).finish_non_exhaustive()
    }
}

/// The state that all connections share.
struct End {
    registry: SocketAddr,
    tls: TlsAcceptor,
    came_down: AtomicU64,
    to_refuse: AtomicU32,
}

impl Uplink {
    /// The way from `site` to the registry at a port of this machine's loopback, which is known there by these names.
    pub fn new(site: &Space, registry: u16, names: &[&str]) -> Self {
        let authority = Authority::vouching_for(names);
        let listener = site.inside(|| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        listener.set_nonblocking(true).expect("a socket that does not block");
        let port = listener.local_addr().expect("a socket knows its port").port();
        let end = Arc::new(End {
            registry: (Ipv4Addr::LOCALHOST, registry).into(),
            tls: authority.server_config().into(),
            came_down: AtomicU64::new(0),
            to_refuse: AtomicU32::new(0),
        });
        let (line, changes) = watch::channel(Line::Fair);
        let shared = Arc::clone(&end);
        let thread = Builder::new().name("uplink".into()).spawn(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let listener = TcpListener::from_std(listener).expect("the listener is taken over");
                accept(&listener, &shared, changes).await;
            });
        });
        Self { port, end, authority, line: Some(line), thread: Some(thread.expect("a thread")) }
    }

    /// The proxy's URL, as the site sees it.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The certificate of the registry's CA, PEM.
    pub fn root(&self) -> PathBuf {
        self.authority.root()
    }

    /// Sets the condition of the line.
    pub fn becomes(&self, line: Line) {
        self.end.to_refuse.store(if let Line::Limited(requests) = line { requests } else { 0 }, Ordering::Relaxed);
        if let Some(current) = &self.line {
            current.send_replace(line);
        }
    }

    /// Bytes that the registry sent to the site so far.
    pub fn came_down(&self) -> u64 {
        self.end.came_down.load(Ordering::Relaxed)
    }

    /// The number of requests that will still get a 429.
    pub fn left_to_refuse(&self) -> u32 {
        self.end.to_refuse.load(Ordering::Relaxed)
    }
}

impl Drop for Uplink {
    fn drop(&mut self) {
        self.line = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Serves the site until the line's owner is gone.
async fn accept(listener: &TcpListener, end: &Arc<End>, mut line: watch::Receiver<Line>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            came = listener.accept() => {
                if let Ok((site, _)) = came {
                    connections.spawn(carry(site, Arc::clone(end), line.clone()));
                }
            }
            Some(_) = connections.join_next() => {}
            changed = line.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

/// Carries one connection as long as the line stays as it is.
async fn carry(site: TcpStream, end: Arc<End>, mut line: watch::Receiver<Line>) {
    let now = *line.borrow_and_update();
    tokio::select! {
        // The client notices an error here when its connection closes.
        _ = end.serve(site, now) => {}
        _ = line.changed() => {}
    }
}

impl End {
    async fn serve(&self, mut site: TcpStream, line: Line) -> io::Result<()> {
        match line {
            Line::Cut => return Ok(()),
            Line::Stalled => std::future::pending().await,
            Line::Fair | Line::Slow(_) | Line::Limited(_) => {}
        }
        pass_head(&mut site).await?;
        site.write_all(b"HTTP/1.1 200 Connected\r\n\r\n").await?;
        let mut site = self.tls.accept(site).await?;
        let fewer = |left: u32| left.checked_sub(1);
        if self.to_refuse.fetch_update(Ordering::Relaxed, Ordering::Relaxed, fewer).is_ok() {
            pass_head(&mut site).await?;
            site.write_all(TOO_MANY).await?;
            return site.shutdown().await;
        }
        let (mut asks, mut receives) = tokio::io::split(site);
        let (mut says, mut registry) = TcpStream::connect(self.registry).await?.into_split();
        let up = async {
            tokio::io::copy(&mut asks, &mut registry).await?;
            registry.shutdown().await
        };
        let rate = if let Line::Slow(rate) = line { Some(rate) } else { None };
        tokio::try_join!(up, self.down(&mut says, &mut receives, rate))?;
        Ok(())
    }

    async fn down(
        &self,
        says: &mut (impl AsyncRead + Unpin),
        receives: &mut (impl AsyncWrite + Unpin),
        rate: Option<u32>,
    ) -> io::Result<()> {
        let mut piece = vec![0; PIECE];
        loop {
            let length = says.read(&mut piece).await?;
            if length == 0 {
                return receives.shutdown().await;
            }
            if let Some(rate) = rate {
                tokio::time::sleep(Duration::from_secs(length as u64) / rate).await;
            }
            self.came_down.fetch_add(length as u64, Ordering::Relaxed);
            receives.write_all(&piece[..length]).await?;
        }
    }
}

/// Reads and ignores a request without a body.
async fn pass_head(site: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut head = Vec::new();
    // Read byte by byte, so as not to consume what follows the head.
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == MOST_HEAD {
            return Err(Error::other("a request that does not end"));
        }
        head.push(site.read_u8().await?);
    }
    Ok(())
}
