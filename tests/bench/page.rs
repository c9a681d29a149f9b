//! The page of the docs that holds a run. Rows of several calls add up while program and machine stay the same;
//! otherwise the page starts anew, so it never mixes two builds.

use std::path::PathBuf;
use std::process::Command;
use std::{fs, io};

use crate::rows::ROWS;

const PATH: &str = "docs/reference/benchmark-run.md";
const INTRODUCTION: &str = "# Benchmark run\n\n`cargo bench-node --record` writes this page. \
    [Benchmarks](benchmarks.md) has the method that all rows share.";
const HEADING: &str = "\n\n## ";

/// The recorded run.
pub(crate) struct Page {
    path: PathBuf,
    commit: String,
    setting: String,
}

impl Page {
    /// Opens the page of the current repository. `setting` describes the program and the machine.
    pub(crate) fn open(setting: &str) -> io::Result<Self> {
        let mut commit = git(&["log", "-1", "--format=%h of %cs"])?;
        if !git(&["status", "--porcelain", "--", ":/", ":(top,exclude)*.md"])?.is_empty() {
            commit += ", with uncommitted changes";
        }
        Ok(Self::at(PathBuf::from(git(&["rev-parse", "--show-toplevel"])?).join(PATH), &commit, setting))
    }

    fn at(path: PathBuf, commit: &str, setting: &str) -> Self {
        Self { path, commit: commit.to_owned(), setting: setting.trim_end().to_owned() }
    }

    /// Writes the chart of a row among the images of the docs, and returns its address from the page.
    pub(crate) fn record_chart(&self, row: &str, svg: &str) -> io::Result<String> {
        let address = format!("../images/{row}.svg");
        fs::write(self.path.with_file_name(&address), svg).map(|()| address)
    }

    /// Writes a section, in place of an earlier one with its title, which is its first line.
    pub(crate) fn record(&self, section: &str) -> io::Result<()> {
        let section = without_bars(section);
        let (Self { path, commit, setting }, title) = (self, section.lines().next());
        let mut text = fs::read_to_string(path).unwrap_or_default();
        if !text.split(HEADING).next().is_some_and(|head| head.ends_with(setting)) {
            eprintln!("{PATH} is of another program or machine, and starts anew");
            text = format!("{INTRODUCTION}\n\n- Commit: {commit}\n{setting}");
        }
        let mut parts: Vec<_> = text.trim_end().split(HEADING).filter(|part| part.lines().next() != title).collect();
        parts.push(section.trim_end());
        parts[1..].sort_by_key(|section| {
            ROWS.iter().position(|entry| section.lines().next() == Some(entry.name)).unwrap_or(ROWS.len())
        });
        fs::write(path, parts.join(HEADING) + "\n")
    }
}

/// Drops the columns with our own targets and their verdicts, which say nothing to a user. A case is named once.
fn without_bars(section: &str) -> String {
    let (mut text, mut last) = (String::new(), "");
    for line in section.lines() {
        text += &match Vec::from_iter(line.split('|'))[..] {
            ["", what, figure, _, value, _, ""] => {
                let what = if std::mem::replace(&mut last, what) == what { " " } else { what };
                format!("|{what}|{figure}|{value}|\n")
            }
            _ => format!("{line}\n"),
        };
    }
    text
}

fn git(arguments: &[&str]) -> io::Result<String> {
    let output = Command::new("git").args(arguments).output()?;
    if !output.status.success() {
        return Err(io::Error::other("--record works only inside the repository"));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_goes_among_the_images() {
        let docs = tempfile::tempdir().unwrap();
        ["reference", "images"].iter().for_each(|folder| fs::create_dir(docs.path().join(folder)).unwrap());
        let page = Page::at(docs.path().join("reference/run.md"), "", "");
        assert_eq!(page.record_chart("fleet", "<svg/>").unwrap(), "../images/fleet.svg");
        assert_eq!(fs::read_to_string(docs.path().join("images/fleet.svg")).unwrap(), "<svg/>");
    }

    #[test]
    fn the_page_has_figures_without_bars() {
        let others = "text\n| a | b | c | d | e | f | g | h |\n";
        let section = format!("{others}| a | rate | ≥ 1 | 0.9 | **not met** |\n| a | time | – | 2 | – |\n");
        assert_eq!(without_bars(&section), format!("{others}| a | rate | 0.9 |\n| | time | 2 |\n"));
    }

    #[test]
    fn rows_of_one_program_add_up_and_another_program_starts_anew() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run.md");
        for (commit, setting, section, expected) in [
            ("a", "- one\n", "idle\n1\n", "a\n- one\n\n## idle\n1\n"),
            ("b", "- one\n", "small\n2\n", "a\n- one\n\n## small\n2\n\n## idle\n1\n"),
            ("b", "- one\n", "small\n3\n", "a\n- one\n\n## small\n3\n\n## idle\n1\n"),
            ("c", "- two\n", "cold\n4\n", "c\n- two\n\n## cold\n4\n"),
        ] {
            Page::at(path.clone(), commit, setting).record(section).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), format!("{INTRODUCTION}\n\n- Commit: {expected}"));
        }
    }
}
