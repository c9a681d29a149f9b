//! Room on the disk: when uploads are refused, and the ballast that lets deletes and GC commit on a full one.
//!
//! [`Room`] owns one file, `ballast`, that only takes room. A crash loses nothing: the file is there or is not, and
//! the next start makes it again when it can.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ground::cost::Mutex;
use protocol::seam::{Access, Clock, FileSystem, Space};

use super::meta::redb::COMMIT_ROOM;

/// How long one look at the disk is good for. Short against the time it takes to fill a disk.
const FRESH: Duration = Duration::from_millis(500);

/// What can be had again elsewhere goes before uploads are refused: while less than this part of the disk is left above that
/// mark, and until there is twice as much.
const MARGIN: u64 = 32;

/// Most of a margin, on large disks: far more than comes in the seconds between two looks.
const MAX_MARGIN: u64 = 8 << 30;

/// When uploads are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoomLimits {
    /// Length of the ballast file; zero: none.
    pub ballast: u64,
    /// Refuse uploads from this share of the disk used, in percent.
    pub refuse_uploads_at: u8,
    /// Refuse uploads when less than this is left.
    pub keep_free: u64,
}

/// Room on the disk at a glance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoomStatus {
    /// Size in bytes.
    pub total: u64,
    /// Bytes left.
    pub available: u64,
    /// Why uploads are refused at the moment, if they are.
    pub refusing_uploads: Option<String>,
    /// Whether the ballast file is in place.
    pub ballast: bool,
}

/// The gate before uploads. Cheap to clone; all clones share one look at the disk.
#[derive(Clone, Debug)]
pub struct Room(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    limits: RoomLimits,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    seen: Option<(Duration, Space)>,
    /// What was left when an upload was refused last, until somebody who can give room has heard of it. Its own bytes are
    /// gone by then, and the next one would get no further.
    refused: Option<u64>,
    ballast: bool,
}

impl Room {
    /// The gate for the file system that holds `dir`. Makes the ballast file there, or goes without one when there is
    /// no room for it.
    ///
    /// # Errors
    /// When the file system does not say how much room it has.
    pub fn open(fs: Arc<dyn FileSystem>, dir: PathBuf, limits: RoomLimits, clock: Arc<dyn Clock>) -> io::Result<Self> {
        fs.space(&dir)?;
        let room = Self(Arc::new(Inner { fs, clock, dir, limits, state: Mutex::default() }));
        if let Err(error) = room.restore_ballast() {
            tracing::warn!(%error, "no ballast file: deletes may fail when the disk is full");
        }
        Ok(room)
    }

    /// Whether an upload may begin or go on; else the reason, for people.
    ///
    /// # Errors
    /// The reason.
    pub fn admit(&self) -> Result<(), String> {
        match self.look(false) {
            Ok(space) => self.refusal(space).map_or(Ok(()), |why| {
                self.state().refused = Some(space.available);
                Err(why)
            }),
            // Whether there is room the write itself will tell.
            Err(_) => Ok(()),
        }
    }

    /// Gives the ballast's room up, for deletes and GC. Returns whether there was any to give.
    ///
    /// # Errors
    /// What the file system says.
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

    /// Gives the ballast up when there is less room than a whole group of commits needs. Returns whether it did.
    ///
    /// # Errors
    /// What the file system says.
    pub fn release_when_low(&self) -> io::Result<bool> {
        if self.look(true)?.available >= COMMIT_ROOM {
            return Ok(false);
        }
        self.release_ballast()
    }

    /// Takes the ballast's room again when the disk has that much to spare. Returns whether it is in place.
    ///
    /// # Errors
    /// What the file system says.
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
                // Half a ballast is none: give back what was taken.
                let _ = self.0.fs.remove_file(&path);
                state.ballast = false;
                return Err(error);
            }
        }
        state.ballast = true;
        state.seen = None;
        Ok(true)
    }

    /// Room at a glance, looked at now.
    ///
    /// # Errors
    /// What the file system says.
    pub fn status(&self) -> io::Result<RoomStatus> {
        let space = self.look(true)?;
        Ok(RoomStatus {
            total: space.total,
            available: space.available,
            refusing_uploads: self.refusal(space),
            ballast: self.state().ballast,
        })
    }

    /// What the data directory holds besides blobs. Blocks on the disk.
    ///
    /// # Errors
    /// What the file system says.
    pub fn footprint(&self) -> io::Result<crate::footprint::Footprint> {
        crate::footprint::Footprint::measure(&*self.0.fs, &self.0.dir)
    }

    /// Whether uploads are refused, or will be at once: what can be had again elsewhere is gone, or there is none.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        self.look(true).is_ok_and(|space| {
            let (mark, margin) = self.mark(space);
            space.available < mark.saturating_add(margin / 4) || self.refusal(space).is_some()
        })
    }

    /// Bytes that replication may fill and still leave a margin for uploads; unlimited when the file system does not say.
    #[must_use]
    pub fn spare(&self) -> u64 {
        self.look(false).map_or(u64::MAX, |space| {
            let (mark, margin) = self.mark(space);
            space.available.saturating_sub(mark.saturating_add(margin))
        })
    }

    /// What has to be left for uploads to be taken, and how much above that is little.
    fn mark(&self, space: Space) -> (u64, u64) {
        let limits = &self.0.limits;
        let share = u128::from(space.total) * u128::from(100_u8.saturating_sub(limits.refuse_uploads_at)) / 100;
        let mark = u64::try_from(share).unwrap_or(u64::MAX).max(limits.keep_free);
        (mark, (space.total / MARGIN).min(MAX_MARGIN))
    }

    /// Bytes to be given up by whoever has what can be had again elsewhere, so that uploads are not refused soon; zero while
    /// there is room to spare, and when the file system does not say. After an upload was refused all the same, because it was
    /// larger than what there was to spare, it is more, once.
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
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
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
    use super::*;
    use ground::world::RealClock;
    use ground::world::faulty::Faulty;
    use ground::world::scratch::Scratch;

    const GIB: u64 = 1 << 30;

    fn room(disk: &Faulty, dir: &Scratch) -> Room {
        let limits = RoomLimits { ballast: 1 << 20, refuse_uploads_at: 95, keep_free: 64 << 20 };
        Room::open(Arc::new(disk.clone()), dir.root().into(), limits, Arc::new(RealClock::new())).unwrap()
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
        // What it had brought is gone again.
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
