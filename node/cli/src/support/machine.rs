//! The parts of a support bundle that the node's machine provides, also while the node is down.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;

use base::telemetry::logs::without_colours;
use serde_json::{Value, json};

use super::archive::Archive;
use crate::Session;
use crate::connection::unreadable;
use crate::doctor::{checks, facts};
use crate::failure::{Code, Failure};
use crate::format::table;

/// The file with the node's output, which reaches back before its last start.
pub(super) const OUTPUT: &str = "machine/log.txt";

const MAX_LINES: usize = 5000;
const MAX_LINE: u64 = 8192;
const MAX_ENTRIES: usize = 200;

/// Adds the folder `machine`, apart from its log.
pub(super) fn collect(session: &Session<'_>, archive: &mut Archive) {
    let mut facts = facts::gather(session);
    facts.config_errors = facts::masked_errors(session.wanted(Vec::new()));
    archive.add_json("machine/doctor.json", Ok(json!({ "checks": checks::all(&facts) })));
    archive.add_json("machine/system.json", Ok(json!(base::os::describe_machine())));
    archive.add_text("machine/data-directory.txt", entries(&facts.config.storage.data));
    let keys = facts.config.in_force().into_iter();
    let rows: Vec<_> = keys.map(|(key, value, origin)| vec![key.path.clone(), origin.to_string(), value]).collect();
    let configuration = if facts.config_errors.is_empty() {
        Ok(table(&["KEY", "ORIGIN", "VALUE"], &rows))
    } else {
        Err(Failure::new(Code::Config, facts.config_errors.join("; ")))
    };
    archive.add_text("machine/configuration.txt", configuration);
}

/// Lists the top of the data directory, and opens none of its files.
fn entries(data: &Path) -> Result<String, Failure> {
    let row = |entry: fs::DirEntry| {
        let facts = entry.metadata().map(|it| {
            vec![format!("{:o}", it.mode() & 0o7777), format!("{}:{}", it.uid(), it.gid()), it.len().to_string()]
        });
        [vec![entry.file_name().to_string_lossy().into_owned()], facts.unwrap_or_default()].concat()
    };
    let entries = fs::read_dir(data).map_err(|error| unreadable(data, &error))?;
    let mut rows: Vec<_> = entries.flatten().take(MAX_ENTRIES).map(row).collect();
    rows.sort();
    Ok(table(&["NAME", "MODE", "OWNER", "BYTES"], &rows))
}

/// Reads the node's output from systemd's journal.
pub(super) fn journal() -> Result<String, Failure> {
    let arguments = ["--unit=portolan", "--output=cat", "--no-pager", &format!("--lines={MAX_LINES}")];
    let lines =
        Command::new("journalctl").args(arguments).output().and_then(|output| log_lines(&mut &output.stdout[..]));
    let advice = "for the log from before the last start, use sudo or --log FILE";
    lines.map_err(|error| Failure::new(Code::Unreadable, format!("journalctl: {error}; {advice}")))
}

/// Reads the node's output from a file, or from stdin.
pub(super) fn output_in(file: &Path) -> Result<String, Failure> {
    let lines = if file == Path::new("-") {
        log_lines(&mut io::stdin().lock())
    } else {
        File::open(file).and_then(|file| log_lines(&mut BufReader::new(file)))
    };
    lines.map_err(|error| unreadable(file, &error))
}

/// Returns the newest lines that may be passed on.
fn log_lines(output: &mut dyn BufRead) -> io::Result<String> {
    let (mut lines, mut bytes) = (VecDeque::new(), Vec::new());
    while output.take(MAX_LINE).read_until(b'\n', &mut bytes)? > 0 {
        let line = without_colours(&String::from_utf8_lossy(&bytes));
        if bytes.len() as u64 == MAX_LINE && !line.ends_with('\n') {
            output.skip_until(b'\n')?;
        } else if is_log_line(&line) {
            lines.push_back(line);
        } else {
            lines.extend(place_of_mistake(&line));
        }
        lines.drain(..lines.len().saturating_sub(MAX_LINES));
        bytes.clear();
    }
    if lines.is_empty() { Err(io::Error::other("no line of a node's log")) } else { Ok(lines.into_iter().collect()) }
}

/// Accepts the log from `INFO` up, and the causes of an exit. The rest of the output has the first administrator's
/// password, and the details that libraries log.
fn is_log_line(line: &str) -> bool {
    let json = serde_json::from_str::<Value>(line).unwrap_or_default();
    let level = json["level"].as_str().or_else(|| line.split_whitespace().nth(1));
    matches!(level, Some("INFO" | "WARN" | "ERROR"))
        || ["error", "thread '", "portolan.service: "].iter().any(|start| line.starts_with(start))
}

/// Keeps the place and the key of a line about a mistake in the configuration, without the value.
fn place_of_mistake(line: &str) -> Option<String> {
    let (place, rest) = line.strip_prefix("  ")?.split_once(": ")?;
    let key = rest.strip_prefix('`').and_then(|rest| rest.split_once("`: ")).map_or("", |(key, _)| key);
    (!key.is_empty() || place.ends_with(|c: char| c.is_ascii_digit())).then(|| format!("  {place}: {key}\n"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_log_is_taken_from_the_output() {
        let long = format!("2026-01-01T00:00:00Z  WARN {}", "x WARN ".repeat(3000));
        for (line, is_kept) in [
            ("\x1b[2m2026-01-01T00:00:00Z\x1b[0m \x1b[33m WARN\x1b[0m slow", true),
            (r#"{"timestamp":"2026-01-01T00:00:00Z","level":"INFO","message":"ready"}"#, true),
            ("portolan.service: Failed with result 'oom-kill'.", true),
            ("2026-01-01T00:00:00Z TRACE frame=s3cret", false),
            ("  password: s3cret", false),
            (&long, false),
        ] {
            assert_eq!(super::log_lines(&mut line.as_bytes()).is_ok(), is_kept, "{line}");
        }
    }
}
