//! [`Pull`]: a client that pulls one image in the background, checks each byte, and never retries. Its thread ends with
//! the pull, which is at the latest when the node ends.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::{Builder, sleep};
use std::time::{Duration, Instant};

use ::tests::net::Space;

use super::site::{Site, Tagged};
use crate::data::MANIFEST;
use crate::http::Connection;
use crate::load::now;

/// The polling interval for a pull.
pub(super) const LOOK: Duration = Duration::from_millis(25);

/// The longest wait for the first byte of a layer.
const FIRST_BYTE: Duration = Duration::from_secs(60);

/// The longest manifest or error message that is read.
const LONGEST: u64 = 64 * 1024;

/// A background pull of one image.
pub(super) struct Pull {
    begin: Instant,
    size: u64,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    bytes: AtomicUsize,
    next_blob: AtomicUsize,
    outcome: OnceLock<Result<Duration, String>>,
}

impl Pull {
    /// Starts pulling at a site: the manifest, the configuration, then the layers.
    pub(super) fn start(site: &Site, tagged: &Tagged) -> Self {
        Self::concurrent(site, tagged, 1)
    }

    /// The same with several connections, each of which takes the next blob.
    pub(super) fn concurrent(site: &Site, tagged: &Tagged, connections: usize) -> Self {
        Self::from_registry(&site.space, site.addr(), tagged, connections)
    }

    /// The same from any registry that speaks plain HTTP, by a client in `space`.
    pub(super) fn from_registry(space: &Space, addr: SocketAddr, tagged: &Tagged, connections: usize) -> Self {
        let size = tagged.image.blobs.iter().rev().skip(1).map(|layer| layer.len()).sum();
        let pull = Self { begin: now(), size, progress: Arc::default() };
        let space = space.clone();
        let tagged = tagged.clone();
        let (begin, progress) = (pull.begin, Arc::clone(&pull.progress));
        let client = move || {
            let outcome = std::thread::scope(|scope| {
                let connect = |_| scope.spawn(|| space.inside(|| fetch(addr, &tagged, &progress)));
                let threads: Vec<_> = (0..connections).map(connect).collect();
                threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
            });
            progress.outcome.get_or_init(|| outcome.map(|()| begin.elapsed()).map_err(|error| error.to_string()));
        };
        Builder::new().name("pull".into()).spawn(client).expect("a thread");
        pull
    }

    /// Bytes of layers that the client has.
    pub(super) fn received(&self) -> usize {
        self.progress.bytes.load(Ordering::Relaxed)
    }

    /// The time that it took, or its error; `None` while it runs.
    pub(super) fn outcome(&self) -> Option<&Result<Duration, String>> {
        self.progress.outcome.get()
    }

    /// Its error, if it has ended with one.
    pub(super) fn error(&self) -> Option<&str> {
        self.outcome()?.as_ref().err().map(String::as_str)
    }

    /// Waits for its end, until it is `limit` old. Returns the time that it took.
    pub(super) fn finish(&self, limit: Duration) -> Result<Duration, String> {
        while self.outcome().is_none() && self.begin.elapsed() < limit {
            sleep(LOOK);
        }
        let percent = self.received() as u64 * 100 / self.size;
        self.outcome().cloned().unwrap_or_else(|| Err(format!("{percent} % after {} s", limit.as_secs())))
    }

    /// The client's bytes a second, from its start until it ends or is `limit` old.
    pub(super) fn mean_rate(&self, limit: Duration) -> Result<f64, &str> {
        let took = self.finish(limit).unwrap_or_else(|_| self.begin.elapsed());
        self.error().map_or_else(|| Ok(self.received() as f64 / took.as_secs_f64()), Err)
    }

    /// The client's bytes a second, from `warm_up` after the first byte until the pull ends or `window` is over.
    ///
    /// It is the slope of a line fitted to the progress: after a loss the client gets several round trips' worth at
    /// once, which would weigh too much at either end of the window.
    pub(super) fn steady_rate(&self, warm_up: Duration, window: Duration) -> f64 {
        while self.received() == 0 && self.outcome().is_none() && self.begin.elapsed() < FIRST_BYTE {
            sleep(LOOK);
        }
        sleep(warm_up);
        let (begin, mut points) = (now(), Vec::new());
        while self.outcome().is_none() && begin.elapsed() < window {
            points.push((begin.elapsed().as_secs_f64(), self.received() as f64));
            sleep(LOOK);
        }
        slope(&points)
    }
}

/// Waits for pulls that run at once. Returns the seconds of the slowest, and the first failure.
pub(super) fn slowest(pulls: &[Pull], limit: Duration) -> (f64, Option<String>) {
    let outcomes: Vec<_> = pulls.iter().map(|pull| pull.finish(limit)).collect();
    let times = pulls.iter().zip(&outcomes).map(|(pull, took)| took.clone().unwrap_or_else(|_| pull.begin.elapsed()));
    let errors: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).collect();
    let failure = errors.first().map(|first| format!("{} of {} pulls: {first}", errors.len(), pulls.len()));
    (times.max().unwrap_or_default().as_secs_f64(), failure)
}

fn fetch(addr: SocketAddr, tagged: &Tagged, progress: &Progress) -> io::Result<()> {
    let Tagged { repository, tag, image } = tagged;
    let mut connection = Connection::open(addr)?;
    let get = |connection: &mut Connection, rest: String| {
        let head = connection.request("GET", &format!("/v2/{repository}/{rest}"), &[("Accept", MANIFEST)], &[])?;
        if head.status == 200 {
            return Ok(head);
        }
        let body: serde_json::Value = serde_json::from_slice(&connection.body(&head, LONGEST)?).unwrap_or_default();
        Err(io::Error::other(format!("status {}, {}", head.status, body["errors"][0]["message"])))
    };
    let head = get(&mut connection, format!("manifests/{tag}"))?;
    if connection.body(&head, LONGEST)? != image.manifest {
        return Err(io::Error::other("a wrong manifest"));
    }
    let next = || image.blobs.iter().rev().enumerate().nth(progress.next_blob.fetch_add(1, Ordering::Relaxed));
    while let Some((at, blob)) = next() {
        get(&mut connection, format!("blobs/{}", blob.digest))?;
        let mut offset = 0;
        while (offset as u64) < blob.len() {
            let bytes = connection.next_bytes()?;
            if bytes.is_empty() {
                return Err(io::Error::other(format!("broke off at {} %", offset as u64 * 100 / blob.len())));
            }
            if !blob.has_at(offset, bytes) {
                return Err(io::Error::other("wrong bytes"));
            }
            offset += bytes.len();
            // The first blob is the configuration.
            if at > 0 {
                progress.bytes.fetch_add(bytes.len(), Ordering::Relaxed);
            }
        }
    }
    Ok(())
}

/// The slope of the least-squares line; zero for fewer than two points.
fn slope(points: &[(f64, f64)]) -> f64 {
    let mean = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let variance: f64 = points.iter().map(|(x, _)| (x - mean).powi(2)).sum();
    if variance > 0.0 { points.iter().map(|(x, y)| (x - mean) * y).sum::<f64>() / variance } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slope_of_a_staircase_is_its_rate() {
        // 100 a second, in steps of 2 s; the end points alone would say 90.
        let points: Vec<_> = (0..200).map(|tenth| (f64::from(tenth) / 10.0, f64::from(tenth / 20 * 200))).collect();
        assert!((slope(&points) - 100.0).abs() < 2.0);
        assert_eq!((slope(&[]), slope(&points[..1])), (0.0, 0.0));
    }
}
