//! The newest lines of this process's log, in memory, for support bundles.

use std::collections::VecDeque;
use std::io;

use process_local::ProcessLocal;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::cost::Mutex;
use crate::redact::redact;

/// The bytes kept of warnings and errors, and again of other lines: a busy node must not push out its warnings.
const MAX_BYTES: usize = 128 << 10;
const MAX_LINE: usize = 4096;

static WARNINGS: ProcessLocal<Mutex<Lines>> = ProcessLocal::new(|| Mutex::new(Lines::new()));
static OTHERS: ProcessLocal<Mutex<Lines>> = ProcessLocal::new(|| Mutex::new(Lines::new()));

struct Lines {
    lines: VecDeque<Box<str>>,
    bytes: usize,
}

impl Lines {
    const fn new() -> Self {
        Self { lines: VecDeque::new(), bytes: 0 }
    }

    fn push(&mut self, mut line: &str) {
        if line.len() > MAX_LINE {
            // Half a URL would no longer show which part is its password.
            line = line[..line.floor_char_boundary(MAX_LINE)].trim_end_matches(|c| c != ' ' && c != '"');
        }
        self.bytes += line.len();
        self.lines.push_back(line.into());
        while self.bytes > MAX_BYTES {
            self.bytes -= self.lines.pop_front().map_or(self.bytes, |oldest| oldest.len());
        }
    }
}

/// The newest lines of the log, oldest first and with secrets masked.
#[must_use]
pub fn recent() -> Vec<String> {
    newest(usize::MAX, false)
}

/// The last `count` of those lines, or of their warnings and errors.
#[must_use]
pub fn newest(count: usize, only_warnings: bool) -> Vec<String> {
    let kept = [&WARNINGS].into_iter().chain((!only_warnings).then_some(&OTHERS));
    let mut lines: Vec<_> =
        kept.flat_map(|kept| kept.lock().lines.clone()).map(|line| without_colours(&line)).collect();
    // A line begins with its time in both formats.
    lines.sort();
    lines[lines.len().saturating_sub(count)..].iter().map(|line| redact(line)).collect()
}

/// Removes the colours that a line has on a terminal.
#[must_use]
pub fn without_colours(line: &str) -> String {
    let mut parts = line.split("\x1b[");
    let first = parts.next();
    first.into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, text)| text))).collect()
}

/// The writer that keeps lines. Each write is one line.
#[derive(Default)]
pub(super) struct RecentLog(Option<&'static Mutex<Lines>>);

impl MakeWriter<'_> for RecentLog {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        Self(None)
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Self {
        // The details that libraries log can hold the bytes of a request.
        let is_ours = ["node", "mesh"].iter().any(|name| line.target().starts_with(name));
        Self(if *line.level() <= Level::WARN { Some(&*WARNINGS) } else { is_ours.then_some(&*OTHERS) })
    }
}

impl io::Write for RecentLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(kept) = self.0 {
            kept.lock().push(String::from_utf8_lossy(line).trim_end());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_outlasts_many_other_lines() {
        let log = tracing_subscriber::fmt().with_ansi(true).with_writer(RecentLog::default()).finish();
        tracing::subscriber::with_default(log, || {
            tracing::warn!(url = "https://hook.example/s3cret", "early");
            (0..5000).for_each(|number| tracing::info!(number, "busy"));
            tracing::info!("long http://ann:{}@proxy", "s3cret".repeat(1000));
            tracing::info!(target: "library", "s3cret");
        });
        let text = recent().concat();
        assert!(text.contains("early url=") && text.contains("number=4999") && text.contains("long"));
        assert!(!text.contains("s3cret") && text.len() < MAX_BYTES + MAX_LINE);
    }
}
