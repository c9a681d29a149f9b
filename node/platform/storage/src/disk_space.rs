//! Disk space: the limits at which uploads are refused, and the ballast that lets deletes and GC commit on a full disk.
//!
//! [`DiskSpace`] owns one file, `ballast`, that only reserves space. A crash loses nothing: the next start recreates the
//! file when it can.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use protocol::io::{Access, Clock, FileSystem, Space};

use super::meta::redb::COMMIT_ROOM;

/// The lifetime of a cached free-space reading. Short compared to the time it takes to fill a disk.
const FRESH: Duration = Duration::from_millis(500);

/// The eviction margin, as a divisor of the disk size. Refetchable content is evicted when less than this is free above
/// the upload limit, until twice as much is.
const MARGIN: u64 = 32;

/// The largest margin: far more than arrives in the seconds between two readings.
const MAX_MARGIN: u64 = 8 << 30;

/// The lifetime of a demand for free space. It outlasts the longest pause between two attempts at a download.
const DEMAND_TTL: Duration = Duration::from_secs(150);

/// The disk space that a snapshot leaves free: enough for several full commit groups.
pub(crate) const SNAPSHOT_LEAVES: u64 = 128 * 1024 * 1024;

/// The limits at which uploads are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskLimits {
    /// Length of the ballast file; zero: none.
    pub ballast: u64,
    /// Refuse uploads from this share of the disk used, in percent.
    pub refuse_uploads_at: u8,
    /// Refuse uploads when less than this is left.
    pub keep_free: u64,
}

/// A summary of disk space.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskUsage {
    /// Size in bytes.
    pub total: u64,
    /// Bytes left.
    pub available: u64,
    /// The reason that uploads are currently refused, if they are.
    pub refusing_uploads: Option<String>,
    /// Whether the ballast file is in place.
    pub ballast: bool,
}

/// Disk space admission for uploads. Cheap to clone; all clones share one cached reading.
#[derive(Clone, Debug)]
pub struct DiskSpace(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    limits: DiskLimits,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    seen: Option<(Duration, Space)>,
    /// The free space at the last refused upload, until an evictor has read it. That upload's bytes are gone by then,
    /// and a retry would get no further.
    refused: Option<u64>,
    /// The smallest download that did not fit, until an evictor has read it. A hopeless one so hides no other.
    requested: Option<u64>,
    /// The free space that the smallest waiting download needs, until an evictor has read it.
    awaited: Option<u64>,
    /// The same once only deleted content can provide it, with the monotonic expiry of that demand.
    demand: Option<(u64, Duration)>,
    ballast: bool,
}

impl DiskSpace {
    /// A state file in the data directory.
    #[must_use]
    pub fn state_file(&self, name: &str) -> crate::state_file::StateFile {
        crate::state_file::StateFile::at(Arc::clone(&self.0.fs), &self.0.dir, name)
    }

    /// Whether the disk is too full for uploads.
    #[must_use]
    pub fn is_refusing_uploads(&self) -> bool {
        self.status().is_ok_and(|status| status.refusing_uploads.is_some())
    }

    /// Creates the admission for the file system that holds `dir`. Creates the ballast file there, if space allows.
    ///
    /// # Errors
    /// The file system does not report its free space.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf, limits: DiskLimits, clock: Arc<dyn Clock>) -> io::Result<Self> {
        fs.space(&dir)?;
        let room = Self(Arc::new(Inner { fs, clock, dir, limits, state: Mutex::default() }));
        if let Err(error) = room.restore_ballast() {
            tracing::warn!(%error, "no ballast file: deletes may fail when the disk is full");
        }
        Ok(room)
    }

    /// Checks whether an upload may begin or continue.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn admit(&self) -> Result<(), String> {
        match self.look(false) {
            Ok(space) => self.refusal(space).map_or(Ok(()), |why| {
                self.state().refused = Some(space.available);
                Err(why)
            }),
            // The write itself will fail if the disk is full.
            Err(_) => Ok(()),
        }
    }

    /// Frees the ballast's space for deletes and GC. Returns whether there was a ballast.
    pub fn release_ballast(&self) -> io::Result<bool> {
        let mut state = self.state();
        if !state.ballast {
            return Ok(false);
        }
        self.0.fs.remove_file(&self.ballast())?;
        state.ballast = false;
        state.seen = None;
        tracing::warn!("the disk is full: the ballast file was deleted to free space");
        Ok(true)
    }

    /// Frees the ballast if there is less space than a full commit group needs. Returns whether it did.
    pub fn release_when_low(&self) -> io::Result<bool> {
        if self.look(true)?.available >= COMMIT_ROOM {
            return Ok(false);
        }
        self.release_ballast()
    }

    /// Recreates the ballast if the disk can spare the space. Returns whether it is in place.
    pub fn restore_ballast(&self) -> io::Result<bool> {
        let len = self.0.limits.ballast;
        let path = self.ballast();
        if len == 0 {
            return Ok(false);
        }
        let here = self.0.fs.file_len(&path)? == Some(len);
        let space = self.look(true)?;
        let mut state = self.state();
        if !here {
            let spare = space.available.saturating_sub(self.0.limits.keep_free);
            if spare < len {
                state.ballast = false;
                return Ok(false);
            }
            let file = self.0.fs.open(&path, Access::Create);
            if let Err(error) = file.and_then(|file| file.allocate(len).and_then(|()| file.set_len(len))) {
                // A partial ballast does not count, so free its space.
                let _ = self.0.fs.remove_file(&path);
                state.ballast = false;
                return Err(error);
            }
        }
        state.ballast = true;
        state.seen = None;
        Ok(true)
    }

    /// Returns a summary from a fresh reading.
    pub fn status(&self) -> io::Result<DiskUsage> {
        let space = self.look(true)?;
        Ok(DiskUsage {
            total: space.total,
            available: space.available,
            refusing_uploads: self.refusal(space),
            ballast: self.state().ballast,
        })
    }

    /// Measures the data directory, excluding blobs. Blocks on the disk.
    pub fn footprint(&self) -> io::Result<crate::footprint::Footprint> {
        crate::footprint::Footprint::measure(&*self.0.fs, &self.0.dir)
    }

    /// Whether deleted content has to go early: uploads are refused or about to be, or a download waits for its space.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.look(true).is_ok_and(|space| {
            let (mark, margin) = self.mark(space);
            space.available < mark.saturating_add(margin / 4)
                || self.refusal(space).is_some()
                || self.has_unmet_demand(space)
        })
    }

    /// The fewest bytes whose release would help, if `coming` bytes were free already: uploads would be accepted again,
    /// they would have their margin, or a waiting download would fit. `None` if none of these lacks space.
    pub(crate) fn least_relief(&self, coming: u64) -> Option<u64> {
        let space = self.look(true).ok()?;
        let (mark, margin) = self.mark(space);
        self.has_unmet_demand(space);
        let demand = self.state().demand.map_or(0, |(goal, _)| goal.saturating_sub(margin / 4));
        let goals = [mark, mark.saturating_add(margin / 4), demand].into_iter();
        goals.map(|goal| goal.saturating_sub(space.available).saturating_sub(coming)).filter(|short| *short > 0).min()
    }

    /// Notes a download that does not start until it fits. Ignored if it needs over half of the disk to be free: a record
    /// that only claims a huge image must not empty the recycle bin.
    pub(crate) fn await_room(&self, bytes: u64) {
        let Ok(space) = self.look(false) else { return };
        let (goal, mut state) = (self.goal_for(bytes, space), self.state());
        state.awaited = state.awaited.into_iter().chain((goal <= space.total / 2).then_some(goal)).min();
    }

    /// Returns the free space that the smallest waiting download since the last call needs.
    #[must_use]
    pub fn take_awaited(&self) -> Option<u64> {
        self.state().awaited.take()
    }

    /// Makes the disk count as tight until the download with this [goal](Self::take_awaited) fits.
    pub fn demand(&self, goal: u64) {
        self.state().demand = Some((goal, self.0.clock.monotonic() + DEMAND_TTL));
    }

    /// Drops a demand that is met, so that it does not return while its download fills the disk again.
    fn has_unmet_demand(&self, space: Space) -> bool {
        let (reach, mut state) = (space.available.saturating_add(self.mark(space).1 / 4), self.state());
        state.demand.take_if(|(goal, expiry)| reach >= *goal || self.0.clock.monotonic() >= *expiry);
        state.demand.is_some()
    }

    /// Bytes that replication may fill and still leave a margin for uploads; unlimited when the file system does not say.
    #[must_use]
    pub fn spare(&self) -> u64 {
        self.look(false).map_or(u64::MAX, |space| {
            let (mark, margin) = self.mark(space);
            space.available.saturating_sub(mark.saturating_add(margin))
        })
    }

    /// Whether a download fits into the spare space. If not, [`Self::take_shortfall`] reports it.
    pub(crate) fn request(&self, bytes: u64) -> bool {
        let fits = bytes <= self.spare();
        if !fits {
            let mut state = self.state();
            state.requested = Some(bytes.min(state.requested.unwrap_or(u64::MAX)));
        } else if let Ok(space) = self.look(false) {
            self.has_unmet_demand(space);
        }
        fits
    }

    /// Whether a full snapshot lacks room that this disk could have. If so, [`Self::take_shortfall`] reports it.
    pub fn request_for_snapshot(&self) -> bool {
        let metadata = self.0.fs.file_len(&self.0.dir.join(crate::layout::METADATA)).ok().flatten().unwrap_or(0);
        let needed = metadata.saturating_add(SNAPSHOT_LEAVES);
        self.look(true).is_ok_and(|space| {
            space.available < needed
                && needed < space.total
                && !self.request(self.spare().saturating_add(needed - space.available))
        })
    }

    /// Returns the bytes to free for a download that did not fit since the last call.
    #[must_use]
    pub fn take_shortfall(&self) -> u64 {
        let Some(bytes) = self.state().requested.take() else { return 0 };
        self.look(true).map_or(0, |space| self.goal_for(bytes, space).saturating_sub(space.available))
    }

    /// The free space for a download, with a little more for its trees and its metadata.
    fn goal_for(&self, bytes: u64, space: Space) -> u64 {
        let (mark, margin) = self.mark(space);
        mark.saturating_add(margin + margin / 4).saturating_add(bytes)
    }

    /// Bytes that can be written before uploads are refused, from a fresh reading.
    pub(crate) fn usable(&self) -> u64 {
        self.look(true).map_or(u64::MAX, |space| space.available.saturating_sub(self.mark(space).0))
    }

    /// Returns the free space required for uploads, and the margin above it.
    fn mark(&self, space: Space) -> (u64, u64) {
        let limits = &self.0.limits;
        let share = u128::from(space.total) * u128::from(100_u8.saturating_sub(limits.refuse_uploads_at)) / 100;
        let mark = u64::try_from(share).unwrap_or(u64::MAX).max(limits.keep_free);
        (mark, (space.total / MARGIN).min(MAX_MARGIN))
    }

    /// Returns the bytes of refetchable content to evict so that uploads are not refused soon. Zero while there is
    /// spare space, or if the free space is unknown. After an upload was refused for exceeding the spare space, the
    /// next call returns more.
    #[must_use]
    pub fn short_by(&self) -> u64 {
        let Ok(space) = self.look(true) else { return 0 };
        let (mark, margin) = self.mark(space);
        let refused = self.state().refused.take();
        let wanted = refused.map_or(0, |left| mark.saturating_sub(left).saturating_add(2 * margin));
        if space.available >= mark.saturating_add(margin) {
            return wanted;
        }
        mark.saturating_add(2 * margin).saturating_sub(space.available).max(wanted)
    }

    fn ballast(&self) -> PathBuf {
        self.0.dir.join("ballast")
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.state.lock()
    }

    fn look(&self, anew: bool) -> io::Result<Space> {
        let now = self.0.clock.monotonic();
        let fresh = |seen: &(Duration, Space)| (now.saturating_sub(seen.0) < FRESH).then_some(seen.1);
        if let Some(space) = self.state().seen.as_ref().and_then(fresh).filter(|_| !anew) {
            return Ok(space);
        }
        let space = self.0.fs.space(&self.0.dir)?;
        self.state().seen = Some((now, space));
        Ok(space)
    }

    fn refusal(&self, space: Space) -> Option<String> {
        let limits = &self.0.limits;
        if space.available < limits.keep_free {
            let (left, keep) = (space.available >> 20, limits.keep_free >> 20);
            return Some(format!("the disk has {left} MiB left and {keep} MiB are kept free"));
        }
        let used = u128::from(space.total.saturating_sub(space.available)) * 100;
        let percent = used.checked_div(u128::from(space.total)).unwrap_or(0);
        (percent >= u128::from(limits.refuse_uploads_at)).then(|| {
            format!("the disk is {percent} % full and uploads are refused at {} % or more", limits.refuse_uploads_at)
        })
    }
}

#[cfg(test)]
mod tests {

    use base::os::RealClock;
    use base::os::faulty::Faulty;
    use base::os::scratch::Scratch;

    use super::*;

    const GIB: u64 = 1 << 30;

    fn room(disk: &Faulty, dir: &Scratch) -> DiskSpace {
        let limits = DiskLimits { ballast: 1 << 20, refuse_uploads_at: 95, keep_free: 64 << 20 };
        DiskSpace::open(Arc::new(disk.clone()), dir.root().into(), limits, Arc::new(RealClock::new())).unwrap()
    }

    #[test]
    fn uploads_are_refused_past_either_mark() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        for (total, available, refused) in [
            (100 * GIB, 50 * GIB, None),
            (100 * GIB, 6 * GIB, None),
            (100 * GIB, 5 * GIB, Some("95 % full")),
            (GIB / 2, 60 << 20, Some("64 MiB are kept free")),
            (0, 0, Some("kept free")),
        ] {
            disk.set_space(Some(Space { total, available }));
            let answer = room(&disk, &dir).admit();
            match refused {
                None => assert_eq!(answer, Ok(())),
                Some(why) => assert!(answer.unwrap_err().contains(why), "{why}"),
            }
        }
    }

    #[test]
    fn who_can_give_room_is_asked_before_uploads_are_refused() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        for (total, available, short) in [
            (64 * GIB, 32 * GIB, 0),
            // 5 % are 3.2 GiB.
            (64 * GIB, 6 * GIB, 0),
            (64 * GIB, 5 * GIB, (64 * GIB * 5 / 100) - GIB),
            (64 * GIB, 0, (64 * GIB * 5 / 100) + 4 * GIB),
            (GIB, 70 << 20, (64 << 20) + (64 << 20) - (70 << 20)),
        ] {
            disk.set_space(Some(Space { total, available }));
            let room = room(&disk, &dir);
            assert_eq!(room.short_by(), short, "{available} of {total}");
            assert!(short > 0 || room.admit().is_ok());
        }
    }

    #[test]
    fn what_was_deleted_gives_its_room_after_what_can_be_had_again() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        for (available, is_short, is_tight) in
            [(6 * GIB, false, false), (5 * GIB, true, false), (3 * GIB + GIB / 2, true, true), (0, true, true)]
        {
            disk.set_space(Some(Space { total: 64 * GIB, available }));
            let room = room(&disk, &dir);
            assert_eq!((room.short_by() > 0, room.is_tight()), (is_short, is_tight), "{available}");
        }
    }

    #[test]
    fn an_upload_that_was_too_large_gets_room_for_the_next_try() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        disk.set_space(Some(Space { total: 64 * GIB, available: 2 * GIB }));
        let room = room(&disk, &dir);
        assert!(room.admit().is_err());
        // The refused upload's bytes are gone again.
        disk.set_space(Some(Space { total: 64 * GIB, available: 32 * GIB }));
        assert_eq!(room.short_by(), (64 * GIB * 5 / 100) - 2 * GIB + 4 * GIB);
        assert_eq!(room.short_by(), 0, "once");
    }

    #[test]
    fn one_look_serves_many_questions() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        disk.set_space(Some(Space { total: 100 * GIB, available: 50 * GIB }));
        let room = room(&disk, &dir);
        room.admit().unwrap();
        disk.set_space(Some(Space { total: 100 * GIB, available: 0 }));
        assert!(room.status().unwrap().refusing_uploads.is_some(), "a status looks anew");
        assert!(room.admit().is_err(), "and all share the look");
    }

    #[test]
    fn the_ballast_is_given_up_and_taken_again() {
        let (disk, dir) = (Faulty::default(), Scratch::new());
        let room = room(&disk, &dir);
        assert_eq!(disk.file_len(&dir.path("ballast")).unwrap(), Some(1 << 20));
        assert!(room.status().unwrap().ballast);
        assert!(room.release_ballast().unwrap());
        assert!(!room.release_ballast().unwrap());
        assert_eq!(disk.file_len(&dir.path("ballast")).unwrap(), None);
        disk.set_space(Some(Space { total: 100 * GIB, available: 64 << 20 }));
        assert!(!room.restore_ballast().unwrap(), "no room to spare");
        disk.set_space(None);
        assert!(room.restore_ballast().unwrap());
        assert!(room.status().unwrap().ballast);
        disk.set_space(Some(Space { total: 100 * GIB, available: COMMIT_ROOM }));
        assert!(!room.release_when_low().unwrap(), "a whole group of commits has room");
        disk.set_space(Some(Space { total: 100 * GIB, available: COMMIT_ROOM - 1 }));
        assert!(room.release_when_low().unwrap(), "before the first one is refused");
    }
}
