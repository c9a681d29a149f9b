//! The choice between a delta and the whole layer. Pure. Rates are in bytes per second.

use std::time::Duration;

use mesh::link::HeldBack;
use protocol::tree::GROUP;
use serde::{Deserialize, Serialize};

/// The reason why a layer comes whole. Senders state it, so new ones go last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum NoDelta {
    #[error("it has at most 256 KiB")]
    Small,
    #[error("the link is not known to be slower than 40 Mbit/s, and this site is not metered")]
    FastLink,
    #[error("its source is behind the same uplink")]
    SameUplink,
    /// No site states it. It keeps the numbers of the following variants.
    #[error("its source gave no reason")]
    Reserved,
    #[error("no authority fetched it for this site, and upstreams send no deltas")]
    FromUpstream,
    #[error("most of it had already arrived")]
    MostlyHere,
    #[error("this site has no earlier layer of the project that its source still has too")]
    NoBase,
    #[error("it shares too little content with the layers that this site and its source both have")]
    Unrelated,
    #[error("making the delta would have taken longer than sending the layer")]
    TooSlow,
    #[error("its source was still receiving it")]
    Arriving,
    #[error("its source has too little disk space for a delta")]
    NoRoom,
    #[error("its source could not read it")]
    Unreadable,
    #[error("an attempt at a delta failed")]
    Failed,
    #[error("this site would rebuild it more slowly than the link carries it")]
    SlowProcessor,
    #[error("the busy machine of its source was the limit, and not the link")]
    BusySender,
}

/// The size up to which a layer is not worth the round trips of a delta.
pub(super) const SMALL_LAYER: u64 = 256 << 10;

/// The share of a layer that its bases must have.
pub(super) const MIN_SHARED: f64 = 0.12;

/// The rate from which a whole layer arrives about as soon as a delta: 40 Mbit/s.
pub(super) const FAST: u64 = 5_000_000;

/// The rate that stands for a link on which bytes count, and time does not.
pub(super) const METERED: u64 = 0;

/// The rate at which one core makes the recipe of unchanged content, and that at which it unpacks, in bytes of gzip.
const ENCODER: u64 = 10_000_000;
const UNPACKER: u64 = 30_000_000;

/// The rates at which the same core makes a token recipe, and rebuilds a layer from each kind.
pub(super) const TOKEN_ENCODER: u64 = 25_000_000;
pub(super) const TOKEN_DECODER: u64 = 50_000_000;
pub(super) const CONTENT_DECODER: u64 = 8_000_000;

/// The factors by which changed content is slower, and a blob without gzip is faster.
const CHANGED: f64 = 5.0;
const PLAIN: f64 = 5.0;

/// The most bytes of candidates that are read in vain for a byte of the layer.
const MAX_SEARCH: u64 = 16;

/// The delay that the saved bytes are worth in any case.
const GRACE: Duration = Duration::from_secs(2);

/// The first window of a connection, and the longest time that is allowed for its growth.
const FIRST_WINDOW: f64 = 24_000.0;
const SLOW_START: Duration = Duration::from_secs(1);

/// The allowance for delays at either end.
const JITTER: Duration = Duration::from_millis(60);

/// The factor by which a receiver's figure, which includes the slow start, may be below the sender's.
const RATE_SPREAD: u64 = 3;

fn time(bytes: u64, rate: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1000).checked_div(rate).unwrap_or(u64::MAX))
}

/// The codec's speed at this site, as a multiple of that core's. The best of the last jobs counts: a busy minute is no slow
/// processor. A site that takes no delta measures nothing, so the figure expires.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CodecSpeed {
    samples: [f64; 3],
    measured: Duration,
}

impl CodecSpeed {
    const SMALLEST_JOB: u64 = 8 << 20;
    const LASTS: Duration = Duration::from_secs(7 * 24 * 3600);

    /// Records the time of a job on `size` bytes, which the reference core does at `rate`.
    pub(super) fn add(&mut self, (size, rate): (u64, u64), busy: Duration, now: Duration) {
        if size >= Self::SMALLEST_JOB && !busy.is_zero() {
            let [_, older, last] = if now < self.measured + Self::LASTS { self.samples } else { [0.0; 3] };
            *self = Self { samples: [older, last, time(size, rate).div_duration_f64(busy)], measured: now };
        }
    }

    pub(super) fn at(self, now: Duration) -> f64 {
        let best = self.samples.into_iter().fold(0.0, f64::max);
        if best > 0.0 && now < self.measured + Self::LASTS { best } else { 1.0 }
    }
}

/// The waits for the pieces of a download. The longest does not count: one stall, as of a cold disk, is no slow link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Waits {
    counted: Duration,
    longest: Duration,
}

impl Waits {
    pub(super) fn add(&mut self, wait: Duration) {
        self.counted += wait.min(self.longest);
        self.longest = wait.max(self.longest);
    }

    /// The rate at which `bytes` came during them, if that is slow.
    pub(super) fn slow_rate(self, bytes: u64, round_trip: Duration) -> Option<u64> {
        slow_rate(bytes.saturating_sub(GROUP as u64), self.counted, round_trip)
    }
}

/// The rate of a transfer, if it was slow.
pub(super) fn slow_rate(bytes: u64, elapsed: Duration, round_trip: Duration) -> Option<u64> {
    is_slow(bytes, elapsed, round_trip).then(|| 1 + (bytes as f64 / elapsed.as_secs_f64()) as u64)
}

/// Whether a transfer proves its link fast. A short one proves neither.
pub(super) fn is_fast(bytes: u64, elapsed: Duration) -> bool {
    bytes >= SMALL_LAYER && elapsed < time(bytes, FAST)
}

/// Whether a fast link would have delivered more than `bytes` by now.
fn is_slow(bytes: u64, elapsed: Duration, round_trip: Duration) -> bool {
    let slow_start = round_trip.mul_f64((1.0 + bytes as f64 / FIRST_WINDOW).log2()).min(SLOW_START);
    elapsed > JITTER + slow_start + time(bytes, FAST)
}

/// Whether the rate that a receiver states is only that of a busy sender, which a recipe would cost more than the layer.
/// A rate far below the sender's has another cause, such as a policy.
pub(super) fn is_sender_the_limit(rate: u64, held: HeldBack) -> bool {
    rate != METERED && rate >= held.rate / RATE_SPREAD && held.path_rate.is_none_or(|path| path >= FAST)
}

/// Whether enough of a layer is missing. A recipe always describes all of it.
pub(super) const fn is_worth_asking(size: u64, present: u64) -> bool {
    size.saturating_sub(present) > SMALL_LAYER && present <= size / 2
}

/// The bytes of candidates that may be read in vain: for a thirtieth of the layer's time on the link.
pub(super) fn search_budget(size: u64, rate: u64) -> u64 {
    time(size, rate).as_secs().saturating_mul(UNPACKER / 30).min(size.saturating_mul(MAX_SEARCH)).max(UNPACKER / 2)
}

/// The percentages of a layer up to which a receiver takes a token recipe. Each has its own recipes.
pub(super) const TOKEN_PERCENTS: [u8; 3] = [6, 25, 90];

/// The scratch file of a content recipe, as a multiple of its gzip layer.
const SCRATCH_FACTOR: u64 = 8;

/// The receiver's measurements.
#[derive(Clone, Copy, Debug)]
pub(super) struct Receiver {
    /// Its [`CodecSpeed`].
    pub(super) speed: f64,
    pub(super) scratch_bytes: u64,
}

/// The sender's measurements, for one choice of bases.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    /// Its [`CodecSpeed`].
    pub(super) speed: f64,
    /// The bytes of the layers in its queue.
    pub(super) backlog: u64,
    pub(super) is_gzip: bool,
    /// The bytes of the bases, and the share of the layer that they have.
    pub(super) bases: u64,
    pub(super) share: f64,
    /// Whether the bases and the receiver's version allow a token recipe.
    pub(super) has_tokens: bool,
}

/// Chooses the whole layer, or the longest token recipe that is preferred to a content recipe, which is about half as long.
/// Each end enters its own measurements, and the larger result holds. Where bytes count, the choice costs at most three
/// points of the layer.
pub(super) fn choose(size: u64, rate: u64, receiver: Option<Receiver>, sender: Option<Sender>) -> Result<u8, NoDelta> {
    let [mut percent, quick, any] = TOKEN_PERCENTS;
    if let Some(Receiver { speed, scratch_bytes }) = receiver {
        // So much of the layer arrives while a content recipe is applied.
        let arriving = 100.0 * rate as f64 / (CONTENT_DECODER as f64 * speed);
        if rate as f64 >= TOKEN_DECODER as f64 * speed {
            return Err(NoDelta::SlowProcessor);
        } else if scratch_bytes / SCRATCH_FACTOR < size || arriving >= f64::from(any) {
            percent = any;
        } else if arriving >= f64::from(quick) / 2.0 {
            percent = quick;
        }
    }
    let Some(Sender { speed, backlog, is_gzip, bases, share, has_tokens }) = sender else { return Ok(percent) };
    // The work is in bytes of unchanged content, and has to end before the link would have carried the layer.
    let is_in_time = |work: u64| time(work + backlog, (ENCODER as f64 * speed) as u64) <= time(size, rate) + GRACE;
    let content = size as f64 * (1.0 + (1.0 - share).max(0.0) * (CHANGED - 1.0)) / if is_gzip { 1.0 } else { PLAIN };
    if is_in_time(content as u64 + bases / (UNPACKER / ENCODER)) {
        Ok(percent)
    } else if has_tokens && is_in_time(size.midpoint(bases) / (TOKEN_ENCODER / ENCODER)) {
        Ok(any)
    } else {
        Err(NoDelta::TooSlow)
    }
}

/// Whether a token recipe is sent while it is made, by its length for the bytes of the layer so far. No content recipe can
/// replace it then, so where bytes count it waits for its end.
pub(super) const fn releases_tokens(size: u64, percent: u8, (read, length): (u64, u64)) -> bool {
    percent > TOKEN_PERCENTS[0] && read >= size / 8 && length > HEADER && length <= read / 100 * percent as u64 / 2
}

/// Most bytes that the codec writes before its first segment.
pub(super) const HEADER: u64 = 16;

/// The longest recipe that is sent for this many bytes of a layer.
pub(super) const fn longest_recipe(layer: u64) -> u64 {
    layer / 10 * 9
}

/// The time without progress after which a receiver takes the whole layer.
pub(super) fn patience(size: u64, rate: u64) -> Duration {
    time(size, rate).clamp(Duration::from_secs(30), Duration::from_secs(600))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_start_is_no_slow_link() {
        for (link, bytes, millis, round_trip, expected) in [
            ("1 Gbit/s, cold", 360_000, 120, 30, false),
            ("1 Gbit/s, cold and far", 3_000_000, 700, 100, false),
            ("100 Mbit/s", 50_000_000, 4_200, 30, false),
            ("10 Mbit/s", 400_000, 330, 30, true),
            ("a satellite", 170_000, 1_800, 600, true),
        ] {
            let [elapsed, round_trip] = [millis, round_trip].map(Duration::from_millis);
            assert_eq!(is_slow(bytes, elapsed, round_trip), expected, "{link}");
        }
    }

    #[test]
    fn one_stall_is_no_slow_link() {
        for (millis, expected) in [([5_000, 1, 1, 1, 1], false), ([1, 1, 1, 5_000, 1], false), ([52; 5], true)] {
            let mut waits = Waits::default();
            millis.into_iter().for_each(|wait| waits.add(Duration::from_millis(wait)));
            assert_eq!(waits.slow_rate(5 * GROUP as u64, Duration::from_millis(10)).is_some(), expected, "{millis:?}");
        }
    }

    #[test]
    fn a_busy_sender_is_no_slow_link() {
        for (case, rate, path_rate, expected) in [
            ("a path that was never full", 1_500_000, None, true),
            ("a fast path", 1_500_000, Some(100_000_000), true),
            ("a thin path", 1_500_000, Some(3_000_000), false),
            ("the rate of a policy", 100_000, None, false),
            ("a metered site", METERED, None, false),
        ] {
            assert_eq!(is_sender_the_limit(rate, HeldBack { rate: 2_000_000, path_rate }), expected, "{case}");
        }
    }

    #[test]
    fn the_choice_follows_link_processor_and_disk() {
        let (size, roomy) = (10 << 20, 1 << 30);
        for (rate, speed, scratch, expected) in [
            (METERED, 1.0, roomy, Ok(6)),
            (METERED, 0.01, roomy, Ok(6)),
            (METERED, 1.0, size, Ok(90)),
            (200_000, 1.0, roomy, Ok(6)),
            (200_000, 0.1, roomy, Ok(25)),
            (3_750_000, 1.0, roomy, Ok(25)),
            (3_750_000, 0.25, roomy, Ok(90)),
            (3_750_000, 0.05, roomy, Err(NoDelta::SlowProcessor)),
        ] {
            let receiver = Some(Receiver { speed, scratch_bytes: scratch });
            assert_eq!(choose(size, rate, receiver, None), expected, "{rate} {speed} {scratch}");
        }
    }

    #[test]
    fn the_speed_is_the_best_of_the_last_large_jobs_until_it_expires() {
        let (mut speed, now) = (CodecSpeed::default(), Duration::from_secs(1));
        for (size, seconds, expected) in
            [(1, 9, 1.0), (10, 2, 0.5), (10, 4, 0.5), (10, 10, 0.5), (10, 10, 0.25), (20, 1, 2.0)]
        {
            speed.add((size * 1_000_000, 10_000_000), Duration::from_secs(seconds), now);
            assert_eq!(speed.at(now), expected, "{size} MB in {seconds} s");
        }
        assert_eq!(speed.at(now + CodecSpeed::LASTS), 1.0);
    }

    #[test]
    fn a_token_recipe_is_released_once_its_start_is_short() {
        for (percent, read, length, expected) in [
            (25, 2000, 100, true),
            (25, 500, 20, false),
            (25, 2000, 400, false),
            (25, 2000, 4, false),
            (6, 7000, 20, false),
        ] {
            assert_eq!(releases_tokens(8000, percent, (read, length)), expected, "{percent} {read} {length}");
        }
    }

    #[test]
    fn a_busy_or_slow_sender_copies_tokens_or_sends_the_layer_unless_bytes_count() {
        let size = 50 << 20;
        for (rate, backlog, speed, has_tokens, expected) in [
            (1_250_000, 0, 1.0, true, Ok(6)),
            (1_250_000, 0, 0.1, false, Err(NoDelta::TooSlow)),
            (1_250_000, 0, 0.1, true, Ok(90)),
            (1_250_000, 400 << 20, 1.1, true, Ok(90)),
            (1_250_000, 1 << 30, 1.0, true, Err(NoDelta::TooSlow)),
            (125_000_000, 0, 1.0, true, Err(NoDelta::TooSlow)),
            (METERED, 1 << 40, 0.1, true, Ok(6)),
        ] {
            let sender = Some(Sender { speed, backlog, is_gzip: true, bases: size, share: 0.8, has_tokens });
            assert_eq!(choose(size, rate, None, sender), expected, "{rate} {backlog} {speed} {has_tokens}");
        }
    }
}
