//! Output for a terminal: brief, and fitted to its width. A pipe and `--wide` get every row and column, unwrapped.

use std::cell::Cell;
use std::io::{self, IsTerminal as _};

use crate::plain::width;

/// The width of a terminal that reports none.
const DEFAULT_WIDTH: usize = 100;
const MIN_WIDTH: usize = 40;
/// The width below which a column is not wrapped.
const MIN_COLUMN: usize = 24;
const GAP: usize = 2;

thread_local! {
    static WIDTH: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The width of stdout, if it is a terminal.
pub(crate) fn of_stdout() -> Option<usize> {
    let columns = || rustix::termios::tcgetwinsize(io::stdout()).ok().map(|size| usize::from(size.ws_col));
    io::stdout().is_terminal().then(|| columns().filter(|columns| *columns > 0).unwrap_or(DEFAULT_WIDTH))
}

/// Runs `work` with brief output of this width; `None` for full output.
pub(crate) fn with_width<T>(columns: Option<usize>, work: impl FnOnce() -> T) -> T {
    let outer = WIDTH.replace(columns.map(|columns| columns.max(MIN_WIDTH)));
    let outcome = work();
    WIDTH.set(outer);
    outcome
}

pub(crate) fn current_width() -> Option<usize> {
    WIDTH.get()
}

/// Whether a command leaves out what is healthy or rarely needed.
pub(crate) fn is_brief() -> bool {
    current_width().is_some()
}

/// Lays out escaped cells within `limit` columns, and loses no text: cells wrap, and a column without room becomes a line
/// below its row. With headings, which are the first row, empty columns are left out.
pub(crate) fn fit(rows: &[Vec<String>], has_headings: bool, limit: usize) -> String {
    let cells = |column: usize| rows.iter().filter_map(move |row| row.get(column));
    let full = |column: usize| cells(column).map(|cell| width(cell)).max().unwrap_or_default();
    let is_used = |column: &usize| !has_headings || rows.len() == 1 || cells(*column).skip(1).any(|it| !it.is_empty());
    let (mut kept, mut below, mut used) = (Vec::new(), Vec::new(), 0);
    for column in (0..rows.iter().map(Vec::len).max().unwrap_or_default()).filter(is_used) {
        let longest_word = cells(column).flat_map(|cell| cell.split(' ')).map(width).max().unwrap_or_default();
        let least = full(column).min(if has_headings { longest_word.max(MIN_COLUMN) } else { MIN_COLUMN });
        if kept.is_empty() || !has_headings || used + least <= limit {
            used += least + GAP;
            kept.push((column, least));
        } else {
            below.push(column);
        }
    }
    let wanted = Vec::from_iter(kept.iter().map(|(column, _)| full(*column)));
    for _ in used..limit + GAP {
        let narrow = kept.iter_mut().zip(&wanted).filter(|((_, given), wanted)| given < *wanted);
        if let Some(((_, given), _)) = narrow.min_by_key(|((_, given), _)| *given) {
            *given += 1;
        }
    }
    let mut lines = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let text = |column: usize| row.get(column).map_or("", String::as_str);
        let wrapped = Vec::from_iter(kept.iter().map(|(column, room)| (wrap(text(*column), *room), *room)));
        for line in 0..wrapped.iter().map(|(lines, _)| lines.len()).max().unwrap_or_default() {
            let padded = |(lines, room): &(Vec<String>, usize)| {
                let text = lines.get(line).map_or("", String::as_str);
                format!("{text}{:1$}", "", room.saturating_sub(width(text)) + GAP)
            };
            lines.push(wrapped.iter().map(padded).collect::<String>());
        }
        for column in below.iter().filter(|column| index > 0 && !text(**column).is_empty()) {
            let heading = cells(*column).next().map(|heading| heading.to_lowercase()).unwrap_or_default();
            let note = wrap(&format!("{heading}: {}", text(*column)), limit - GAP);
            lines.extend(note.iter().map(|line| format!("  {line}")));
        }
    }
    lines.iter().map(|line| format!("{}\n", line.trim_end())).collect()
}

/// Breaks a text at spaces. A command stays on one line, so that it can be copied.
fn wrap(text: &str, room: usize) -> Vec<String> {
    let start = if text.starts_with("portolan ") { Some(0) } else { text.find(" portolan ").map(|at| at + 1) };
    let (prose, command) = text.split_at(start.unwrap_or(text.len()));
    let mut lines: Vec<String> = Vec::new();
    for word in prose.split_terminator(' ').chain((!command.is_empty()).then_some(command)) {
        match lines.last_mut() {
            Some(line) if width(line) + 1 + width(word) <= room => line.extend([" ", word]),
            Some(_) | None => lines.push(word.into()),
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn rows(text: &str) -> Vec<Vec<String>> {
        text.lines().map(|line| line.split('|').map(String::from).collect()).collect()
    }

    #[test]
    fn cells_wrap_and_columns_without_room_go_below() {
        let digest = "sha256:0123456789012345678901234567890123456789";
        for (table, has_headings, expected) in [
            ("SITE|LAG|STATE\nhq||online".to_owned(), true, "SITE  STATE\nhq    online\n".to_owned()),
            ("SITE|LAG".into(), true, "SITE  LAG\n".into()),
            (
                format!("TAG|DIGEST|SIZE\nv1|{digest}|1 B"),
                true,
                format!("TAG  SIZE\nv1   1 B\n  digest:\n  {digest}\n"),
            ),
            (
                "disk|nine of ten gigabytes are in use by images".into(),
                false,
                "disk  nine of ten gigabytes are in use\n      by images\n".into(),
            ),
            (
                "|fix: portolan mesh label shop record-limit=20000".into(),
                false,
                "  fix:\n  portolan mesh label shop record-limit=20000\n".into(),
            ),
        ] {
            assert_eq!(fit(&rows(&table), has_headings, 40), expected);
        }
    }

    proptest! {
        #[test]
        fn any_table_fits_and_keeps_its_words(
            cells in prop::collection::vec(prop::collection::vec("([a-z東]{1,30} ?){0,1}([0-9]{1,9} ){0,20}", 9), 1..4),
        ) {
            let text = fit(&[vec![vec!["HEADING".to_owned(); 9]], cells.clone()].concat(), true, 100);
            prop_assert!(text.lines().all(|line| width(line) <= 100), "{text}");
            prop_assert!(cells.iter().flatten().flat_map(|cell| cell.split(' ')).all(|word| text.contains(word)));
        }
    }
}
