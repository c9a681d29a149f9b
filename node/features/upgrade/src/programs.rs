//! The folder `programs` of the data directory: one file for each program, and their [`State`].
//!
//! The launcher writes only while no node runs, and the node only while it does. All functions block on the disk.

use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::cost::Mutex;
use protocol::Digest;
use protocol::io::{Access, File, FileSystem};
use storage::layout::PROGRAMS;
use storage::state_file::StateFile;

use crate::state::{Program, State};

/// The second copy stands in for a damaged first one, since the installed program may be too old for the data.
const STATE_FILES: [&str; 2] = ["state", "spare"];

/// The programs of one node.
#[derive(Clone, Debug)]
pub struct Programs {
    fs: Arc<dyn FileSystem>,
    pub(crate) folder: PathBuf,
    /// Held during a change of the state.
    turn: Arc<Mutex<()>>,
}

/// Reads a file from its start.
pub(crate) fn reader(file: Arc<dyn File>) -> impl Read {
    struct Reader(Arc<dyn File>, u64);
    impl Read for Reader {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read_at(buffer, self.1).inspect(|read| self.1 += *read as u64)
        }
    }
    Reader(file, 0)
}

/// Passes all bytes to `each`, in pieces.
pub(crate) fn read_all(mut from: impl Read, mut each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
    let mut buffer = vec![0; 256 << 10];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            read => each(&buffer[..read])?,
        }
    }
}

impl Programs {
    /// The programs in a data directory. Nothing is created.
    #[must_use]
    pub fn at(fs: Arc<dyn FileSystem>, data: &Path) -> Self {
        Self { fs, folder: data.join(PROGRAMS), turn: Arc::default() }
    }

    fn state_files(&self) -> [StateFile; 2] {
        STATE_FILES.map(|name| StateFile::at(Arc::clone(&self.fs), &self.folder, name))
    }

    /// Only files that are absent or damaged give an empty state.
    fn read_state(&self) -> io::Result<State> {
        let mut outcome = Ok(State::default());
        for file in self.state_files() {
            match file.read().map(|text| serde_json::from_slice(&text?).ok()) {
                Ok(Some(state)) => return Ok(state),
                Ok(None) => {}
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    }

    pub(crate) fn state(&self) -> State {
        self.read_state().unwrap_or_default()
    }

    /// Whether the node runs a downloaded program in place of the installed one.
    #[must_use]
    pub fn has_downloaded(&self) -> bool {
        self.state().programs().next().is_some()
    }

    /// Changes the state. The change survives a power cut once this returns.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> io::Result<T> {
        let (_turn, before) = (self.turn.lock(), self.read_state()?);
        let mut state = before.clone();
        let outcome = change(&mut state);
        if state != before {
            let (text, [first, spare]) = (serde_json::to_vec(&state)?, self.state_files());
            first.write(&text)?;
            drop(spare.write(&text));
            self.fs.sync_dir(&self.folder)?;
        }
        Ok(outcome)
    }

    pub(crate) fn lock(&self) -> io::Result<Arc<dyn File>> {
        self.fs.lock(&self.folder.join("lock"))
    }

    fn path(&self, image: Digest) -> PathBuf {
        self.folder.join(image.hex())
    }

    pub(crate) fn has(&self, program: &Program) -> bool {
        self.fs.file_len(&self.path(program.image)).is_ok_and(|it| it.is_some())
    }

    /// Stores the program of an image, and returns its hash.
    pub(crate) fn store(&self, image: Digest, from: impl Read) -> io::Result<String> {
        self.fs.create_dir_all(&self.folder)?;
        self.folder.parent().map_or(Ok(()), |data| self.fs.sync_dir(data))?;
        let part = self.path(image).with_extension("part");
        let (file, mut hasher) = (self.fs.open(&part, Access::Create)?, blake3::Hasher::new());
        let written = file.set_len(0).and_then(|()| {
            read_all(from, |bytes| file.write_all_at(bytes, hasher.update(bytes).count() - bytes.len() as u64))
        });
        let stored = written.and_then(|()| file.sync()).and_then(|()| self.fs.rename(&part, &self.path(image)));
        stored.inspect_err(|_| drop(self.fs.remove_file(&part)))?;
        self.fs.sync_dir(&self.folder)?;
        Ok(hasher.finalize().to_string())
    }

    /// Removes the programs that the state does not name.
    pub(crate) fn remove_unused(&self) {
        let Ok(state) = self.read_state() else { return };
        let used = Vec::from_iter(state.programs().chain(state.spare_programs()).map(|it| it.image.hex()));
        for entry in self.fs.list(&self.folder).unwrap_or_default() {
            if entry.name.len() >= 64 && !used.contains(&entry.name) {
                drop(self.fs.remove_file(&self.folder.join(entry.name)));
            }
        }
    }

    fn verify(&self, program: &Program) -> io::Result<()> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(reader(self.fs.open(&self.path(program.image), Access::Read)?))?;
        if hasher.finalize().to_string() == program.hash {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::InvalidData, "its file is damaged"))
        }
    }

    /// Refuses programs that another user may have put there.
    pub(crate) fn check_owner(&self) -> io::Result<()> {
        let (user, data) = (rustix::process::geteuid(), self.folder.parent().unwrap_or(&self.folder));
        if std::fs::symlink_metadata(&self.folder)?.uid() != user.as_raw()
            || user.is_root() && std::fs::metadata(data)?.uid() != 0
        {
            return Err(io::Error::other("the data directory belongs to another user: run the node as that user"));
        }
        Ok(())
    }

    /// The path of a program, once its file is verified and executable.
    pub(crate) fn executable(&self, program: &Program) -> io::Result<PathBuf> {
        self.check_owner()?;
        let is_damage = |error: &io::Error| error.kind() == io::ErrorKind::InvalidData;
        self.verify(program)
            .inspect_err(|it| drop(is_damage(it).then(|| self.fs.remove_file(&self.path(program.image)))))?;
        // A file system that has turned read-only still runs it.
        drop(std::fs::set_permissions(self.path(program.image), std::fs::Permissions::from_mode(0o700)));
        Ok(self.path(program.image))
    }
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;
    use simulations::disk::SimDisk;

    use super::*;
    use crate::state::tests::trial;

    #[test]
    fn a_power_cut_at_any_step_leaves_an_intact_program_and_no_earlier_state() {
        let (disk, data) = (SimDisk::new(), Path::new("/data"));
        let programs = Programs::at(disk.file_system(), data);
        programs.fs.create_dir_all(data).and_then(|()| programs.fs.sync_dir(Path::new("/"))).unwrap();
        disk.record();
        let mut states = vec![(0, State::default())];
        for version in ["1.1.0", "1.2.0", "1.3.0"] {
            let mut trial = trial(version);
            let image = trial.program.image;
            programs.remove_unused();
            trial.program.hash = programs.store(image, version.as_bytes()).unwrap();
            let steps: [&dyn Fn(&mut State); 3] = [
                &|state| state.begin(trial.clone(), Timestamp(0)),
                &|state| assert!(state.count_start(image).is_ok()),
                &|state| state.confirm("1.0.0", false, Timestamp(0)),
            ];
            for step in steps {
                programs.change(step).unwrap();
                states.push((disk.op_count(), programs.state()));
            }
        }
        let mut crashes = 0;
        for crash in disk.crash_states(16) {
            let programs = Programs::at(crash.disk.file_system(), data);
            let (found, done) = (programs.state(), states.iter().rposition(|(ops, _)| *ops <= crash.after).unwrap());
            assert!(states[done..].iter().take(2).any(|(_, state)| *state == found), "after {}", crash.after);
            assert!(found.programs().all(|it| programs.verify(it).is_ok()), "after {}", crash.after);
            crashes += 1;
        }
        assert!(crashes > 100);
        disk.flip_bit(&data.join("programs/state"), 3, 0).unwrap();
        assert_eq!(programs.state(), states[9].1, "the spare copy");
    }
}
