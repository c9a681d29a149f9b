//! The systemd service of this machine, and the record of where it keeps its data.
//!
//! The record lies outside the data directory, so that it is there when the disk with the data is not.

use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{fs, io};

use storage::layout::{LOCK, METADATA};

use crate::failure::{Code, Failure};

/// The default data directory, and the place to which systemd moved it before 0.6.
const DATA: &str = "/var/lib/portolan";
const PRIVATE_DATA: &str = "/var/lib/private/portolan";

/// The record of the service with this default directory.
fn record_of(default: &Path) -> PathBuf {
    let mut folder = default.components().as_path().as_os_str().to_owned();
    folder.push("-service");
    Path::new(&folder).join("data")
}

fn recorded(default: &Path) -> Option<PathBuf> {
    let text = fs::read_to_string(record_of(default)).ok()?;
    Some(text.strip_suffix('\n')?.into())
}

/// The directories in which the service may have its data, the likeliest first.
pub(crate) fn data_directories() -> Vec<PathBuf> {
    let other = recorded(Path::new(DATA)).filter(|it| it != Path::new(DATA));
    other.into_iter().chain([DATA, PRIVATE_DATA].map(PathBuf::from)).collect()
}

/// Refuses an empty data directory to a service that has had data, and records the directory otherwise.
pub(crate) fn claim(default: &Path, data: &Path) -> Result<(), Failure> {
    let (record, before) = (record_of(default), recorded(default));
    let has_data = |folder: &Path| [METADATA, "identity"].iter().any(|name| folder.join(name).exists());
    let is_claimed = before.as_deref() == Some(data) && data.join(LOCK).exists();
    let earlier = before.clone().or_else(|| has_data(default).then(|| default.to_owned()));
    if let Some(earlier) = earlier.filter(|_| !has_data(data) && !is_claimed) {
        let (data, earlier) = (data.display(), earlier.display());
        let cause = format!("storage.data ({data}) is empty, and this service has had its data in {earlier}");
        let anew = if before.is_some() { format!("; to start empty, delete {}", record.display()) } else { "".into() };
        return Err(Failure::new(Code::Serve, cause).next(format!("mount its disk, or move the data there{anew}")));
    }
    // Before 0.6 the service ignored `storage.data`, which may so name an old copy.
    let is_elsewhere = || fs::canonicalize(data).ok() != fs::canonicalize(default).ok();
    if before.is_none() && has_data(default) && is_elsewhere() {
        let (data, default) = (data.display(), default.display());
        let cause = format!("storage.data ({data}) has data, and so has {default}, which this service has used");
        return Err(Failure::new(Code::Serve, cause).next(format!("unset storage.data, or move {default} aside")));
    }
    if before.as_deref() != Some(data) {
        // The lock file shows a later start that this directory is the recorded one, even if the first start fails.
        let created = fs::DirBuilder::new().mode(0o700).recursive(true).create(data);
        created.and_then(|()| append_durably(&data.join(LOCK), "")).map_err(|error| {
            let next = format!("give it to the user portolan, and add ReadWritePaths={} to the unit", data.display());
            Failure::new(Code::Serve, format!("storage.data ({}) can't be used: {error}", data.display())).next(next)
        })?;
        let part = record.with_extension("part");
        drop(fs::remove_file(&part));
        // A full root disk must not keep the registry down. The next start tries again.
        drop(append_durably(&part, &format!("{}\n", data.display())).and_then(|()| fs::rename(&part, &record)));
    }
    Ok(())
}

fn append_durably(path: &Path, text: &str) -> io::Result<()> {
    let mut file = fs::OpenOptions::new().append(true).create(true).open(path)?;
    io::Write::write_all(&mut file, text.as_bytes())?;
    file.sync_all()?;
    path.parent().map_or(Ok(()), |folder| fs::File::open(folder)?.sync_all())
}

fn systemctl(verb: &str) -> Result<(), String> {
    let output = Command::new("systemctl").args(verb.split(' ')).arg("portolan.service").stdin(Stdio::null()).output();
    let output = output.map_err(|error| error.to_string())?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()) }
}

/// The default directory before the service's first start.
pub(crate) struct Unstarted {
    data: PathBuf,
    /// `None` if the directory did not exist.
    entries: Option<Vec<PathBuf>>,
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|it| Ok(it?.path())).collect()
}

impl Unstarted {
    /// `None` if the service has ever started, or has been given data.
    pub(crate) fn service() -> Option<Self> {
        Self::at(Path::new(DATA)).filter(|_| matches!(fs::exists(PRIVATE_DATA), Ok(false)))
    }

    fn at(data: &Path) -> Option<Self> {
        let traces = [record_of(data), data.join(METADATA), data.join("identity"), data.join(LOCK)];
        let entries = if fs::exists(data).ok()? { Some(entries(data).ok()?) } else { None };
        traces.iter().all(|it| matches!(fs::exists(it), Ok(false))).then(|| Self { data: data.into(), entries })
    }

    /// Removes the keys and the record that a stopped service has made there since, unless it got content.
    pub(crate) fn restore(self) {
        fn has_files(path: &Path) -> bool {
            entries(path).map_or(path.exists(), |all| all.iter().any(|it| has_files(it)))
        }
        let record = record_of(&self.data);
        if recorded(&self.data).as_ref() == Some(&self.data) && !has_files(&self.data.join("blobs")) {
            let all = entries(&self.data).unwrap_or_default().into_iter().chain(record.parent().map(PathBuf::from));
            for path in all.filter(|it| self.entries.as_ref().is_none_or(|old| !old.contains(it))) {
                drop(fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path)));
            }
            drop(self.entries.is_none().then(|| fs::remove_dir(&self.data)));
        }
    }
}

pub(crate) fn is_installed() -> bool {
    Path::new("/run/systemd/system").is_dir() && systemctl("cat").is_ok()
}

/// Enables and starts the service. Returns the function that puts it back as it was, which tells whether it stopped it.
pub(crate) fn start() -> Result<impl FnOnce() -> bool, Failure> {
    let (was_enabled, was_active) = (systemctl("is-enabled").is_ok(), systemctl("is-active").is_ok());
    let undo = move || {
        drop((!was_enabled).then(|| systemctl("disable")));
        !was_active && systemctl("stop").is_ok()
    };
    match systemctl("enable").and_then(|()| systemctl("start --no-block")) {
        Ok(()) => Ok(undo),
        Err(cause) => {
            undo();
            let next = "the same command with sudo, or journalctl -u portolan";
            Err(Failure::new(Code::Serve, format!("the service can't be started: {cause}")).next(next))
        }
    }
}

#[cfg(test)]
mod tests {
    use base::os::scratch::Scratch;

    use super::*;

    #[test]
    fn only_an_empty_first_start_is_forgotten() {
        // The files from before the command, those of the start, and the entries that stay.
        for (old, new, left) in [
            ("", "meta.redb identity/node.key", ""),
            ("setup", "meta.redb identity/node.key", "setup"),
            ("", "meta.redb blobs/sha256/ab", "blobs lock meta.redb"),
            ("meta.redb", "lock", "lock meta.redb"),
        ] {
            let dir = Scratch::new();
            let create = |name: &str| {
                let path = dir.path("data").join(name);
                fs::create_dir_all(path.parent().unwrap()).and_then(|()| fs::write(&path, "")).unwrap();
            };
            old.split_whitespace().for_each(create);
            let before = Unstarted::at(&dir.path("data"));
            fs::create_dir(dir.path("data-service")).unwrap();
            claim(&dir.path("data"), &dir.path("data")).unwrap();
            new.split_whitespace().for_each(create);
            before.map(Unstarted::restore).unwrap_or_default();
            let mut names = Vec::from_iter(entries(&dir.path("data")).into_iter().flatten());
            names.sort();
            assert_eq!(names, Vec::from_iter(left.split_whitespace().map(|name| dir.path("data").join(name))));
            assert_eq!(dir.path("data-service").exists(), left.contains("meta"), "{old}");
        }
    }

    #[test]
    fn service_starts_empty_only_the_first_time() {
        // Steps: `+DIR` gives a directory data, `-DIR` unmounts it, `DIR` starts there and `!DIR` is refused there.
        for steps in
            ["a a +a a -a !a +a a", "b +b -b !b !a", "+a !b a", "+a a !b +b b -b !b", "a -a !a", "+a +b !b -a b"]
        {
            let dir = Scratch::new();
            fs::create_dir(dir.path("a-service")).unwrap();
            for step in steps.split(' ') {
                let data = dir.path(step.trim_start_matches(['+', '-', '!']));
                match step.as_bytes()[0] {
                    b'+' => fs::create_dir_all(data.join("identity")).unwrap(),
                    b'-' => fs::remove_dir_all(data).unwrap(),
                    first => assert_eq!(claim(&dir.path("a"), &data).is_err(), first == b'!', "{step} of {steps}"),
                }
            }
        }
    }
}
