//! Labels that are valid, and probably not what was meant.

use std::collections::{BTreeMap, BTreeSet};

use site::BUILT_IN_LABELS;

use super::overview::overview;
use crate::Session;
use crate::plain::line;

type Labels = BTreeMap<String, String>;

/// Warns of the doubtful ones among the labels that some sites are about to get.
pub(super) fn warn<'a>(session: &mut Session<'_>, given: impl IntoIterator<Item = &'a Labels>) {
    let given = Vec::from_iter(given.into_iter().filter(|labels| !labels.is_empty()));
    if given.is_empty() {
        return;
    }
    let mesh = session.connection().and_then(|node| overview(&node)).ok();
    let present = Vec::from_iter(mesh.iter().flat_map(|mesh| &mesh.sites).map(|site| &site.labels));
    doubts(&given, &present).iter().for_each(|doubt| session.terminal.warn(&line(doubt)));
}

fn doubts(given: &[&Labels], present: &[&Labels]) -> BTreeSet<String> {
    let pairs = |all: &[&Labels]| {
        BTreeSet::from_iter(all.iter().flat_map(|it| Labels::clone(it)).filter(|it| !it.1.is_empty()))
    };
    let new = pairs(given);
    let all = pairs(&[given, present].concat());
    let mut spellings = BTreeMap::<_, Vec<&str>>::new();
    for (name, value) in &all {
        spellings.entry((name, value.to_lowercase())).or_default().push(value);
    }
    let mut doubts = BTreeSet::new();
    for (name, value) in &new {
        if let Some(meant) = meant_label(name) {
            doubts.insert(format!("the label {name} has no effect of its own: did you mean {meant}?"));
        }
        if site::is_flag_label(name) && site::flag_value(value).is_none() {
            doubts.insert(format!("the label {name} takes true or false, and {value} counts as true"));
        }
        let same = spellings.get(&(name, value.to_lowercase())).filter(|_| !site::is_flag_label(name));
        if let Some(same) = same.filter(|same| same.len() > 1) {
            doubts.insert(format!(
                "sites have the label {name} as {}, and a selector matches only one of these",
                same.join(" and ")
            ));
        }
    }
    doubts
}

/// The built-in label from which a name differs by its separators, or by one letter.
fn meant_label(name: &str) -> Option<&'static str> {
    let letters = |name: &str| name.to_lowercase().replace(['-', '_', '.'], "");
    let is_near = |known: &&str| {
        let edits = usize::from(known.len() > "drain".len());
        strsim::damerau_levenshtein(&letters(known), &letters(name)) <= edits
    };
    BUILT_IN_LABELS.into_iter().find(is_near).filter(|known| !known.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_misses_and_second_spellings_are_named() {
        let present = Labels::from([("tier".into(), "store".into()), ("metered".into(), "true".into())]);
        for (name, value, expected) in [
            ("timezone", "UTC", "did you mean time-zone?"),
            ("upgrade_window", "Sun", "did you mean upgrade-window?"),
            ("meterd", "true", "did you mean metered?"),
            ("tier", "Store", "as Store and store"),
            ("tier", "store", ""),
            ("Region", "eu", ""),
            ("metered", "TRUE", ""),
            ("metered", "nein", "counts as true"),
            ("date", "2027", ""),
            ("timezone", "", ""),
        ] {
            let found = String::from_iter(doubts(&[&Labels::from([(name.into(), value.into())])], &[&present]));
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{name}={value}: {found}");
        }
    }
}
