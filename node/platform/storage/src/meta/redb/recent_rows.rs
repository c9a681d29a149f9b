//! The rows of one table that a write transaction used last. One record looks up the same few rows dozens of times, and
//! a walk down the tree costs far more than a comparison with these.

/// Rows kept for each table.
const ROWS: usize = 8;

/// The longest value that is kept.
const MAX_VALUE: usize = 2048;

/// The rows, most recently used first. Every write to the table must be passed to [`RecentRows::put`].
#[derive(Debug, Default)]
pub(super) struct RecentRows(Vec<RecentRow>);

/// A row, or the fact that there is none.
#[derive(Debug)]
pub(super) struct RecentRow {
    /// The key, and then the value.
    bytes: Vec<u8>,
    key_len: usize,
    exists: bool,
}

impl RecentRow {
    pub(super) fn value(&self) -> Option<&[u8]> {
        self.exists.then(|| &self.bytes[self.key_len..])
    }
}

impl RecentRows {
    fn position(&self, key: &[u8]) -> Option<usize> {
        self.0.iter().position(|row| row.bytes[..row.key_len] == *key)
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Option<&RecentRow> {
        let at = self.position(key)?;
        self.0[..=at].rotate_right(1);
        self.0.first()
    }

    /// Notes the present value of a key; `None` if it has no row.
    pub(super) fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        let replaced = self.position(key).or_else(|| (self.0.len() == ROWS).then_some(ROWS - 1));
        let mut bytes = replaced.map(|at| self.0.remove(at).bytes).unwrap_or_default();
        let (exists, value) = (value.is_some(), value.unwrap_or_default());
        if value.len() <= MAX_VALUE {
            bytes.clear();
            bytes.reserve(key.len() + value.len());
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);
            self.0.insert(0, RecentRow { bytes, key_len: key.len(), exists });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_kept_row_has_the_last_value_of_its_key() {
        let (mut recent, mut table, mut rng) = (RecentRows::default(), BTreeMap::new(), simulations::Rng::from_seed(1));
        for round in 0..=u8::MAX {
            let [key, other] = [(); 2].map(|()| vec![0_u8; rng.below(12) as usize]);
            let len = [None, Some(0), Some(3), Some(MAX_VALUE + 1)][rng.below(4) as usize];
            let value = len.map(|len| vec![round; len]);
            recent.put(&key, value.as_deref());
            assert_eq!(recent.get(&key).map(RecentRow::value), (len <= Some(MAX_VALUE)).then_some(value.as_deref()));
            table.insert(key, value);
            assert!(recent.get(&other).is_none_or(|row| row.value() == table[&other].as_deref()));
            assert!(recent.0.len() <= ROWS);
        }
    }
}
