//! [`FaultProxy`]: a TCP proxy on a namespace's loopback that injects faults, and lists the HTTP requests that it carries.
//!
//! It parses no protocol: a request begins with the first bytes that a client sends after a response.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::Builder;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::net::Space;

/// The most bytes forwarded at once.
const PIECE: usize = 64 * 1024;

/// A fault. It applies to open connections too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// No fault.
    None,
    /// Connections end at once.
    Away,
    /// Requests are held until the fault ends.
    Stalled,
    /// Each request is delayed.
    Slow(Duration),
    /// HTTP requests get this status.
    Status(u16),
    /// HTTP PUT requests get 507.
    Full,
    /// The connection breaks before the server gets the next request with this text.
    DropRequest(&'static str),
    /// The connection breaks after the server has carried out the next request with this text.
    DropResponse(&'static str),
    /// The next request with this text is held until the fault ends, and is delivered even if its client has left.
    HoldRequest(&'static str),
}

/// A running proxy. Its thread ends with it.
#[derive(Debug)]
pub struct FaultProxy {
    port: u16,
    target: Arc<AtomicU16>,
    fault: watch::Sender<Fault>,
    seen: Arc<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    hits: AtomicUsize,
    round_trips: AtomicUsize,
    requests: Mutex<Vec<String>>,
}

impl FaultProxy {
    /// Starts a proxy for the server at the port `target`.
    pub fn start(space: &Space, target: u16) -> Self {
        let listener = space.inside(|| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        listener.set_nonblocking(true).expect("a socket that does not block");
        let port = listener.local_addr().expect("a socket knows its port").port();
        let (fault, changes) = watch::channel(Fault::None);
        let seen = Arc::<Seen>::default();
        let target = Arc::new(AtomicU16::new(target));
        let relay = Relay { target: Arc::clone(&target), fault: changes, seen: Arc::clone(&seen) };
        let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        // A thread stays in the namespace in which it was started.
        space.inside(|| Builder::new().spawn(move || runtime.block_on(relay.accept(listener)))).expect("a thread");
        Self { port, target, fault, seen }
    }

    /// The port for clients.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends new connections to another port. Open ones stay where they are.
    pub fn redirect(&self, target: u16) {
        self.target.store(target, SeqCst);
    }

    /// Replaces the fault.
    pub fn set(&self, fault: Fault) {
        self.fault.send_modify(|current| {
            self.seen.hits.store(0, SeqCst);
            *current = fault;
        });
    }

    /// The number of times that the current fault struck.
    pub fn hits(&self) -> usize {
        self.seen.hits.load(SeqCst)
    }

    /// The length of the longest chain of requests in which each began after the response to the one before. Requests
    /// that are sent together count once, provided that [`Fault::Slow`] makes them overlap.
    pub fn round_trips(&self) -> usize {
        self.seen.round_trips.load(SeqCst)
    }

    /// Takes the method and target of each HTTP request since the last call.
    pub fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.seen.requests.lock().unwrap())
    }
}

#[derive(Clone)]
struct Relay {
    target: Arc<AtomicU16>,
    fault: watch::Receiver<Fault>,
    seen: Arc<Seen>,
}

impl Relay {
    async fn accept(mut self, listener: std::net::TcpListener) {
        let listener = TcpListener::from_std(listener).expect("the listener is taken over");
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                Ok((client, _)) = listener.accept() => drop(connections.spawn(self.clone().serve(client))),
                Some(_) = connections.join_next() => {}
                changed = self.fault.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn until(&self, condition: impl FnMut(&Fault) -> bool) {
        let _ = self.fault.clone().wait_for(condition).await;
    }

    async fn serve(self, mut client: TcpStream) -> io::Result<()> {
        let status = tokio::select! {
            biased;
            () = self.until(|fault| *fault == Fault::Away) => {
                self.seen.hits.fetch_add(1, SeqCst);
                None
            }
            status = self.carry(&mut client) => status?,
        };
        if let Some(status) = status {
            let response = format!("HTTP/1.1 {status} Fault\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            client.write_all(response.as_bytes()).await?;
            // Closing with the body unread would reset the connection, and hide the response.
            tokio::io::copy(&mut client, &mut tokio::io::sink()).await?;
        }
        Ok(())
    }

    /// Copies bytes both ways. Returns the status with which the proxy has to refuse the last request, if any.
    async fn carry(&self, client: &mut TcpStream) -> io::Result<Option<u16>> {
        let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, self.target.load(SeqCst))).await?;
        server.set_nodelay(true).and(client.set_nodelay(true))?;
        let ((mut from_client, mut to_client), (mut from_server, mut to_server)) = (client.split(), server.split());
        let (is_answered, drops_response) = (AtomicBool::new(true), AtomicBool::new(false));
        let round_trip = AtomicUsize::new(0);
        let requests = async {
            let mut piece = Vec::with_capacity(PIECE);
            while from_client.read_buf(&mut piece).await? > 0 {
                let fault = if is_answered.swap(false, SeqCst) {
                    round_trip.store(self.seen.round_trips.load(SeqCst) + 1, SeqCst);
                    self.fault_for(&piece)
                } else {
                    Fault::None
                };
                match fault {
                    Fault::None => {}
                    Fault::Away | Fault::DropRequest(_) => break,
                    Fault::Stalled | Fault::HoldRequest(_) => self.until(|current| *current != fault).await,
                    Fault::Slow(delay) => tokio::time::sleep(delay).await,
                    Fault::Status(status) => return Ok(Some(status)),
                    Fault::Full => return Ok(Some(507)),
                    Fault::DropResponse(_) => drops_response.store(true, SeqCst),
                }
                to_server.write_all(&piece).await?;
                piece.clear();
            }
            io::Result::Ok(None)
        };
        let responses = async {
            let mut piece = Vec::with_capacity(PIECE);
            while from_server.read_buf(&mut piece).await? > 0 && !drops_response.load(SeqCst) {
                is_answered.store(true, SeqCst);
                self.seen.round_trips.fetch_max(round_trip.load(SeqCst), SeqCst);
                to_client.write_all(&piece).await?;
                piece.clear();
            }
            io::Result::Ok(None)
        };
        tokio::select! {
            end = requests => end,
            end = responses => end,
        }
    }

    /// Lists a request, and returns the fault that strikes it.
    fn fault_for(&self, request: &[u8]) -> Fault {
        let text = String::from_utf8_lossy(&request[..request.len().min(2048)]);
        if let Some(line) = text.lines().next().and_then(|line| line.strip_suffix(" HTTP/1.1")) {
            self.seen.requests.lock().unwrap().push(line.to_owned());
        }
        let fault = self.fault.borrow();
        let strikes = match *fault {
            Fault::None => false,
            Fault::Away | Fault::Stalled | Fault::Slow(_) | Fault::Status(_) => true,
            Fault::Full => text.starts_with("PUT "),
            Fault::DropRequest(wanted) | Fault::DropResponse(wanted) | Fault::HoldRequest(wanted) => {
                self.seen.hits.load(SeqCst) == 0 && text.contains(wanted)
            }
        };
        self.seen.hits.fetch_add(strikes.into(), SeqCst);
        if strikes { *fault } else { Fault::None }
    }
}
