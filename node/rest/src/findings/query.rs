//! Reads `q` and `sort` of a search for findings. Pure.
//!
//! An unknown key is refused, as in Harbor: a misspelt filter would otherwise show wrong numbers.

use protocol::Reference;
use protocol::record::governed::Severity;
use scanning::{FindingKey, FindingQuery, ImageChoice, TextTest};

use crate::error::{Error, bad_request};
use crate::q::{Field, Filter, ListQuery, Pattern};

fn text(pattern: &Pattern) -> Option<TextTest<'_>> {
    let is_text = matches!(pattern, Pattern::Exact(_) | Pattern::Fuzzy(_) | Pattern::Any(_));
    is_text.then(|| Box::new(|text: &str| pattern.accepts(Field::Text(text))) as TextTest<'_>)
}

fn words(pattern: &Pattern) -> Option<&[String]> {
    match pattern {
        Pattern::Exact(word) => Some(std::slice::from_ref(word)),
        Pattern::Any(words) => Some(words),
        Pattern::Fuzzy(_) | Pattern::Range(..) | Pattern::All(_) => None,
    }
}

fn word(pattern: &Pattern) -> Option<&str> {
    if let [word] = words(pattern)? { Some(word) } else { None }
}

fn severity(word: &str) -> Option<Severity> {
    // Harbor counts negligible findings as "None".
    Severity::from_word(word).or_else(|| word.eq_ignore_ascii_case("none").then_some(Severity::Negligible))
}

fn scores(pattern: &Pattern) -> Option<(u8, u8)> {
    let tenths = |text: &str| {
        text.parse::<f64>().ok().filter(|score| (0.0..=10.0).contains(score)).map(|score| (score * 10.0).round() as u8)
    };
    let Pattern::Range(from, to) = pattern else { return tenths(word(pattern)?).map(|score| (score, score)) };
    Some((tenths(from.as_deref().unwrap_or("0"))?, tenths(to.as_deref().unwrap_or("10"))?))
}

fn invalid(key: &str) -> Error {
    bad_request(format!("q: {} can't have this value", key.escape_default()))
}

/// Applies a term about images.
fn choose<'a>(choice: &mut ImageChoice<'a>, key: &str, pattern: &'a Pattern) -> Result<(), Error> {
    let taken = match key {
        "project_id" => word(pattern).and_then(|id| id.parse().ok()).map(|id| choice.project = Some(id)),
        "repository_name" => text(pattern).map(|test| choice.repository = Some(test)),
        "digest" => {
            word(pattern).and_then(|it| it.parse().ok()).map(|it| choice.references.push(Reference::Digest(it)))
        }
        "tag" => word(pattern).and_then(|it| it.parse().ok()).map(|it| choice.references.push(Reference::Tag(it))),
        _ => return Err(bad_request(format!("q: there is no key {}", key.escape_default()))),
    };
    taken.ok_or_else(|| invalid(key))
}

pub(super) fn images(filter: &Filter) -> Result<ImageChoice<'_>, Error> {
    let mut choice = ImageChoice::default();
    filter.terms().try_for_each(|(key, pattern)| choose(&mut choice, key, pattern))?;
    Ok(choice)
}

pub(super) fn findings(list: &ListQuery) -> Result<FindingQuery<'_>, Error> {
    let mut query = FindingQuery::default();
    for (key, pattern) in list.filter.terms() {
        let taken = match key {
            "cve_id" => text(pattern).map(|test| query.id = Some(test)),
            "package" => text(pattern).map(|test| query.package = Some(test)),
            "cvss_score_v3" => scores(pattern).map(|range| query.score = Some(range)),
            "severity" => {
                let all = words(pattern).and_then(|words| words.iter().map(|word| severity(word)).collect());
                all.map(|all| query.severities = Some(all))
            }
            "status" => {
                let status = word(pattern).filter(|word| ["fixed", "affected"].contains(word));
                status.map(|word| query.fixable = Some(word == "fixed"))
            }
            _ => Some(choose(&mut query.images, key, pattern)?),
        };
        taken.ok_or_else(|| invalid(key))?;
    }
    for sort in &list.sort {
        let key = match sort.key.as_str() {
            "severity" => FindingKey::Severity,
            "cvss_score_v3" | "cvss_v3_score" => FindingKey::Score,
            "cve_id" => FindingKey::Id,
            "package" => FindingKey::Package,
            "repository_name" => FindingKey::Repository,
            "first_seen" => FindingKey::FirstSeen,
            _ => continue,
        };
        // Each key once: a comparison goes through all of them.
        if query.order.iter().all(|(known, _)| *known != key) {
            query.order.push((key, sort.descending));
        }
    }
    Ok(query)
}
