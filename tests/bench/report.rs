//! The result as markdown: first every bar with its measurement, then the underlying figures. A [`Report`] owns the
//! lines collected so far.

use std::fmt::Write as _;

use crate::contest::{Series, Spread, ratio};
use crate::load::Sample;
use crate::server::Contestant;

/// The threshold that a figure must meet.
#[derive(Clone, Copy)]
pub(crate) enum Bar {
    /// No less than.
    AtLeast(f64),
    /// No more than.
    AtMost(f64),
    /// More than.
    Above(f64),
    /// Less than.
    Below(f64),
}

impl Bar {
    /// The bar as the table shows it.
    pub(crate) fn wanted(self) -> String {
        match self {
            Self::AtLeast(limit) => format!("≥ {limit}"),
            Self::AtMost(limit) => format!("≤ {limit}"),
            Self::Above(limit) => format!("> {limit}"),
            Self::Below(limit) => format!("< {limit}"),
        }
    }

    /// Whether a figure meets the bar.
    pub(crate) fn is_met_by(self, figure: f64) -> bool {
        match self {
            Self::AtLeast(limit) => figure >= limit,
            Self::AtMost(limit) => figure <= limit,
            Self::Above(limit) => figure > limit,
            Self::Below(limit) => figure < limit,
        }
    }
}

/// The last cell of a row.
pub(crate) const fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "**not met**" }
}

/// The unit of a row of figures.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    /// Bytes: MiB/s, processor seconds a GiB.
    Bytes,
    /// Requests: a second, processor microseconds each.
    Requests,
}

impl Unit {
    fn rate(self) -> fn(&Sample) -> f64 {
        match self {
            Self::Bytes => Sample::mib_per_second,
            Self::Requests => Sample::per_second,
        }
    }
}

/// The results of one row.
#[derive(Default)]
pub(crate) struct Report {
    /// A picture of the figures, as SVG.
    pub(crate) chart: Option<String>,
    bars: String,
    figures: String,
    notes: Vec<String>,
    has_failed: bool,
}

impl Report {
    /// One bar. `None`: one of the sides could not be measured.
    pub(crate) fn bar(&mut self, what: &str, against: &str, bar: Bar, unit: &str, result: Option<Spread>) {
        let (shown, verdict) = result.map_or(("not available".to_owned(), "–"), |spread| {
            (ranged(spread), verdict(bar.is_met_by(spread.median)))
        });
        self.row(&format!("| {what} | {against} | {}{unit} | {shown} | {verdict} |", bar.wanted()));
    }

    /// A figure without a bar, if it could be measured.
    pub(crate) fn figure(&mut self, what: &str, figure: &str, result: Option<Spread>) {
        if let Some(result) = result {
            self.row(&format!("| {what} | {figure} | – | {} | – |", ranged(result)));
        }
    }

    /// A finished row of the table of bars.
    pub(crate) fn row(&mut self, row: &str) {
        // Writing to a String can't fail.
        let _ = writeln!(self.bars, "{row}");
    }

    /// Portolan's rate over that of the peer with the highest median, and the figures of all. A zot that syncs
    /// always gets a ratio, because it does the same work for a push.
    pub(crate) fn comparison(&mut self, what: &str, unit: Unit, bar: Option<Bar>, all: &[Series]) {
        // A peer that failed may have been the fastest, so it leaves the bar without a verdict.
        let median = |series: &Series| {
            series.spread(unit.rate()).filter(|_| series.failure.is_none()).map_or(f64::INFINITY, |rate| rate.median)
        };
        let peers = all.iter().filter(|series| !series.who.is_portolan());
        if let Some(peer) = peers.max_by(|one, other| median(one).total_cmp(&median(other))) {
            self.against(what, unit, bar, all, peer.who);
            if peer.who != Contestant::SyncingZot {
                self.against(what, unit, None, all, Contestant::SyncingZot);
            }
        }
        self.figures(what, unit, all);
    }

    /// Portolan's rate over that of one peer, if that peer takes part.
    pub(crate) fn against(&mut self, what: &str, unit: Unit, bar: Option<Bar>, all: &[Series], peer: Contestant) {
        if all.iter().all(|series| series.who != peer) {
            return;
        }
        let figure = format!("rate / {}", peer.name());
        let result = ratio(all, Contestant::Portolan, peer, unit.rate());
        match bar {
            Some(bar) => self.bar(what, &figure, bar, " ×", result),
            None => self.figure(what, &figure, result),
        }
    }

    /// The medians of all contestants of one measurement.
    pub(crate) fn figures(&mut self, what: &str, unit: Unit, all: &[Series]) {
        if let Some(result) = ratio(all, Contestant::Portolan, Contestant::OtherBuild, unit.rate()) {
            self.bar(what, "rate / the other build", Bar::AtLeast(0.95), " ×", Some(result));
        }
        let (rate_unit, cpu_unit, cpu): (_, _, fn(&Sample) -> [f64; 2]) = match unit {
            Unit::Bytes => (" MiB/s", " s/GiB", Sample::cpu_per_gib),
            Unit::Requests => (" /s", " µs each", Sample::cpu_us_per_request),
        };
        for (index, series) in all.iter().enumerate() {
            let _ = writeln!(
                self.figures,
                "| {} | {} | {} | {} | {} | {} | {} | {} |",
                if index == 0 { what } else { "" },
                series.who.name(),
                cell(series, unit.rate(), rate_unit),
                cell(series, |sample| cpu(sample)[0], cpu_unit),
                cell(series, |sample| cpu(sample)[1], cpu_unit),
                cell(series, Sample::p50, ""),
                cell(series, Sample::p99, ""),
                cell(series, Sample::anonymous_mib, ""),
            );
            if let Some(failure) = &series.failure {
                self.failure(&format!("{}: {failure}", series.who.name()));
            }
        }
    }

    /// Notes that a part of the row could not be measured.
    pub(crate) fn failure(&mut self, reason: &str) {
        self.has_failed = true;
        self.note(format!("**Incomplete:** {reason}"));
    }

    /// Whether there was a [failure](Self::failure). A missed bar is none.
    pub(crate) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Adds a note below the tables. Duplicates are dropped, since a missing server is missing in many rows.
    pub(crate) fn note(&mut self, note: String) {
        let note = note.replace(['\n', '\r'], " ");
        if !self.notes.contains(&note) {
            self.notes.push(note);
        }
    }

    /// Renders the report, after its introduction.
    pub(crate) fn markdown(&self, introduction: &str) -> String {
        let mut out = format!("{introduction}\n");
        if !self.bars.is_empty() {
            let _ = write!(
                out,
                "| measurement | figure | bar | median [min–max] | |\n|---|---|---|---|---|\n{}\n",
                self.bars
            );
        }
        if !self.figures.is_empty() {
            let _ = write!(
                out,
                "| measurement | server | rate | its CPU | generator's CPU | p50 ms | p99 ms | anonymous MiB |\n\
                 |---|---|---|---|---|---|---|---|\n{}\n",
                self.figures
            );
        }
        for note in &self.notes {
            let _ = writeln!(out, "- {note}");
        }
        out
    }
}

fn cell(series: &Series, measure: impl Fn(&Sample) -> f64, unit: &str) -> String {
    match series.spread(measure) {
        Some(spread) => format!("{}{unit}", short(spread.median)),
        None if series.failure.is_some() => "not available".to_owned(),
        None => "–".to_owned(),
    }
}

/// Median and extremes; one figure when they are the same.
pub(crate) fn ranged(spread: Spread) -> String {
    if spread.min == spread.max {
        return short(spread.median);
    }
    format!("{} [{}–{}]", short(spread.median), short(spread.min), short(spread.max))
}

/// Formats a number with about three significant digits.
pub(crate) fn short(value: f64) -> String {
    match value.abs() {
        f64::INFINITY => "∞".to_owned(),
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_says_whether_the_median_met_it_and_what_is_missing_is_no_success() {
        let mut report = Report::default();
        let result = Spread::of([0.9, 1.0, 1.1].into_iter());
        report.bar("a", "x", Bar::AtLeast(0.95), " ×", result);
        report.bar("b", "x", Bar::AtMost(0.95), " ×", result);
        report.bar("c", "x", Bar::Below(0.95), " ×", None);
        let text = report.markdown("");
        assert!(text.contains("| a | x | ≥ 0.95 × | 1.00 [0.90–1.10] | met |"), "{text}");
        assert!(text.contains("| b | x | ≤ 0.95 × | 1.00 [0.90–1.10] | **not met** |"), "{text}");
        assert!(text.contains("| c | x | < 0.95 × | not available | – |"), "{text}");
    }
}
