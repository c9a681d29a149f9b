//! A delete followed by its restore changes no answer. Retention's dry run is one of them, so no later run differs.

use std::time::Duration;

use serde_json::Value;
use virtual_fleet::advance;

use crate::answers::{Answers, Differences};
use crate::world::World;

/// The pauses in which the sites may fetch and report what was restored.
const PAUSES: [u64; 4] = [3, 8, 20, 45];

/// The most differences that are named for one request.
const MAX_NAMED: usize = 6;

/// Parts of the paths, and of the places in answers, that describe the copies at sites.
const OF_COPIES: [&str; 12] = [
    "/rollout",
    "/sites?",
    "/placement/",
    "/replication-status",
    "/statistics",
    "/why-pull",
    "/contents",
    "/mesh/missing",
    "/mesh/search",
    "/mesh/why",
    "/reach/",
    // A site knows the type of an image once it has the manifest.
    "/type",
];

/// Whether a changed value says that a site has more than before, or less; `None` if it says neither.
fn is_gain(place: &str, [old, new]: &[Value; 2]) -> Option<bool> {
    match place.rsplit('/').next()? {
        // A site that gains moves to another row, so a greater number in one row is no sign of a loss.
        "missing_bytes" | "unread" => (new.as_u64() < old.as_u64()).then_some(true),
        "month_bytes" | "total_storage_consumption" => Some(new.as_u64() > old.as_u64()),
        "stored" if old.is_number() => Some(new.as_u64() > old.as_u64()),
        "here" | "is_whole" => new.as_bool(),
        "state" if old == "not_pulled" => Some(true),
        "held" if old.is_string() => Some(old == "lacks" || old == "partly" && new != "lacks"),
        _ => None,
    }
}

/// Drops the differences about copies if the sites have only gained. A site links the layers that it shares with a restored
/// image, and a policy for the newest images fetches an older one during the delete.
fn without_gains(mut differences: Differences) -> Differences {
    let changes = Vec::from_iter(differences.iter().filter_map(|((_, place), values)| is_gain(place, values)));
    if !changes.is_empty() && !changes.contains(&false) {
        differences.retain(|((_, target), place), _| {
            let whole = format!("{target}? {place}");
            !OF_COPIES.iter().any(|part| whole.contains(part))
        });
    }
    differences
}

/// Compares the answers of the sites with those from before the delete.
pub(crate) fn check(world: &World, mut before: Vec<Answers>) {
    let mut last = vec![Differences::new(); before.len()];
    let mut lasting = last.clone();
    for (round, pause) in PAUSES.into_iter().enumerate() {
        advance(Duration::from_secs(pause));
        for (position, answers) in before.iter_mut().enumerate() {
            let found = without_gains(answers.differences(world));
            // A value that is another one at each reading is a clock.
            lasting[position] = found.clone();
            lasting[position].retain(|place, values| last[position].get(place).is_none_or(|last| last == values));
            last[position] = found;
        }
        if round > 0 && lasting.iter().all(Differences::is_empty) || last.iter().all(Differences::is_empty) {
            return;
        }
    }
    let mut violations = Vec::new();
    for (answers, differences) in before.iter().zip(&lasting) {
        let site = answers.site().name();
        let differences = Vec::from_iter(differences);
        let by_request = differences.chunk_by(|(first, _), (second, _)| first.0 == second.0);
        for (((method, target), place), values) in by_request.flat_map(|all| all.iter().take(MAX_NAMED)) {
            let path = target.split('?').next().unwrap_or_default();
            let [old, new] = values.each_ref().map(ToString::to_string);
            violations.push(format!("undo: at {site}, {method} {path} had {place} = {old:.200}, and has {new:.200}"));
        }
    }
    super::report(violations);
}
