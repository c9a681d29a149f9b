//! The command line of a runtime's service: from its units and files of variables, and from its running process.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use base::config::text;

use super::MAX_SETTINGS;

/// The words of these units and their drop-ins, each with the file in which it was found.
pub(super) fn flags_in(units: &[PathBuf]) -> Vec<(String, String)> {
    units.iter().flat_map(|unit| with_drop_ins(unit)).flat_map(|file| words_in(&file)).collect()
}

fn with_drop_ins(unit: &Path) -> Vec<PathBuf> {
    let drop_ins =
        fs::read_dir(unit.with_extension("service.d")).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = Vec::from_iter(drop_ins.filter(|file| file.extension().is_some_and(|end| end == "conf")));
    files.sort();
    files.insert(0, unit.to_owned());
    files
}

/// The words of a unit or a file of variables, without its comments.
fn words_in(file: &Path) -> Vec<(String, String)> {
    let text = text::read(file, MAX_SETTINGS).unwrap_or_default();
    let lines = text.lines().filter(|line| !line.trim_start().starts_with(['#', ';']));
    let words = lines.flat_map(|line| line.split([' ', '\t', '"', '\''])).filter(|word| !matches!(*word, "" | "\\"));
    // A flag may follow the name of a variable without a space.
    let flags = words.map(|word| word.find("=--").map_or(word, |at| &word[at + 1..]));
    flags.map(|word| (word.to_owned(), file.display().to_string())).collect()
}

/// The values of a flag, in their order.
pub(super) fn values_of(words: &[(String, String)], flag: &str) -> Vec<String> {
    let value = |(at, (word, _)): (usize, &(String, String))| match word.strip_prefix(flag)? {
        "" => Some(words.get(at + 1)?.0.clone()),
        rest => rest.strip_prefix('=').map(str::to_owned),
    };
    words.iter().enumerate().filter_map(value).collect()
}

/// The flags of each process of a program that reads this `/etc`. Those of another user's could name any file to write.
pub(super) fn running_flags(program: &str) -> impl Iterator<Item = Vec<String>> {
    let identity = |path: &Path| fs::metadata(path).ok().map(|about| (about.dev(), about.ino()));
    let is_ours = move |process: &PathBuf| {
        text::read(&process.join("comm"), MAX_SETTINGS).is_ok_and(|name| name.strip_suffix('\n') == Some(program))
            && text::read(&process.join("status"), MAX_SETTINGS).is_ok_and(|status| is_of_this_user(&status))
            && identity(&process.join("root/etc")) == identity(Path::new("/etc"))
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
    processes.filter(is_ours).filter_map(|process| {
        let line = std::io::read_to_string(fs::File::open(process.join("cmdline")).ok()?).ok()?;
        Some(line.split_terminator('\0').skip(1).map(str::to_owned).collect())
    })
}

/// The owner of a process's files is no proof: any process can have them shown as root's. Its name may hold any text,
/// and the kernel escapes the line ends in it.
fn is_of_this_user(status: &str) -> bool {
    let own = rustix::process::geteuid().as_raw().to_string();
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    users.is_some_and(|users| users.split_whitespace().all(|user| user == own))
}
