//! Load generation, and measurement of the server's resource use meanwhile. A [`Sample`] is one round of one server.
//! Only this module reads the clock.
#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::process;
use crate::server::Server;

/// The sampling interval for a server's memory.
const SAMPLING: Duration = Duration::from_millis(20);

/// The least time before the token's renewal when a measurement begins.
const UNDISTURBED: Duration = Duration::from_secs(60);

/// The time by the monotonic clock.
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The client-side totals of one round.
#[derive(Default)]
pub(crate) struct Tally {
    /// Body bytes moved, those of unfinished transfers included.
    pub(crate) bytes: u64,
    /// Time of each finished request.
    pub(crate) latencies: Vec<Duration>,
}

impl Tally {
    /// Counts one finished request.
    pub(crate) fn finished(&mut self, since: Instant, bytes: u64) {
        self.latencies.push(since.elapsed());
        self.bytes += bytes;
    }
}

/// A generator's summary of one round.
#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) bytes: u64,
    /// Finished requests.
    pub(crate) requests: u64,
    pub(crate) p50: Option<Duration>,
    pub(crate) p99: Option<Duration>,
    /// The time of the load without the generator's start, if the generator reports it.
    pub(crate) time: Option<Duration>,
    /// CPU time of a daemon that worked for the generator.
    pub(crate) daemon_cpu: Duration,
}

impl From<Tally> for Totals {
    fn from(Tally { bytes, mut latencies }: Tally) -> Self {
        latencies.sort_unstable();
        let nearest_rank = |percent: usize| (latencies.len() * percent).div_ceil(100).saturating_sub(1);
        let [p50, p99] = [50, 99].map(|percent| latencies.get(nearest_rank(percent)).copied());
        Self { bytes, requests: latencies.len() as u64, p50, p99, ..Self::default() }
    }
}

/// One round of one server.
pub(crate) struct Sample {
    totals: Totals,
    wall: Duration,
    cpu: Duration,
    generator_cpu: Duration,
    anonymous_peak: u64,
    disk_read: u64,
}

impl Sample {
    /// MiB a second.
    pub(crate) fn mib_per_second(&self) -> f64 {
        self.totals.bytes as f64 / MIB / self.wall.as_secs_f64()
    }

    /// Finished requests a second.
    pub(crate) fn per_second(&self) -> f64 {
        self.totals.requests as f64 / self.wall.as_secs_f64()
    }

    /// Seconds from the first request to the last response.
    pub(crate) fn seconds(&self) -> f64 {
        self.wall.as_secs_f64()
    }

    /// CPU seconds for each GiB moved: the server's, and the generator's.
    pub(crate) fn cpu_per_gib(&self) -> [f64; 2] {
        [self.cpu, self.generator_cpu].map(|cpu| cpu.as_secs_f64() / (self.totals.bytes as f64 / MIB / 1024.0))
    }

    /// CPU microseconds for each request: the server's, and the generator's.
    pub(crate) fn cpu_us_per_request(&self) -> [f64; 2] {
        [self.cpu, self.generator_cpu].map(|cpu| cpu.as_secs_f64() * 1e6 / self.totals.requests as f64)
    }

    /// The most anonymous memory seen, in MiB.
    pub(crate) fn anonymous_mib(&self) -> f64 {
        self.anonymous_peak as f64 / MIB
    }

    /// MiB a second the server had to fetch from the disk.
    pub(crate) fn disk_mib_per_second(&self) -> f64 {
        self.disk_read as f64 / MIB / self.wall.as_secs_f64()
    }

    /// The median latency in milliseconds.
    pub(crate) fn p50(&self) -> f64 {
        milliseconds(self.totals.p50)
    }

    /// The p99 latency in milliseconds.
    pub(crate) fn p99(&self) -> f64 {
        milliseconds(self.totals.p99)
    }
}

/// NaN stands for a latency that was not measured.
fn milliseconds(latency: Option<Duration>) -> f64 {
    latency.map_or(f64::NAN, |latency| latency.as_secs_f64() * 1e3)
}

const MIB: f64 = 1024.0 * 1024.0;

/// Runs `clients` clients at once, each on a connection of its own that is open before the first request leaves.
pub(crate) fn clients<F>(server: &Server, clients: usize, work: F) -> io::Result<Tally>
where
    F: Fn(usize, &mut Client<'_>) -> io::Result<Tally> + Sync,
{
    let ready = (0..clients).map(|_| Client::connect(server)).collect::<io::Result<Vec<_>>>()?;
    std::thread::scope(|scope| {
        let running: Vec<_> = ready
            .into_iter()
            .enumerate()
            .map(|(index, mut client)| {
                let work = &work;
                scope.spawn(move || work(index, &mut client))
            })
            .collect();
        let mut total = Tally::default();
        // Every client is waited for even when one has failed, so that no load runs on into the next measurement.
        let mut outcome = Ok(());
        for client in running {
            match client.join().unwrap_or_else(|_| Err(io::Error::other("a client panicked"))) {
                Ok(tally) => {
                    total.bytes += tally.bytes;
                    total.latencies.extend(tally.latencies);
                }
                Err(error) => outcome = Err(error),
            }
        }
        outcome.map(|()| total)
    })
}

/// Runs `work` while measuring the CPU time, memory and disk reads of `server`. This process and the programs that
/// `work` runs count as the generator.
pub(crate) fn weigh<T: Into<Totals>>(server: &Server, work: impl FnOnce() -> io::Result<T>) -> io::Result<Sample> {
    if let Some(bearer) = &server.bearer {
        bearer.good_for(UNDISTURBED)?;
    }
    let pids = server.pids();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut peak = 0;
            loop {
                let last = done.load(Ordering::Acquire);
                peak = peak.max(process::anonymous(&pids));
                if last {
                    return peak;
                }
                std::thread::park_timeout(SAMPLING);
            }
        });
        let (cpu, read) = (process::cpu(&pids), process::disk_read(&pids));
        let own_cpu = process::cpu(&[std::process::id()]);
        let start = now();
        // The scope waits for the sampler, so a panic has to end it too.
        let outcome = catch_unwind(AssertUnwindSafe(work));
        let wall = start.elapsed();
        let own_cpu = process::cpu(&[std::process::id()]).saturating_sub(own_cpu);
        let (cpu, disk_read) =
            (process::cpu(&pids).saturating_sub(cpu), process::disk_read(&pids).saturating_sub(read));
        done.store(true, Ordering::Release);
        sampler.thread().unpark();
        let anonymous_peak = sampler.join().unwrap_or_default();
        let totals: Totals = outcome.map_err(|_| io::Error::other("the generator panicked"))??.into();
        let (wall, generator_cpu) = (totals.time.unwrap_or(wall), own_cpu + totals.daemon_cpu);
        Ok(Sample { totals, wall, cpu, generator_cpu, anonymous_peak, disk_read })
    })
}

/// Runs `count` clients and measures the server, as most rows do.
pub(crate) fn drive<F>(server: &Server, count: usize, work: F) -> io::Result<Sample>
where
    F: Fn(usize, &mut Client<'_>) -> io::Result<Tally> + Sync,
{
    weigh(server, || clients(server, count, work))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_by_nearest_rank_and_nothing_has_none() {
        for (count, expected) in [(200, [Some(100), Some(198)]), (1, [Some(1); 2]), (0, [None; 2])] {
            let latencies = (1..=count).rev().map(Duration::from_millis).collect();
            let totals = Totals::from(Tally { bytes: 0, latencies });
            assert_eq!([totals.p50, totals.p99], expected.map(|millis| millis.map(Duration::from_millis)));
        }
    }
}
