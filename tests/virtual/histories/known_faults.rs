//! The faults of the product that a later issue owns. A history goes on after them. The mend removes its row.

/// The issue, and the words that such a violation has, all of them.
const KNOWN_FAULTS: &[(u32, &[&str])] = &[];

/// The issue that owns a violation.
pub(crate) fn owner_of(violation: &str) -> Option<u32> {
    let known = KNOWN_FAULTS.iter().find(|(_, words)| words.iter().all(|word| violation.contains(word)));
    known.map(|(issue, _)| *issue)
}
