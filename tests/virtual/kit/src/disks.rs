//! The disks of machines, and a process's view of one.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

use protocol::io::{Access, DirEntry, File, FileSystem, Space};
use simulations::SimDisk;
use virtual_os::MachineId;

use crate::uniform_disk::UniformDisk;

/// The machines with a simulated disk. The test's own machine has the real one, where tests can read and change files.
static DISKS: Mutex<BTreeMap<MachineId, SimDisk>> = Mutex::new(BTreeMap::new());

pub(crate) fn get(machine: MachineId) -> Option<SimDisk> {
    DISKS.lock().unwrap().get(&machine).cloned()
}

pub(crate) fn set(machine: MachineId, disk: SimDisk) {
    DISKS.lock().unwrap().insert(machine, disk);
}

/// Closes the files that a killed node has open, so that deleted ones free their space.
pub(crate) fn close_files(machine: MachineId) {
    if let Some(disk) = get(machine) {
        set(machine, disk.kill());
    }
}

/// The disk of a machine, with the locks that one process holds there. A killed process drops nothing by itself.
#[derive(Debug)]
pub(crate) struct ProcessDisk {
    disk: Arc<dyn FileSystem>,
    locks: Mutex<Vec<Weak<Lock>>>,
}

impl ProcessDisk {
    pub(crate) fn on(machine: MachineId) -> Self {
        let disk: Arc<dyn FileSystem> = match get(machine) {
            Some(disk) => disk.file_system(),
            None => Arc::new(UniformDisk),
        };
        Self { disk, locks: Mutex::default() }
    }

    pub(crate) fn release_locks(&self) {
        for lock in self.locks.lock().unwrap().iter().filter_map(Weak::upgrade) {
            lock.0.lock().unwrap().take();
        }
    }
}

impl FileSystem for ProcessDisk {
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn File>> {
        self.disk.open(path, access)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn rename_no_replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename_no_replace(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn file_len(&self, path: &Path) -> io::Result<Option<u64>> {
        self.disk.file_len(path)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.disk.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let lock = Arc::new(Lock(Mutex::new(Some(self.disk.lock(path)?))));
        self.locks.lock().unwrap().push(Arc::downgrade(&lock));
        Ok(lock)
    }
}

/// A locked file that can be taken from its holder.
#[derive(Debug)]
struct Lock(Mutex<Option<Arc<dyn File>>>);

impl Lock {
    fn file(&self) -> io::Result<Arc<dyn File>> {
        self.0.lock().unwrap().clone().ok_or_else(|| io::Error::other("the process has ended"))
    }
}

impl File for Lock {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file()?.read_at(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file()?.read_cached_at(buffer, offset)
    }

    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.file()?.sync()
    }
}
