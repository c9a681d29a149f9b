//! The rollout of several images: the sites that store them all.

use std::collections::{BTreeMap, BTreeSet};

use api_types::fleet::{Rollout as Progress, RolloutState};
use http::{Method, StatusCode};
use resources::word_of;
use serde_json::json;

use super::{ANSWER, ARRIVES, PAUSES, Rollout, counts, image_name};
use crate::Session;
use crate::concurrent::{self, ALL_SITES_CONCURRENCY};
use crate::connection::{Connection, decode};
use crate::exit::Exit;
use crate::failure::{Code, Failure};
use crate::file_images::FileImages;
use crate::format::{count, table};

/// The sites are asked about each image in each round.
const MAX_IMAGES: usize = 200;

/// The reason for each image that can't be judged.
type Unjudged = BTreeMap<String, String>;

/// For each site to which any of the images is sent, the first reason why it does not count.
fn obstacles<'a>(images: &'a [Progress], unjudged: &Unjudged) -> BTreeMap<&'a str, Option<String>> {
    let any_sent = images.iter().any(|it| it.targeted);
    let counted = images.iter().filter(|it| it.targeted == any_sent).flat_map(|it| &it.sites);
    let mut sites = BTreeMap::from_iter(counted.map(|it| (it.site.as_str(), None)));
    for (site, obstacle) in &mut sites {
        let lacking = images.iter().find_map(|image| {
            let why = match image.sites.iter().find(|it| it.site == *site) {
                Some(it) if it.state == RolloutState::Stored => return None,
                Some(it) => it.reason.clone().unwrap_or_else(|| word_of(&it.state)),
                None => "no replication policy sends it there".into(),
            };
            Some(format!("{}: {why}", image_name(image)))
        });
        *obstacle = lacking.or_else(|| unjudged.keys().next().map(|image| format!("{image}: unknown")));
    }
    sites
}

impl Rollout {
    fn names(&self) -> Result<(BTreeSet<String>, Unjudged), Failure> {
        let read = |file| FileImages::read(file, &self.host, &self.except_image);
        let FileImages { mut names, unnamed: unjudged } =
            self.from.as_deref().map(read).transpose()?.unwrap_or_default();
        names.extend(self.image.iter().cloned());
        match names.len() + unjudged.len() {
            1..=MAX_IMAGES => Ok((names, unjudged)),
            found => Err(Failure::new(Code::Usage, format!("a rollout has 1 to {MAX_IMAGES} images, not {found}"))),
        }
    }

    pub(super) fn run_for_several(
        &self,
        session: &mut Session<'_>,
        node: &Connection,
        at: &str,
    ) -> Result<Exit, Failure> {
        let ((names, unnamed), clock) = (self.names()?, std::sync::Arc::clone(&session.host.clock));
        let paths = names.iter().map(|name| self.path(name, at)).collect::<Result<Vec<_>, _>>()?;
        let (begun, mut shown) = (clock.monotonic(), String::new());
        loop {
            let (mut images, mut unjudged, mut is_busy) = (Vec::<Progress>::new(), unnamed.clone(), false);
            // Each round reads anew, because a connection keeps the responses that it has read ahead.
            let round = node.read_each_ahead(&paths)?;
            let ask = |path: &String| round.ask(Method::GET, path, bytes::Bytes::new(), ANSWER);
            let answers = concurrent::map_until(&paths, ALL_SITES_CONCURRENCY, Result::is_err, ask);
            for (name, answer) in names.iter().zip(answers) {
                let answer = answer?;
                is_busy |= answer.status == StatusCode::TOO_MANY_REQUESTS;
                match answer.status {
                    StatusCode::OK => images.push(decode(&answer.body)?),
                    StatusCode::UNAUTHORIZED => return Err(node.refusal(&answer)),
                    _ => unjudged.extend([(name.clone(), node.refusal(&answer).cause)]),
                }
            }
            let (sites, waited) = (obstacles(&images, &unjudged), clock.monotonic().saturating_sub(begun));
            let (stored, total) = (sites.values().filter(|it| it.is_none()).count(), sites.len());
            let summary = format!("All images are stored at {stored} of {}", count(total as u64, "site", "sites"));
            let needed = self.needed(total);
            let regions = images.iter().map(|image| image.stored_regions).min().unwrap_or(0);
            let is_reached = stored >= needed && self.has_regions(regions);
            let is_stuck = !is_busy && waited >= ARRIVES && (total < needed || !unjudged.is_empty());
            if !self.wait || is_reached || waited >= self.timeout.0 || is_stuck || !unnamed.is_empty() {
                let mut rows = Vec::from_iter(images.iter().map(|it| vec![image_name(it), counts(it)]));
                rows.extend(unjudged.iter().map(|(image, why)| vec![image.clone(), format!("unknown: {why}")]));
                let mut text = format!("{}\n{summary}.\n", table(&["IMAGE", "STORED AT"], &rows));
                text += &self.regions_line(regions);
                let listed = sites.iter().filter(|(_, why)| self.all || why.is_some());
                rows = listed.map(|(site, why)| vec![(*site).to_owned(), why.clone().unwrap_or_default()]).collect();
                text.extend((!rows.is_empty()).then(|| format!("\n{}", table(&["SITE", "LACKS"], &rows))));
                let sites = Vec::from_iter(sites.iter().map(|(site, why)| json!({ "site": site, "lacks": why })));
                let data =
                    json!({ "stored": stored, "total": total, "sites": sites, "images": images, "unjudged": unjudged });
                session.terminal.answer(&text, &data)?;
                return Ok(if unjudged.is_empty() && (!self.wait || is_reached) { Exit::Ok } else { Exit::Degraded });
            } else if summary != shown {
                session.terminal.progress(&summary);
                shown = summary;
            }
            node.pause(&*clock, (waited / 8).clamp(PAUSES.0, PAUSES.1).min(self.timeout.0.saturating_sub(waited)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is an image, and each letter a site: a capital one stores it. `?` can't be judged.
    #[test]
    fn a_site_counts_only_if_it_is_known_to_store_every_image() {
        let site = |it: char| {
            let state = if it.is_uppercase() { "stored" } else { "unknown" };
            serde_json::from_value(json!({ "site": it.to_ascii_lowercase(), "state": state, "site_state": "online" }))
                .unwrap()
        };
        let image = |word: &str| Progress { sites: word.chars().map(site).collect(), ..Progress::default() };
        for (words, expected) in [("AB AB", "ab"), ("Ab aB", ""), ("AB A", "a"), ("AB ?", "")] {
            let images = Vec::from_iter(words.split(' ').filter(|it| *it != "?").map(image));
            let sites = obstacles(&images, &words.matches('?').map(|it| (it.to_owned(), String::new())).collect());
            let counted: String = sites.iter().filter(|(_, why)| why.is_none()).map(|(site, _)| *site).collect();
            assert_eq!((counted.as_str(), sites.len()), (expected, 2), "{words}");
        }
    }
}
