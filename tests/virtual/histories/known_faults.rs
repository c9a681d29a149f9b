//! The faults of the product that a later issue owns. A history goes on after them. The mend removes its row.

/// The issue, and the words that such a violation has, all of them.
const KNOWN_FAULTS: &[(u32, &[&str])] = &[
    // A site keeps what a former neighbour said about another region until the summaries replace it, which can take more
    // than ten minutes. Seeds 210084 and 210036.
    (109, &["at shop, false alarms", "site_lagging@hub"]),
    (109, &["at hub, false alarms", "clock@shop"]),
];

/// The issue that owns a violation.
pub(crate) fn owner_of(violation: &str) -> Option<u32> {
    let known = KNOWN_FAULTS.iter().find(|(_, words)| words.iter().all(|word| violation.contains(word)));
    known.map(|(issue, _)| *issue)
}
