//! Per-thread cost counters in machine-independent units, read by the test of the hot requests (`docs/reference/benchmarks.md`,
//! "Costs"). Without the feature `testing` nothing is counted, and the locks are the standard ones.
#![expect(clippy::disallowed_types, reason = "the one place that wraps the standard locks")]

use std::sync::{self, MutexGuard, PoisonError, RwLockReadGuard, RwLockWriteGuard, TryLockResult};

/// A unit of cost.
#[derive(Clone, Copy, Debug)]
pub enum CostUnit {
    /// A [`Mutex`] or [`RwLock`] was taken.
    Lock,
    /// A read transaction of the metadata began.
    StoreRead,
    /// A byte of a file was copied into memory.
    FileByte,
    /// A row of the metadata was looked up or scanned.
    StoreRow,
}

#[cfg(any(test, feature = "testing"))]
thread_local! {
    static SPENT: [std::cell::Cell<u64>; 4] = const { [const { std::cell::Cell::new(0) }; 4] };
    static SHARED_ROWS: std::cell::Cell<Option<&'static sync::atomic::AtomicUsize>> = const { std::cell::Cell::new(None) };
}

/// Adds the rows that this thread reads from now on to a counter, which several threads may share.
#[cfg(any(test, feature = "testing"))]
pub fn count_rows_in(counter: &'static sync::atomic::AtomicUsize) {
    SHARED_ROWS.set(Some(counter));
}

/// Adds to this thread's counter.
#[inline]
pub fn spend(unit: CostUnit, amount: usize) {
    #[cfg(any(test, feature = "testing"))]
    SPENT.with(|spent| spent[unit as usize].update(|sum| sum + amount as u64));
    #[cfg(any(test, feature = "testing"))]
    if let (CostUnit::StoreRow, Some(counter)) = (unit, SHARED_ROWS.get()) {
        counter.fetch_add(amount, sync::atomic::Ordering::Relaxed);
    }
    let _ = (unit, amount);
}

/// Returns this thread's counter.
#[cfg(any(test, feature = "testing"))]
#[must_use]
pub fn spent(unit: CostUnit) -> u64 {
    SPENT.with(|spent| spent[unit as usize].get())
}

/// [`std::sync::Mutex`], counted. A panic does not poison it: it ends one task, and the node goes on.
#[derive(Debug, Default)]
pub struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    /// Creates an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    /// Waits for the lock.
    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        spend(CostUnit::Lock, 1);
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the lock if it is free.
    pub fn try_lock(&self) -> TryLockResult<MutexGuard<'_, T>> {
        spend(CostUnit::Lock, 1);
        self.0.try_lock()
    }

    /// The value, for its only owner.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    /// The value.
    pub fn into_inner(self) -> T {
        self.0.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> From<T> for Mutex<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

/// [`std::sync::RwLock`], counted. A panic does not poison it: it ends one task, and the node goes on.
#[derive(Debug, Default)]
pub struct RwLock<T>(sync::RwLock<T>);

impl<T> RwLock<T> {
    /// Creates an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(sync::RwLock::new(value))
    }

    /// Waits for a read lock.
    #[inline]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        spend(CostUnit::Lock, 1);
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a read lock if there is no writer.
    pub fn try_read(&self) -> TryLockResult<RwLockReadGuard<'_, T>> {
        spend(CostUnit::Lock, 1);
        self.0.try_read()
    }

    /// Waits for the write lock.
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        spend(CostUnit::Lock, 1);
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }
}
