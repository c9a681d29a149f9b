//! BitTorrent by `aria2c` within a [`Network`]. Its only source of peers is a tracker in the same network: DHT, local
//! discovery and peer exchange are off. A [`Torrent`] owns that tracker and the files of all peers.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{Builder, sleep};
use std::time::Duration;

use tempfile::TempDir;
use tests::net::{Host, Network};
use tests::process::{self, Daemon, Signal};
use tests::{tools, wait};

use super::SET_UP;
use crate::data::Blob;
use crate::server::Ground;

const PIECE: usize = 256 * 1024;
const PEER_PORT: u16 = 6881;

/// The name of the torrent's one file.
const FILE: &str = "layer";

/// The hosts that have announced themselves.
type Peers = Mutex<Vec<Ipv4Addr>>;

/// A torrent with its tracker and the files of its peers.
pub(super) struct Torrent {
    program: PathBuf,
    dir: TempDir,
    /// The tracker's thread ends when this is dropped.
    peers: Arc<Peers>,
    tracker: Host,
}

impl Torrent {
    /// Makes a torrent of a blob and starts its tracker; `None` without `aria2c`.
    pub(super) fn new(ground: &Ground, network: &Network, blob: &Blob) -> Option<Self> {
        let (program, tracker) = (tools::locate("aria2c")?, network.backbone_host());
        let dir = tempfile::tempdir_in(&ground.dir).expect("the torrent's directory");
        let listener = tracker.space().inside(|| TcpListener::bind((tracker.address(), 0))).expect("a listener");
        listener.set_nonblocking(true).expect("a listener that does not block");
        let url = format!("http://{}/announce", listener.local_addr().expect("its address"));

        let file = dir.path().join(FILE);
        fs::write(&file, blob.parts().concat()).expect("the seed's file is written");
        let hashes = process::output("split", &[&format!("-b{PIECE}"), "--filter=sha1sum", &file.to_string_lossy()]);
        let byte = |hex: &str| u8::from_str_radix(hex, 16).expect("sha1sum prints hex");
        let pieces: Vec<u8> =
            hashes.lines().flat_map(|line| (0..20).map(move |at| byte(&line[at * 2..][..2]))).collect();
        let head = format!(
            "d8:announce{}:{url}4:infod6:lengthi{}e4:name{}:{FILE}12:piece lengthi{PIECE}e6:pieces{}:",
            url.len(),
            blob.len(),
            FILE.len(),
            pieces.len(),
        );
        fs::write(dir.path().join("torrent"), [head.as_bytes(), &pieces, b"ee"].concat())
            .expect("the torrent is written");

        let peers = Arc::default();
        let known = Arc::downgrade(&peers);
        Builder::new().name("tracker".into()).spawn(move || track(&listener, &known)).expect("a thread");
        Some(Self { program, dir, peers, tracker })
    }

    /// Starts the peer that has the file, and waits until the tracker knows it.
    pub(super) fn seed(&self, host: &Host) -> Daemon {
        let mut seed = self.peer(host, self.dir.path().to_owned(), &["--bt-seed-unverified=true"]);
        seed.await_ready(SET_UP, || self.peers.lock().ok()?.first().copied());
        seed
    }

    /// Downloads the file on all these hosts at once; each seeds until the last has it. `false` after `limit`.
    pub(super) fn download(&self, hosts: &[Host], limit: Duration) -> bool {
        // The hook prints the file's path once all pieces are verified.
        let hook = format!("--on-bt-download-complete={}", tools::require("echo").display());
        let start = |host: &Host| self.peer(host, self.dir.path().join(host.address().to_string()), &[&hook]);
        let peers: Vec<Daemon> = hosts.iter().map(start).collect();
        wait::within(limit, || peers.iter().all(|peer| peer.log().contains(&format!("/{FILE}\n"))).then_some(()))
            .is_some()
    }

    fn peer(&self, host: &Host, dir: PathBuf, more: &[&str]) -> Daemon {
        fs::create_dir_all(&dir).expect("the peer's directory");
        let options = format!(
            "--no-conf --quiet --enable-dht=false --enable-dht6=false --bt-enable-lpd=false --enable-peer-exchange=false \
             --disable-ipv6 --no-proxy={} --listen-port={PEER_PORT} --seed-ratio=0.0 --file-allocation=none",
            self.tracker.address(),
        );
        let mut arguments: Vec<String> = options.split(' ').chain(more.iter().copied()).map(str::to_owned).collect();
        arguments.extend([format!("--dir={}", dir.display()), self.dir.path().join("torrent").display().to_string()]);
        host.space().inside(|| Daemon::start("aria2c", &self.program, &arguments, &[], &dir.join("log"), Signal::Kill))
    }
}

fn track(listener: &TcpListener, peers: &Weak<Peers>) {
    while let Some(peers) = peers.upgrade() {
        match listener.accept() {
            // A peer whose announce fails tries again.
            Ok((stream, _)) => drop(answer(&stream, &peers)),
            Err(_) => sleep(Duration::from_millis(10)),
        }
    }
}

/// Answers an announce with all other peers, in the compact form.
fn answer(mut stream: &TcpStream, peers: &Peers) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(2)))?;
    BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
    let IpAddr::V4(asker) = stream.peer_addr()?.ip() else { return Ok(()) };
    let mut peers = peers.lock().unwrap_or_else(PoisonError::into_inner);
    peers.retain(|peer| *peer != asker);
    let others: Vec<u8> =
        peers.iter().flat_map(|peer| [&peer.octets()[..], &PEER_PORT.to_be_bytes()].concat()).collect();
    peers.push(asker);
    let body = [format!("d8:intervali10e5:peers{}:", others.len()).as_bytes(), &others, b"e"].concat();
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat())
}
