//! One image on its way from an origin to many sites, in virtual time.
//!
//! Every site runs the product's [`RangeScheduler`] and [`UploadSlots`]. The network is a fluid model: each site has an
//! upload and a download rate, which its flows share fairly, and a delay. There is no slow start and no loss.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::transfer::{
    ARRIVAL_WAIT, Admission, RangeEnd, RangeRequest, RangeScheduler, SMALL_BLOB, SlotRequest, TransferClass,
    UploadSlots,
};
use protocol::tree::GROUP;

use crate::rng::Rng;

const STEP: Duration = Duration::from_millis(20);
const PIECE: u64 = GROUP as u64;
const ORIGIN: usize = 0;

/// The layers that a client pulls at once.
const CONNECTIONS: usize = 3;

/// Round trips until a new link carries its first request.
const DIAL: u32 = 2;

/// The time until a receiver gives up a dead source: the silence on the link, and a dial.
const DEAD_AFTER: Duration = Duration::from_secs(9);

/// A kind of link: its weight in the mix, and its download and upload in Mbit/s.
pub type LinkClass = (u64, f64, f64);

/// The ways in which a site fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteFault {
    /// It stops.
    Dies,
    /// It answers requests and sends nothing.
    Stalls,
    /// It sends wrong pieces.
    Lies,
    /// It may not hold the project any more.
    LosesRight,
}

impl SiteFault {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Dies, Self::Stalls, Self::Lies, Self::LosesRight];
}

/// A swarm to run.
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The sizes of the layers in bytes, in the order of their pulls.
    pub layers: Vec<u64>,
    /// The receivers start one after the other within this time.
    pub starts_within: Duration,
    /// The number of receivers.
    pub sites: usize,
    /// The origin's upload in Mbit/s.
    pub origin_mbit: f64,
    /// The links of the receivers.
    pub links: Vec<LinkClass>,
    /// Each site's delay to the core is drawn up to this.
    pub max_delay: Duration,
    /// Every tenth receiver fails in one of these ways.
    pub faults: Vec<SiteFault>,
    /// The span in which they fail, as shares of the fluid bound.
    pub fault_times: (f64, f64),
    /// A sender has only half its rate in one out of this many half seconds.
    pub dips_every: Option<u64>,
}

/// The outcome of a run.
#[derive(Clone, Copy, Debug)]
pub struct SwarmReport {
    /// The fluid bound in seconds: the origin's upload, the slowest download, or the sum of all sound uploads.
    pub bound: f64,
    /// The time of the median sound site and of the last, over the bound. Infinite if it did not finish.
    pub median: f64,
    /// The time of the last sound site, measured as for `median`.
    pub last: f64,
    /// Copies that the origin sent.
    pub origin_copies: f64,
    /// Bytes that the receivers sent, over those that were needed.
    pub shared: f64,
    /// Bytes that arrived after their request was given up, over those that were needed.
    pub waste: f64,
    /// The number of times that a receiver gave up a sound source.
    pub wrongly_avoided: u64,
}

impl fmt::Display for SwarmReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bound, median, last, origin_copies, waste, .. } = self;
        write!(f, "bound {bound:.0} s; median {median:.2}, last {last:.2} of it; the origin sent {origin_copies:.2} ")?;
        write!(f, "copies; {:.2} % came twice", waste * 100.0)
    }
}

struct Site {
    down: f64,
    up: f64,
    delay: Duration,
    fault: Option<(Duration, SiteFault)>,
    start: Duration,
    /// One for each layer.
    schedulers: Vec<RangeScheduler>,
    slots: UploadSlots,
    sent: u64,
    /// The same by receiver, since the last measurement.
    sent_to: BTreeMap<usize, u64>,
    finished: Option<Duration>,
}

/// The ranges that one site is sending to another, in order, each with its layer and the time of its last piece.
#[derive(Default)]
struct Flow {
    ranges: VecDeque<(usize, RangeRequest, Duration)>,
    credit: f64,
}

enum Message {
    Request(RangeRequest),
    Answer { id: u64, available: u64 },
    Piece { id: u64, bytes: u64 },
    End(u64, RangeEnd),
}

struct Run {
    layers: Vec<(Digest, u64)>,
    dips_every: Option<u64>,
    now: Duration,
    sites: Vec<Site>,
    /// By source and receiver.
    flows: BTreeMap<(usize, usize), Flow>,
    /// By the step of their arrival, each with its source, receiver and layer.
    messages: BTreeMap<u128, Vec<(usize, usize, usize, Message)>>,
    wasted: u64,
    wrongly_avoided: u64,
}

fn key(site: usize) -> NodeKey {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&(site as u64).to_le_bytes());
    NodeKey(key)
}

fn number(key: NodeKey) -> usize {
    key.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) as usize)
}

impl Swarm {
    /// Eight receivers on the origin's kind of link.
    #[must_use]
    pub fn equal_links() -> Self {
        let (links, max_delay) = (vec![(1, 20.0, 20.0)], Duration::from_millis(10));
        Self {
            layers: vec![128 << 20],
            starts_within: Duration::ZERO,
            sites: 8,
            origin_mbit: 20.0,
            links,
            max_delay,
            faults: Vec::new(),
            fault_times: (0.0, 1.0),
            dips_every: None,
        }
    }

    /// Layers of 50 KB to 20 MB from a thin origin to five sites on unequal links.
    #[must_use]
    pub fn uneven_layers() -> Self {
        Self {
            layers: [20_000, 5000, 2000, 1000, 300, 50].map(|kilobytes| kilobytes * 1000).into(),
            starts_within: Duration::from_secs(3),
            sites: 5,
            origin_mbit: 5.0,
            links: [8.0, 10.0, 20.0, 50.0, 100.0].map(|mbit| (1, mbit, mbit)).into(),
            max_delay: Duration::from_millis(40),
            ..Self::equal_links()
        }
    }

    /// 1 GiB to 1,000 sites: a few data centres, offices, and shops on asymmetric lines. A tenth of them die.
    #[must_use]
    pub fn fleet() -> Self {
        Self {
            layers: vec![1 << 30],
            starts_within: Duration::ZERO,
            sites: 1000,
            origin_mbit: 1000.0,
            links: vec![(2, 1000.0, 1000.0), (18, 100.0, 40.0), (50, 50.0, 10.0), (30, 20.0, 5.0)],
            max_delay: Duration::from_millis(30),
            faults: vec![SiteFault::Dies],
            fault_times: (0.0, 1.0),
            dips_every: None,
        }
    }

    /// The same without data centres, so that the sum of all uploads is the bound.
    #[must_use]
    pub fn fleet_of_shops() -> Self {
        Self { links: vec![(20, 100.0, 40.0), (50, 50.0, 10.0), (30, 20.0, 5.0)], ..Self::fleet() }
    }

    /// Runs it until all sound sites have the blob, or for ten times the bound.
    #[must_use]
    pub fn run(&self, seed: u64) -> SwarmReport {
        let mut rng = Rng::from_seed(seed);
        let mix: Vec<_> = self.links.iter().flat_map(|link| std::iter::repeat_n(link, link.0 as usize)).collect();
        let mut sites: Vec<Site> = (0..=self.sites)
            .map(|site| {
                let (_, down, up) =
                    if site == ORIGIN { (0, self.origin_mbit, self.origin_mbit) } else { *mix[rng.index(mix.len())] };
                let (mut seed, missing) = ([0; 32], |size: u64| if site == ORIGIN { size..size } else { 0..size });
                rng.fill(&mut seed);
                Site {
                    down: down * 125e3,
                    up: up * 125e3,
                    delay: rng.up_to(self.max_delay),
                    fault: (site % 10 == 3)
                        .then(|| self.faults.get(rng.index(self.faults.len().max(1))))
                        .flatten()
                        .map(|it| (Duration::ZERO, *it)),
                    start: self.starts_within * site as u32 / self.sites as u32,
                    schedulers: self
                        .layers
                        .iter()
                        .map(|size| RangeScheduler::new(missing(*size), Duration::ZERO))
                        .collect(),
                    slots: UploadSlots::new(seed),
                    sent: 0,
                    sent_to: BTreeMap::new(),
                    finished: (site == ORIGIN).then_some(Duration::ZERO),
                }
            })
            .collect();
        let (size, sound) = (self.layers.iter().sum::<u64>() as f64, sites.iter().filter(|site| site.fault.is_none()));
        let (count, uploads) = sound.clone().fold((-1.0, 0.0), |(count, sum), site| (count + 1.0, sum + site.up));
        let slowest = sound.map(|site| site.down).fold(sites[ORIGIN].up, f64::min);
        let bound = (size / slowest).max(count * size / uploads);
        let [first, last] =
            [self.fault_times.0, self.fault_times.1].map(|share| Duration::from_secs_f64(bound * share));
        sites
            .iter_mut()
            .filter_map(|site| site.fault.as_mut())
            .for_each(|fault| fault.0 = first + rng.up_to(last - first));
        let (flows, messages, now) = (BTreeMap::new(), BTreeMap::new(), Duration::ZERO);
        let mut run = Run {
            layers: self.layers.iter().zip(0..).map(|(size, layer)| (Digest::sha256(&[layer]), *size)).collect(),
            dips_every: self.dips_every,
            now,
            sites,
            flows,
            messages,
            wasted: 0,
            wrongly_avoided: 0,
        };
        while run.now.as_secs_f64() < 10.0 * bound
            && run.sites.iter().any(|it| it.fault.is_none() && it.finished.is_none())
        {
            run.step();
        }
        let time = |site: &Site| site.finished.map_or(f64::INFINITY, |time| time.as_secs_f64() / bound);
        let mut times: Vec<f64> = run.sites[1..].iter().filter(|site| site.fault.is_none()).map(time).collect();
        times.sort_by(f64::total_cmp);
        SwarmReport {
            bound,
            median: times[times.len() / 2],
            last: times[times.len() - 1],
            origin_copies: run.sites[ORIGIN].sent as f64 / size,
            shared: run.sites[1..].iter().map(|site| site.sent as f64).sum::<f64>() / (size * self.sites as f64),
            waste: run.wasted as f64 / (size * self.sites as f64),
            wrongly_avoided: run.wrongly_avoided,
        }
    }
}

impl Run {
    fn fault(&self, site: usize) -> Option<SiteFault> {
        self.sites[site].fault.filter(|(at, _)| *at <= self.now).map(|(_, fault)| fault)
    }

    fn delay(&self, (source, receiver): (usize, usize)) -> Duration {
        self.sites[source].delay + self.sites[receiver].delay
    }

    fn send(&mut self, pair: (usize, usize), layer: usize, extra: Duration, message: Message) {
        let step = (self.now + self.delay(pair) + extra).as_millis() / STEP.as_millis() + 1;
        self.messages.entry(step).or_default().push((pair.0, pair.1, layer, message));
    }

    fn step(&mut self) {
        self.now += STEP;
        for (source, receiver, layer, message) in
            self.messages.remove(&(self.now.as_millis() / STEP.as_millis())).unwrap_or_default()
        {
            let scheduler = &mut self.sites[receiver].schedulers[layer];
            match message {
                Message::Request(request) => self.answer((source, receiver), layer, request),
                Message::Answer { id, available } => scheduler.answered(id, available, self.now),
                Message::Piece { id, bytes } => {
                    self.wasted += if scheduler.received(id, bytes, self.now) { 0 } else { bytes }
                }
                Message::End(id, end) => {
                    let is_failure = end == RangeEnd::Failed;
                    scheduler.ended(id, end, self.now);
                    self.wrongly_avoided += u64::from(is_failure && self.fault(source).is_none());
                }
            }
        }
        (1..self.sites.len()).for_each(|site| self.pull(site));
        self.carry();
    }

    /// Drives the layers that a receiver is pulling.
    fn pull(&mut self, receiver: usize) {
        let is_gone = matches!(self.fault(receiver), Some(SiteFault::Dies | SiteFault::LosesRight));
        let Site { schedulers, finished, start, .. } = &mut self.sites[receiver];
        if is_gone || self.now < *start {
            return;
        }
        let missing = (0..schedulers.len()).filter(|layer| schedulers[*layer].prefix() < self.layers[*layer].1);
        let missing: Vec<usize> = missing.take(CONNECTIONS).collect();
        *finished = finished.or(missing.is_empty().then_some(self.now));
        missing.into_iter().for_each(|layer| self.ask(receiver, layer));
    }

    /// Sends the requests that a receiver's scheduler wants.
    fn ask(&mut self, receiver: usize, layer: usize) {
        let (now, scheduler, mut requests) = (self.now, &mut self.sites[receiver].schedulers[layer], Vec::new());
        if !scheduler.has_sources() {
            scheduler.queued(now);
            scheduler.add_source(key(ORIGIN), now);
            requests
                .extend((self.layers[layer].1 <= SMALL_BLOB).then(|| scheduler.assign(key(ORIGIN), SMALL_BLOB, now)));
        }
        requests.extend(scheduler.tick(now));
        let cancelled = scheduler.take_cancelled();
        requests.extend(std::iter::from_fn(|| scheduler.request(u64::MAX, now)));
        if !cancelled.is_empty() {
            let flows = self.flows.iter_mut().filter(|((_, to), _)| *to == receiver);
            flows.for_each(|(_, flow)| {
                flow.ranges.retain(|(of, request, _)| *of != layer || !cancelled.contains(&request.id))
            });
        }
        for request in requests {
            let pair = (number(request.source), receiver);
            let dial = if self.flows.contains_key(&pair) { Duration::ZERO } else { DIAL * 2 * self.delay(pair) };
            self.send(pair, layer, dial, Message::Request(request));
        }
    }

    fn answer(&mut self, pair: (usize, usize), layer: usize, request: RangeRequest) {
        let (blob, size) = self.layers[layer];
        let available = Some(self.sites[pair.0].schedulers[layer].prefix()).filter(|it| *it < size).unwrap_or(u64::MAX);
        let slot = SlotRequest {
            peer: key(pair.1),
            blob: (ScopeId([0; 32]), blob),
            size,
            class: TransferClass::Pull,
            state: request.state,
            length: request.range.end - request.range.start,
            is_last: request.range.end == size,
            upload: self.sites[pair.1].slots.upload(),
            available,
            round_trip: 2 * self.delay(pair),
        };
        let (fault, id, Site { slots, sent, sent_to, .. }) = (self.fault(pair.0), request.id, &mut self.sites[pair.0]);
        let flow = self.flows.entry(pair).or_default();
        match slots.admit(&slot, self.now, || (*sent, std::mem::take(sent_to).into_values().max().unwrap_or(0))) {
            Admission::Refer(referral) if fault.is_none() => {
                return self.send(
                    pair,
                    layer,
                    Duration::ZERO,
                    Message::End(id, RangeEnd::Referred(referral, available)),
                );
            }
            Admission::Hold(time) if fault.is_none() => return self.send(pair, layer, time, Message::Request(request)),
            Admission::Serve | Admission::Hold(_) | Admission::Refer(_) => {}
        }
        let later = flow.ranges.iter().position(|(of, other, _)| *of == layer && other.id > id);
        flow.ranges.insert(later.unwrap_or(flow.ranges.len()), (layer, request, self.now));
        if fault != Some(SiteFault::Dies) {
            self.send(pair, layer, Duration::ZERO, Message::Answer { id, available });
        }
    }

    /// The bytes that each flow with data may move in this step: an approximation of max-min fairness.
    fn shares(&self, pairs: &[(usize, usize)]) -> Vec<f64> {
        let mut left: Vec<[f64; 2]> =
            self.sites.iter().map(|it| [it.up, it.down].map(|it| it * STEP.as_secs_f64())).collect();
        let mut shares = vec![0.0; pairs.len()];
        for _ in 0..4 {
            let before = left.clone();
            let is_open = |(source, receiver): &(usize, usize)| before[*source][0] > 1.0 && before[*receiver][1] > 1.0;
            let mut flows = vec![[0.0; 2]; left.len()];
            for (source, receiver) in pairs.iter().filter(|pair| is_open(pair)) {
                flows[*source][0] += 1.0;
                flows[*receiver][1] += 1.0;
            }
            for (share, (source, receiver)) in shares.iter_mut().zip(pairs).filter(|(_, pair)| is_open(pair)) {
                let more = (before[*source][0] / flows[*source][0]).min(before[*receiver][1] / flows[*receiver][1]);
                *share += more;
                left[*source][0] -= more;
                left[*receiver][1] -= more;
            }
        }
        shares
    }

    /// Moves pieces, and ends the ranges that are complete, starved or failed.
    fn carry(&mut self) {
        let (mut flows, mut ready, now) = (std::mem::take(&mut self.flows), Vec::new(), self.now);
        for (pair, flow) in flows.iter_mut().filter(|(_, flow)| !flow.ranges.is_empty()) {
            let fault = self.fault(pair.0);
            let has = |run: &Self, layer: usize| {
                if fault.is_some() { 0 } else { run.sites[pair.0].schedulers[layer].prefix() }
            };
            flow.ranges.retain(|(layer, RangeRequest { id, range, .. }, since)| {
                let (delay, end) = match fault {
                    Some(SiteFault::Dies) => (DEAD_AFTER, RangeEnd::Failed),
                    Some(SiteFault::Lies | SiteFault::LosesRight) => (Duration::ZERO, RangeEnd::Failed),
                    _ if range.is_empty() || range.start >= has(self, *layer) && now > *since + ARRIVAL_WAIT => {
                        (Duration::ZERO, RangeEnd::Served)
                    }
                    Some(SiteFault::Stalls) | None => return true,
                };
                self.send(*pair, *layer, delay, Message::End(*id, end));
                false
            });
            if flow.ranges.iter().any(|(layer, request, _)| request.range.start < has(self, *layer)) {
                ready.push(*pair);
            }
        }
        for (pair, share) in ready.iter().zip(self.shares(&ready)) {
            let Some(flow) = flows.get_mut(pair) else { continue };
            let moment = ((now.as_millis() as u64 / 500) << 20 | pair.0 as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let share = if self.dips_every.is_some_and(|every| (moment >> 40).is_multiple_of(every)) {
                share / 2.0
            } else {
                share
            };
            flow.credit += share;
            for (layer, RangeRequest { id, range, .. }, since) in &mut flow.ranges {
                let has = self.sites[pair.0].schedulers[*layer].prefix();
                while range.start < range.end.min(has) && flow.credit >= PIECE as f64 {
                    let bytes = PIECE.min(range.end - range.start);
                    (range.start, flow.credit, *since) = (range.start + bytes, flow.credit - bytes as f64, now);
                    self.send(*pair, *layer, Duration::ZERO, Message::Piece { id: *id, bytes });
                }
            }
            let unused = (flow.credit - PIECE as f64).max(0.0);
            flow.credit -= unused;
            self.sites[pair.0].sent += (share - unused) as u64;
            *self.sites[pair.0].sent_to.entry(pair.1).or_default() += (share - unused) as u64;
        }
        self.flows = flows;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eight_sites_on_equal_links_take_little_longer_than_one() {
        for seed in 0..4 {
            let report = Swarm::equal_links().run(seed);
            assert!(report.last <= 1.15 && report.origin_copies <= 1.2, "seed {seed}: {report}");
        }
    }

    #[test]
    fn probes_cost_a_short_chain_little() {
        for seed in 0..4 {
            let report = Swarm { sites: 6, layers: vec![12 << 20], ..Swarm::equal_links() }.run(seed);
            assert!(report.last <= 1.4 && report.origin_copies <= 1.25, "seed {seed}: {report}");
        }
    }

    #[test]
    fn dips_in_the_rate_of_senders_do_not_break_a_chain_up() {
        for seed in 0..4 {
            let report = Swarm { dips_every: Some(10), ..Swarm::equal_links() }.run(seed);
            assert!(report.last <= 1.35 && report.origin_copies <= 1.2, "seed {seed}: {report}");
        }
    }

    #[test]
    fn uneven_layers_leave_a_thin_origin_little_more_than_once() {
        let image = Swarm::uneven_layers().layers;
        for layers in [image.iter().rev().copied().collect(), vec![3_000_000; 8], image] {
            for seed in 0..4 {
                let report = Swarm { layers: layers.clone(), ..Swarm::uneven_layers() }.run(seed);
                assert!(report.last <= 1.3 && report.origin_copies <= 1.2, "{layers:?}, seed {seed}: {report}");
            }
        }
    }

    #[test]
    fn an_unsteady_thin_origin_opens_no_second_slot() {
        let report = Swarm { dips_every: Some(2), ..Swarm::uneven_layers() }.run(1);
        assert!(report.origin_copies <= 1.2, "{report}");
    }

    #[test]
    fn a_wide_origin_does_not_leave_the_work_to_thin_uploads() {
        let swarm = Swarm { sites: 40, origin_mbit: 1000.0, links: vec![(1, 20.0, 1.0)], ..Swarm::equal_links() };
        let report = swarm.run(1);
        assert!(report.last <= 1.2, "{report}");
    }

    #[test]
    fn shops_on_adsl_are_about_as_fast_as_with_plain_downloads() {
        for (sites, origin_mbit, down, layers, most_shared) in [
            (6, 500.0, 8.0, vec![12_000_000], 0.0),
            (6, 500.0, 16.0, vec![6_000_000; 3], 0.0),
            (8, 50.0, 16.0, vec![6_000_000; 3], 0.1),
            (8, 50.0, 16.0, vec![60_000_000], 0.03),
        ] {
            let plain = layers.iter().sum::<u64>() as f64 / 125e3 / f64::min(down, origin_mbit / sites as f64);
            let swarm = Swarm { sites, origin_mbit, links: vec![(1, down, 1.0)], layers, ..Swarm::equal_links() };
            let report = swarm.run(1);
            assert!(report.last * report.bound <= 1.1 * plain && report.shared <= most_shared, "{swarm:?}: {report:?}");
        }
    }

    #[test]
    fn shops_that_are_little_faster_than_their_share_of_the_origin_still_share() {
        let (layers, max_delay) = (vec![23_500_000, 16_000_000, 10_500_000, 5_000_000], Duration::from_millis(80));
        let swarm = Swarm { origin_mbit: 50.0, links: vec![(1, 9.5, 9.5)], layers, max_delay, ..Swarm::equal_links() };
        for seed in 0..4 {
            let report = swarm.run(seed);
            assert!(report.last <= 1.3 && report.origin_copies <= 6.0, "seed {seed}: {report}");
        }
    }

    #[test]
    fn sound_sites_finish_whatever_others_do_and_whenever() {
        // The origin alone would need 27 times the bound.
        for fault in SiteFault::ALL {
            for fault_times in [(0.0, 0.02), (0.4, 0.6), (0.95, 1.0)] {
                let report = Swarm { sites: 30, faults: vec![fault], fault_times, ..Swarm::equal_links() }.run(1);
                assert!(report.last <= 6.0 && report.wrongly_avoided == 0, "{fault:?} {fault_times:?}: {report}");
            }
        }
    }
}
