//! Pushes a second at the largest node, against the smallest. A push is a new manifest with a new tag, in a random
//! repository. Its blobs are there already, so no cost that is the same at every size hides the difference.

use std::io;
use std::ops::Range;

use serde_json::{Value, json};

use super::fill::{base_image, place};
use super::node::Node;
use super::{Site, authorization};
use crate::contest::Spread;
use crate::data::MANIFEST;
use crate::load::{Tally, drive, now};
use crate::plan::Plan;
use crate::report::{Bar, Report, ranged};

const CLIENTS: usize = 16;

/// Pushes in one round. They are few, so that the smallest node stays small.
const PUSHES: usize = 320;

/// A prime that spreads consecutive pushes over the repositories.
const STRIDE: usize = 104_729;

/// Pushes a manifest for each number, and returns the pushes a second.
pub(super) fn push(
    node: &Node<'_>,
    numbers: Range<usize>,
    repository: impl Fn(usize) -> String + Sync,
) -> io::Result<f64> {
    let (template, login) = (serde_json::from_slice::<Value>(&base_image().manifest)?, authorization());
    let headers = [("Authorization", login.as_str()), ("Content-Type", MANIFEST)];
    // The first check of a password is slow on purpose.
    node.get("/users/current")?;
    let sample = drive(&node.server, CLIENTS, |index, client| {
        let (mut manifest, mut tally) = (template.clone(), Tally::default());
        for number in numbers.clone().skip(index).step_by(CLIENTS) {
            let repository = repository(number);
            manifest["annotations"] = json!({ "build": number.to_string() });
            let (body, start) = (manifest.to_string(), now());
            client.ask("PUT", &format!("/v2/{repository}/manifests/build-{number}"), &headers, body.as_bytes())?;
            tally.finished(start, body.len() as u64);
        }
        Ok(tally)
    })?;
    node.wait_until_idle()?;
    Ok(sample.per_second())
}

fn rate(site: &Site<'_>, round: usize) -> io::Result<f64> {
    push(&site.node, round * PUSHES..(round + 1) * PUSHES, |n| place(n * STRIDE % site.manifests, site.manifests).0)
}

pub(super) fn measure(sites: &[Site<'_>], plan: &Plan, report: &mut Report) -> io::Result<()> {
    let [small, .., large] = sites else { return Ok(()) };
    let mut rounds = Vec::new();
    for round in 0..plan.rounds {
        rounds.push([rate(small, round)?, rate(large, round)?]);
    }
    let what = format!("push a manifest beside {} others, {CLIENTS} clients", large.manifests);
    let ratio = Spread::of(rounds.iter().map(|[small, large]| large / small));
    report.bar(&what, &format!("rate / that beside {}", small.manifests), Bar::AtLeast(0.7), " ×", ratio);
    let rates = |site: usize| Spread::of(rounds.iter().map(|rates| rates[site])).map(ranged).unwrap_or_default();
    report.note(format!("Pushes a second: {} at the smallest node, {} at the largest.", rates(0), rates(1)));
    Ok(())
}
