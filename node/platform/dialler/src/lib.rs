//! The race between the addresses of a server, after RFC 8305, so that a silent address hides no working one.
//!
//! An attempt is any future: a TCP connection, a QUIC handshake or a log-in. The crate opens no socket and resolves no
//! name, so a caller can check the addresses first. The losers are dropped when the race ends.

#[cfg(test)]
mod tests;

use std::future::{pending, poll_fn};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use protocol::io::{Clock, Sleep};

/// The most addresses that are tried for one server.
pub const MAX_TRIED: usize = 8;

/// The delay before the next address is tried in parallel.
pub const STAGGER: Duration = Duration::from_millis(250);

/// Returns the addresses to try: IPv6 and IPv4 in turn, each in the given order, beginning with the first.
pub fn interleave<A>(addresses: impl IntoIterator<Item = A>, is_ipv6: impl Fn(&A) -> bool) -> Vec<A> {
    let mut addresses = addresses.into_iter().peekable();
    let first = addresses.peek().is_some_and(&is_ipv6);
    let (preferred, others): (Vec<_>, Vec<_>) = addresses.partition(|address| is_ipv6(address) == first);
    let (mut preferred, mut others) = (preferred.into_iter(), others.into_iter());
    (0..MAX_TRIED).flat_map(|_| [preferred.next(), others.next()]).flatten().take(MAX_TRIED).collect()
}

struct Attempt<'a, T, E> {
    /// `None` once it has started.
    delay: Option<Sleep>,
    work: Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>,
}

/// Attempts to reach one server. Each starts after its delay, and a failure starts the next one at once.
pub struct Race<'a, T, E> {
    clock: &'a dyn Clock,
    attempts: Vec<Attempt<'a, T, E>>,
}

impl<'a, T, E> Race<'a, T, E> {
    /// A race without attempts.
    pub fn new(clock: &'a dyn Clock) -> Self {
        Self { clock, attempts: Vec::new() }
    }

    /// Adds an attempt, with a delay of [`STAGGER`] for each one before it.
    pub fn add(&mut self, work: impl Future<Output = Result<T, E>> + Send + 'a) {
        self.add_after(STAGGER * self.attempts.len() as u32, work);
    }

    /// Adds an attempt with this delay from now.
    pub fn add_after(&mut self, delay: Duration, work: impl Future<Output = Result<T, E>> + Send + 'a) {
        let delay = (!delay.is_zero()).then(|| self.clock.sleep(delay));
        self.attempts.push(Attempt { delay, work: Box::pin(work) });
    }

    /// Returns the first success.
    ///
    /// # Errors
    /// All errors so far, in their order, once every attempt has failed or the deadline has come.
    pub async fn run(self, deadline: impl Future<Output = ()>) -> Result<T, Vec<E>> {
        let (mut attempts, mut errors, mut deadline) = (self.attempts, Vec::new(), pin!(deadline));
        poll_fn(|context| {
            let mut index = 0;
            while let Some(attempt) = attempts.get_mut(index) {
                attempt.delay.take_if(|delay| delay.as_mut().poll(context).is_ready());
                match attempt.delay.is_none().then(|| attempt.work.as_mut().poll(context)) {
                    Some(Poll::Ready(Ok(winner))) => return Poll::Ready(Ok(winner)),
                    Some(Poll::Ready(Err(error))) => {
                        errors.push(error);
                        attempts.remove(index);
                        drop(attempts.iter_mut().find_map(|next| next.delay.take()));
                        index = 0;
                    }
                    Some(Poll::Pending) | None => index += 1,
                }
            }
            if attempts.is_empty() || deadline.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(std::mem::take(&mut errors)));
            }
            Poll::Pending
        })
        .await
    }
}

/// Connects to the address that accepts first. The caller sets the timeout.
///
/// # Errors
/// The one with the highest [`error_rank`].
pub async fn connect<T, F: Future<Output = io::Result<T>> + Send>(
    clock: &dyn Clock,
    addresses: Vec<SocketAddr>,
    open: impl Fn(SocketAddr) -> F + Sync,
) -> io::Result<T> {
    let (open, mut race) = (&open, Race::new(clock));
    for address in interleave(addresses, SocketAddr::is_ipv6) {
        race.add(async move { open(address).await });
    }
    race.run(pending()).await.map_err(|errors| {
        let none = || io::Error::new(ErrorKind::NotFound, "the name has no address");
        errors.into_iter().max_by_key(error_rank).unwrap_or_else(none)
    })
}

/// How much an error says about the server: a response more than silence, and silence more than a missing route.
#[must_use]
pub fn error_rank(error: &io::Error) -> usize {
    const ASCENDING: [ErrorKind; 6] = [
        ErrorKind::HostUnreachable,
        ErrorKind::TimedOut,
        ErrorKind::ConnectionRefused,
        ErrorKind::ConnectionReset,
        ErrorKind::PermissionDenied,
        // rustls reports a failed handshake so.
        ErrorKind::InvalidData,
    ];
    ASCENDING.iter().position(|kind| *kind == error.kind()).map_or(0, |index| index + 1)
}
