//! The figures of one part. Each goes to the error output as soon as it is known, and into the report when the part ends.

use std::sync::{Mutex, OnceLock, PoisonError};

use crate::contest::Spread;
use crate::report::{Bar, Report, ranged, short, verdict};

/// Rows by the name of their case, notes, and a chart.
#[derive(Default)]
pub(super) struct Sheet {
    rows: Mutex<Vec<(String, String)>>,
    notes: Mutex<Vec<String>>,
    chart: OnceLock<String>,
    /// The first case that has panicked.
    pub(super) broken: OnceLock<String>,
}

impl Sheet {
    /// A writer of rows under this name.
    pub(super) fn case(&self, name: &str) -> Case<'_> {
        Case { sheet: self, name: name.to_owned() }
    }

    /// Sets the part's one chart, as SVG.
    pub(super) fn chart(&self, svg: String) {
        self.chart.set(svg).expect("the first chart");
    }

    /// Hands everything to the report, sorted by case: cases that run side by side end in any order.
    pub(super) fn copy_to(self, report: &mut Report) {
        let mut rows = self.rows.into_inner().unwrap_or_else(PoisonError::into_inner);
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        rows.iter().for_each(|(_, row)| report.row(row));
        self.broken.get().inspect(|case| report.failure(&format!("{case}: see the error output")));
        report.chart = self.chart.into_inner().or(report.chart.take());
        self.notes.into_inner().unwrap_or_else(PoisonError::into_inner).into_iter().for_each(|note| report.note(note));
    }
}

/// The rows of one case.
pub(super) struct Case<'a> {
    sheet: &'a Sheet,
    name: String,
}

impl Case<'_> {
    /// The first cell of its rows.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// A figure and its bar.
    pub(super) fn bar(&self, figure: &str, bar: Bar, value: f64) {
        self.bar_unless(None, figure, bar, value);
    }

    /// The same for work that may have failed: then the bar is missed, whatever the figure.
    pub(super) fn bar_unless(&self, failure: Option<&str>, figure: &str, bar: Bar, value: f64) {
        let shown = failure.map_or_else(|| short(value), |failure| format!("{} ({failure})", short(value)));
        self.row(figure, &bar.wanted(), &shown, verdict(failure.is_none() && bar.is_met_by(value)));
    }

    /// A figure of several rounds, judged by its median. A round that never ended counts as infinite.
    pub(super) fn rounds(&self, figure: &str, bar: Option<Bar>, values: impl Iterator<Item = f64>) {
        let Some(spread) = Spread::of_all(values.filter(|value| !value.is_nan())) else { return };
        let verdict = bar.map_or("–", |bar| verdict(bar.is_met_by(spread.median)));
        self.row(figure, &bar.map_or("–".to_owned(), Bar::wanted), &ranged(spread), verdict);
    }

    /// A figure without a bar.
    pub(super) fn figure(&self, figure: &str, value: f64) {
        self.row(figure, "–", &short(value), "–");
    }

    /// Reports that a required step succeeded.
    pub(super) fn succeeded(&self, figure: &str) {
        self.row(figure, "succeeds", "succeeded", verdict(true));
    }

    /// Reports that a required step failed.
    pub(super) fn failed(&self, figure: &str, reason: &str) {
        self.row(figure, "succeeds", reason, verdict(false));
    }

    /// A line below the table.
    pub(super) fn note(&self, note: &str) {
        let note = format!("{}: {note}", self.name);
        eprintln!("  {note}");
        self.sheet.notes.lock().unwrap_or_else(PoisonError::into_inner).push(note);
    }

    fn row(&self, figure: &str, bar: &str, shown: &str, verdict: &str) {
        let row = format!("| {} | {figure} | {bar} | {} | {verdict} |", self.name, shown.replace(['\n', '|'], " "));
        eprintln!("  {row}");
        self.sheet.rows.lock().unwrap_or_else(PoisonError::into_inner).push((self.name.clone(), row));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_good_figure_of_failed_work_misses_its_bar() {
        let (sheet, mut report) = (Sheet::default(), Report::default());
        sheet.case("b").bar_unless(Some("503"), "copies", Bar::AtMost(1.05), 0.5);
        sheet.case("a").bar("copies", Bar::AtMost(1.05), 1.0);
        sheet.copy_to(&mut report);
        let rows = "| a | copies | ≤ 1.05 | 1.00 | met |\n| b | copies | ≤ 1.05 | 0.50 (503) | **not met** |";
        assert!(report.markdown("").contains(rows));
    }
}
