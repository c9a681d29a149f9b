//! A scripted server, for behaviour that no real registry or only Harbor has. Its thread ends with it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

/// A request: method, path with query, and its `Range`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) method: String,
    pub(super) target: String,
    pub(super) range: Option<u64>,
}

/// A response. With `cut`, the connection closes after that many bytes of the body.
#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
    pub(super) cut: Option<usize>,
}

impl Answer {
    pub(super) fn new(status: u16, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> Self {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { status, headers, body: body.into(), cut: None }
    }

    pub(super) fn json(body: &serde_json::Value) -> Self {
        Self::new(200, &[("Content-Type", "application/json")], body.to_string())
    }
}

type Play = Box<dyn Fn(&Asked) -> Answer + Send>;

/// The server.
pub(super) struct There {
    address: String,
    asked: Arc<Mutex<Vec<Asked>>>,
    ends: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl There {
    pub(super) fn new(play: impl Fn(&Asked) -> Answer + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port on loopback");
        let address = listener.local_addr().expect("its address").to_string();
        let (asked, ends) = (Arc::new(Mutex::default()), Arc::new(AtomicBool::new(false)));
        let (noted, stop, play): (_, _, Play) = (Arc::clone(&asked), Arc::clone(&ends), Box::new(play));
        let serve = move || {
            for stream in listener.incoming() {
                if stop.load(Ordering::SeqCst) {
                    return;
                }
                // An aborted request is the client's doing.
                let _ = stream.and_then(|stream| answer(stream, &noted, &play));
            }
        };
        let thread = Builder::new().name("there".into()).spawn(serve).expect("a thread");
        Self { address, asked, ends, thread: Some(thread) }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn asked(&self) -> Vec<Asked> {
        self.asked.lock().unwrap().clone()
    }
}

impl Drop for There {
    fn drop(&mut self) {
        self.ends.store(true, Ordering::SeqCst);
        // Wakes the thread, which then sees that it is over.
        drop(TcpStream::connect(&self.address));
        if let Some(thread) = self.thread.take() {
            let ended = thread.join();
            assert!(ended.is_ok() || std::thread::panicking(), "the server of the story panicked");
        }
    }
}

/// One request on each connection.
fn answer(stream: TcpStream, noted: &Mutex<Vec<Asked>>, play: &Play) -> std::io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(60)))?;
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line)?;
    let mut words = line.split(' ').map(str::to_owned);
    let (Some(method), Some(target)) = (words.next(), words.next()) else { return Ok(()) };
    let (mut length, mut range) = (0, None);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        let Some((name, value)) = line.trim().split_once(':') else { break };
        match &*name.to_ascii_lowercase() {
            "content-length" => length = value.trim().parse().unwrap_or(0),
            "range" => {
                range = value.trim().strip_prefix("bytes=").and_then(|range| range.trim_end_matches('-').parse().ok())
            }
            _ => {}
        }
    }
    std::io::copy(&mut reader.by_ref().take(length), &mut std::io::sink())?;
    let asked = Asked { method, target, range };
    noted.lock().unwrap().push(asked.clone());
    let Answer { status, headers, body, cut } = play(&asked);
    let mut stream = reader.into_inner();
    write!(stream, "HTTP/1.1 {status} Whatever\r\nConnection: close\r\nContent-Length: {}\r\n", body.len())?;
    for (name, value) in headers {
        write!(stream, "{name}: {value}\r\n")?;
    }
    stream.write_all(b"\r\n")?;
    if asked.method != "HEAD" {
        stream.write_all(&body[..cut.unwrap_or(body.len())])?;
    }
    stream.flush()
}
