//! A node's figures over a day in steps of ten seconds, and over 30 days in steps of five minutes. State: two rings of
//! fixed size, 2.3 MiB together. An authority fills two more with the amounts that other sites report.
//!
//! Each row names its step, counted from 1970, and counts only for that step. So a clock that jumps ahead leaves a gap and
//! costs only the rows that it overwrites, and one that jumps back adds to the steps that it repeats.

use std::time::Duration;

use api_types::live::{NodeSeries, SeriesPoints, SeriesTotals};
use protocol::Timestamp;

/// The finest step.
pub(super) const STEP: Duration = Duration::from_secs(10);
/// Fine steps in a coarse one.
const COARSE: u64 = 30;
/// Steps in each ring.
const ROWS: u64 = 8640;

/// The figures of one step, in the order of [`SeriesPoints`]. The order is that of the file.
pub(super) type Figures = [u64; 16];

/// The positions of the levels. The last value counts, and from [`PEAKS`] on the highest. All other figures are amounts.
pub(super) const LEVELS: std::ops::Range<usize> = 10..14;
const PEAKS: usize = 12;

/// The first byte of the file.
const FORMAT: u8 = 1;

/// The time span of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesRange {
    /// 360 steps of ten seconds.
    Hour,
    /// 1,440 steps of a minute.
    Day,
    /// 1,440 steps of half an hour.
    Month,
}

fn merge(into: &mut Figures, later: &Figures) {
    for (at, (value, later)) in into.iter_mut().zip(later).enumerate() {
        *value = match at {
            _ if !LEVELS.contains(&at) => value.saturating_add(*later),
            ..PEAKS => *later,
            _ => (*value).max(*later),
        };
    }
}

/// Both lists are allocated as zeros, so they take memory only as they fill.
struct Ring {
    /// The step of each row; 0 for none.
    steps: Vec<u64>,
    rows: Vec<Figures>,
}

impl Default for Ring {
    fn default() -> Self {
        Self { steps: vec![0; ROWS as usize], rows: vec![Figures::default(); ROWS as usize] }
    }
}

impl Ring {
    fn get(&self, step: u64) -> Option<&Figures> {
        let at = (step % ROWS) as usize;
        (step > 0 && self.steps[at] == step).then(|| &self.rows[at])
    }

    fn add(&mut self, step: u64, figures: &Figures) {
        let at = (step % ROWS) as usize;
        if self.steps[at] != step {
            (self.steps[at], self.rows[at]) = (step, Figures::default());
        }
        merge(&mut self.rows[at], figures);
    }
}

/// The rings of figures: a fine and a coarse one for this node, and the same for all other sites.
#[derive(Default)]
pub(super) struct History([Ring; 4]);

impl std::fmt::Debug for History {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("History")
    }
}

impl History {
    /// Adds figures to a step of ten seconds.
    pub(super) fn add(&mut self, step: u64, figures: &Figures) {
        self.0[0].add(step, figures);
        self.0[1].add(step / COARSE, figures);
    }

    /// Spreads the amounts of another site evenly over the `steps` that end with `last`.
    pub(super) fn add_reported(&mut self, last: u64, steps: u64, amounts: &[u64]) {
        let steps = steps.clamp(1, ROWS);
        for back in 0..steps.min(last) {
            let share = |at: usize| {
                let amount = amounts.get(at).filter(|_| !LEVELS.contains(&at)).map_or(0, |it| u128::from(*it));
                let up_to = |back: u64| (amount * u128::from(back)).div_ceil(steps.into());
                (up_to(back + 1) - up_to(back)) as u64
            };
            let figures = std::array::from_fn(share);
            self.0[2].add(last - back, &figures);
            self.0[3].add((last - back) / COARSE, &figures);
        }
    }

    /// With `is_fleet`, the amounts of other sites are added.
    pub(super) fn series(&self, range: SeriesRange, now: Timestamp, is_fleet: bool) -> NodeSeries {
        let (number, seconds, merged, points) = match range {
            SeriesRange::Hour => (0, STEP.as_secs(), 1, 360),
            SeriesRange::Day => (0, STEP.as_secs(), 6, 1440),
            SeriesRange::Month => (1, STEP.as_secs() * COARSE, 6, 1440),
        };
        let (ring, others) = (&self.0[number], &self.0[number + 2]);
        // A step is sampled when it ends, so the last one or two are not missing yet.
        let current = now.as_secs() / seconds;
        let last = (current.saturating_sub(2)..=current).rfind(|step| ring.get(*step).is_some()).unwrap_or(current);
        let first = (last / merged + 1).saturating_sub(points);
        let point = |point: u64| {
            // The rows of others have no levels, so they go first.
            let rings = [others, ring].into_iter().skip(usize::from(!is_fleet));
            let steps = || (point * merged..(point + 1) * merged).filter(|step| ring.get(*step).is_some());
            let rows = rings.flat_map(|ring| steps().filter_map(|step| ring.get(step))).copied();
            rows.reduce(|mut sum, later| {
                merge(&mut sum, &later);
                sum
            })
        };
        let rows: Vec<_> = (first..=last / merged).map(point).collect();
        let column = |at: usize| rows.iter().map(|row| row.map(|row| row[at])).collect();
        let total = |at: usize| rows.iter().flatten().fold(0, |sum: u64, row| sum.saturating_add(row[at]));
        NodeSeries {
            start: first * merged * seconds * 1000,
            step_seconds: merged * seconds,
            sites: None,
            all_sites: None,
            series: SeriesPoints {
                pulls: column(0),
                pushes: column(1),
                errors: column(2),
                served_bytes: column(3),
                received_bytes: column(4),
                upstream_bytes: column(5),
                peer_bytes: column(6),
                cache_hits: column(7),
                cache_misses: column(8),
                cache_saved_bytes: column(9),
                stored_bytes: column(10),
                disk_available: column(11),
                lag_seconds: column(12),
                sites_away: column(13),
                peer_sent_bytes: column(14),
                uplink_saved_bytes: column(15),
            },
            totals: SeriesTotals {
                pulls: total(0),
                pushes: total(1),
                errors: total(2),
                served_bytes: total(3),
                received_bytes: total(4),
                upstream_bytes: total(5),
                peer_bytes: total(6),
                cache_hits: total(7),
                cache_misses: total(8),
                cache_saved_bytes: total(9),
                peer_sent_bytes: total(14),
                uplink_saved_bytes: total(15),
            },
        }
    }

    /// The content of the file: the format, and then the ring, the step and the figures of each row. The amounts of other
    /// sites follow this node's figures in the same row, where versions before 0.6 skip them.
    pub(super) fn encode(&self) -> Result<Vec<u8>, postcard::Error> {
        let mut bytes = vec![FORMAT];
        for (number, ring) in self.0[..2].iter().enumerate() {
            for (step, figures) in ring.steps.iter().zip(&ring.rows).filter(|(step, _)| **step > 0) {
                let figures = Vec::from_iter(figures.iter().chain(self.0[number + 2].get(*step).into_iter().flatten()));
                bytes = postcard::to_extend(&(number, step, figures), bytes)?;
            }
        }
        Ok(bytes)
    }

    /// The reverse of [`History::encode`]. Figures that a later version added are skipped, and those that an earlier
    /// one lacked are zero.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut history, mut rest) = (Self::default(), bytes.strip_prefix(&[FORMAT])?);
        while !rest.is_empty() {
            let ((number, step, figures), after): ((usize, u64, Vec<u64>), _) = postcard::take_from_bytes(rest).ok()?;
            figures.get(..LEVELS.end)?;
            let rings = history.0.iter_mut().skip(Some(number).filter(|it| *it < 2)?).step_by(2);
            for (ring, figures) in rings.zip(figures.chunks(Figures::default().len())) {
                ring.add(step, &std::array::from_fn(|at| figures.get(at).copied().unwrap_or(0)));
            }
            rest = after;
        }
        Some(history)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// A step at midnight, in 2027.
    const BASE: u64 = 20_900 * ROWS;

    fn figures(pulls: u64, level: u64) -> Figures {
        [pulls, 0, 0, 0, 0, 0, 0, 0, 0, 0, level, level, level, level, 0, 0]
    }

    fn after(history: &History, range: SeriesRange, step: u64) -> NodeSeries {
        history.series(range, Timestamp((step + 1) * 10_000), false)
    }

    #[test]
    fn amounts_add_up_levels_do_not_and_downtime_is_a_gap() {
        let mut history = History::default();
        for (step, pulls, level) in [(0, 1, 9), (1, 2, 5), (13, 4, 3)] {
            history.add(BASE + step, &figures(pulls, level));
        }
        let hour = after(&history, SeriesRange::Hour, BASE + 13);
        assert_eq!((hour.start, hour.step_seconds, hour.totals.pulls), ((BASE + 14 - 360) * 10_000, 10, 7));
        assert_eq!(hour.series.pulls[345..349], [None, Some(1), Some(2), None]);
        let day = after(&history, SeriesRange::Day, BASE + 13);
        assert_eq!(day.start + 1437 * day.step_seconds * 1000, BASE * 10_000);
        assert_eq!(day.series.pulls[1437..], [Some(3), None, Some(4)]);
        assert_eq!((day.series.stored_bytes[1437], day.series.lag_seconds[1437]), (Some(5), Some(9)));
        assert_eq!(after(&history, SeriesRange::Month, BASE + 13).series.pulls[1438..], [None, Some(7)]);
    }

    #[test]
    fn a_full_history_keeps_its_ranges_and_its_bounds_through_the_file() {
        let (mut history, last) = (History::default(), BASE + 31 * ROWS - 1);
        for step in BASE..=last {
            history.add(
                step,
                &[
                    1,
                    1,
                    0,
                    1 << 30,
                    1 << 27,
                    1 << 27,
                    1 << 27,
                    200,
                    20,
                    1 << 30,
                    1 << 40,
                    1 << 40,
                    30,
                    1,
                    1 << 27,
                    1 << 27,
                ],
            );
        }
        let file = history.encode().unwrap();
        let memory =
            history.0[..2].iter().map(|ring| size_of_val(&*ring.rows) + size_of_val(&*ring.steps)).sum::<usize>();
        assert!(memory <= 2300 << 10 && file.len() < 1200 << 10, "{memory}, {}", file.len());
        let read = History::decode(&file).unwrap();
        for (range, steps) in [(SeriesRange::Hour, 360), (SeriesRange::Day, ROWS), (SeriesRange::Month, 30 * ROWS)] {
            let series = after(&read, range, last);
            assert!(series == after(&history, range, last) && !series.series.pulls.contains(&None), "{range:?}");
            assert_eq!(series.totals.pulls, steps);
        }
        let earlier =
            History::decode(&postcard::to_extend(&(0, BASE, &[3_u64; 14][..]), vec![FORMAT]).unwrap()).unwrap();
        let totals = after(&earlier, SeriesRange::Hour, BASE).totals;
        assert_eq!((totals.pulls, totals.peer_sent_bytes), (3, 0));
        for damaged in [&[][..], &[2], &file[..file.len() - 1], &[FORMAT, 2, 1, 0], &[FORMAT, 0, 1, 1, 7]] {
            assert!(History::decode(damaged).is_none());
        }
    }

    #[test]
    fn the_fleet_adds_the_amounts_of_other_sites_and_keeps_this_nodes_levels() {
        let mut history = History::default();
        (0..3).for_each(|step| history.add(BASE + step, &figures(1, 9)));
        history.add_reported(BASE + 2, 3, &figures(7, 500));
        let history = History::decode(&history.encode().unwrap()).unwrap();
        let [own, fleet] =
            [false, true].map(|it| history.series(SeriesRange::Hour, Timestamp((BASE + 3) * 10_000), it));
        assert_eq!((own.totals.pulls, &fleet.series.pulls[357..]), (3, &[Some(3), Some(3), Some(4)][..]));
        assert_eq!(own.series.stored_bytes, fleet.series.stored_bytes);
    }

    #[test]
    fn a_clock_that_jumps_away_and_back_leaves_the_history() {
        let mut history = History::default();
        history.add(BASE, &figures(1, 0));
        for wrong in [5, 77, BASE * 2 + 77] {
            history.add(wrong, &figures(100, 0));
            assert!(after(&history, SeriesRange::Month, wrong).totals.pulls <= 200);
        }
        history.add(BASE + 1, &figures(2, 0));
        history.add(BASE + 1, &figures(4, 0));
        assert_eq!(after(&history, SeriesRange::Hour, BASE + 1).series.pulls[358..], [Some(1), Some(6)]);
    }
}
