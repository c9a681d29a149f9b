//! The values of simulated processes. They are never freed, since a simulation is a short process itself.
#![expect(clippy::disallowed_types, reason = "this crate is below the counted locks of `base`")]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

thread_local! {
    static PROCESS: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Makes the calling thread one of this simulated process.
pub fn enter(process: u32) {
    PROCESS.set(Some(process));
}

#[derive(Debug)]
pub(crate) struct Values<T: 'static> {
    initial: fn() -> T,
    by_process: Mutex<BTreeMap<u32, &'static T>>,
}

impl<T> Values<T> {
    pub(crate) const fn new(initial: fn() -> T) -> Self {
        Self { initial, by_process: Mutex::new(BTreeMap::new()) }
    }

    /// The value of the calling thread's simulated process, if it has one.
    pub(crate) fn current(&self) -> Option<&'static T> {
        let process = PROCESS.get()?;
        let mut values = self.by_process.lock().unwrap_or_else(PoisonError::into_inner);
        Some(values.entry(process).or_insert_with(|| Box::leak(Box::new((self.initial)()))))
    }
}
