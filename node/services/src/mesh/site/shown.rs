//! The mesh as this site sees it, for people, programs and metrics. Owns no state.

use std::collections::BTreeMap;

use mesh::member::SiteSeen;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use protocol::trust::{Handshake, Trust};
use serde::Serialize;

use super::leaving::has_left;
use super::ping::word;
use super::{Site, newest};
use ground::telemetry::MeshLevels;

/// Seconds without any link after which a site counts as cut off.
const CUT_OFF: u64 = 15;

/// Most sites that are noted by name.
const NOTED: usize = 10;

/// A site as it is shown.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SiteShown {
    /// What it is called.
    pub site: String,
    /// Its key.
    pub node: String,
    /// Whether it is this one.
    pub here: bool,
    /// `in`, `suspended` (an authority that is stopped for now), `lapsed` or `ended`.
    pub standing: &'static str,
    /// Whether it may take others in.
    pub authority: bool,
    /// Facts about it.
    pub labels: BTreeMap<String, String>,
    /// When its grant ends, in milliseconds since 1970.
    pub grant_ends: u64,
    /// Seconds since it was last there, as this site knows; none: never in this life of this site's.
    pub last_seen: Option<u64>,
    /// Whether that is recent.
    pub fresh: bool,
    /// How this site is connected with it now: `quic`, `tcp`.
    pub path: Option<&'static str>,
    /// Where it is, by that connection.
    pub remote: Option<String>,
    /// What it says of itself.
    pub status: Option<StatusShown>,
    /// How often it was cut off for doing wrong, and for what last.
    pub blamed: Option<(u32, &'static str)>,
}

/// What a site says of itself.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct StatusShown {
    /// Its software.
    pub version: String,
    /// Bytes used on its disk.
    pub disk_used: u64,
    /// Bytes of its disk.
    pub disk_total: u64,
    /// Records it holds.
    pub records: u64,
    /// Tags it has.
    pub tags: u64,
    /// Seconds since it agreed with another site on all records.
    pub lag: u64,
    /// The last error an operator should know.
    pub last_error: String,
}

/// The mesh as this site sees it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MeshShown {
    /// The root key of the mesh.
    pub root: String,
    /// Whether the secret half of it is on this machine: it belongs elsewhere.
    pub root_is_here: bool,
    /// What this site is called.
    pub site: String,
    /// When its own grant ends, in milliseconds since 1970.
    pub grant_ends: u64,
    /// Whether this node takes part: it has an endpoint.
    pub takes_part: bool,
    /// Records here.
    pub records: u64,
    /// The same at two sites that hold the same records.
    pub fingerprint: String,
    /// Seconds since this site agreed with another on all records; none: not yet in this life.
    pub agreed: Option<u64>,
    /// By how many seconds the clock of this machine is behind, and put right; less than zero: ahead, as others say.
    pub clock_behind: i64,
    /// The certificate of the mesh's own CA, PEM, once this site has it: for clients to trust.
    pub ca: Option<String>,
    /// The state of this site's HTTPS certificate; none without TLS.
    pub https: Option<crate::https::Status>,
    /// Seconds for which this site has reached no other; none: it has a link, or is to have none.
    pub alone: Option<u64>,
    /// Sites that let this one in no more: it was taken out, and nobody could tell it.
    pub refused_by: Vec<String>,
    /// What an operator should know, a line each: who is away, and whether this site is cut off.
    pub notes: Vec<String>,
    /// The level of the mesh: which forms of records may be written.
    pub level: u32,
    /// Sites that read a lower level than others, and need an upgrade.
    pub level_held_back_by: Vec<String>,
    /// All sites ever let in.
    pub sites: Vec<SiteShown>,
}

impl MeshShown {
    /// Why this site is out, when others let it in no more.
    #[must_use]
    pub fn taken_out(&self) -> Option<String> {
        let is_out = !self.refused_by.is_empty() && self.alone.is_some();
        is_out.then(|| {
            let by = some(self.refused_by.iter().map(String::as_str));
            format!("this site was taken out: {by} let it in no more. An authority knows why, and can invite it anew")
        })
    }

    fn note(&mut self) {
        let away: Vec<&SiteShown> = self.sites.iter().filter(|site| site.is_away()).collect();
        let alone = self.alone.filter(|seconds| *seconds >= CUT_OFF && !away.is_empty());
        self.notes = match (self.taken_out(), alone) {
            (Some(out), _) => vec![out],
            (None, Some(seconds)) => vec![format!("this site has reached no other for {}", period(seconds))],
            (None, None) if self.takes_part => {
                let more = away.len().saturating_sub(NOTED);
                let line = |site: &&SiteShown| match site.last_seen {
                    Some(seconds) => format!("{} is away, seen {} ago", site.site, period(seconds)),
                    None => format!("{} is away, not seen since this node started", site.site),
                };
                let rest = (more > 0).then(|| format!("{more} more sites are away"));
                away.iter().take(NOTED).map(line).chain(rest).collect()
            }
            (None, None) if away.is_empty() => Vec::new(),
            (None, None) => {
                vec!["this mesh has other sites, and this node speaks with none: is mesh.listen set?".into()]
            }
        };
    }
}

impl SiteShown {
    /// Whether it should be there, and is not.
    fn is_away(&self) -> bool {
        !self.here && !self.fresh && self.path.is_none() && matches!(self.standing, "in" | "suspended")
    }
}

/// The first of some names, and how many more there are.
pub fn some<'n>(names: impl Iterator<Item = &'n str>) -> String {
    let names: Vec<&str> = names.collect();
    let more = names.len().saturating_sub(NOTED);
    let first = names.iter().take(NOTED).copied().collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{first} and {more} more") } else { first }
}

/// A length of time in words.
fn period(seconds: u64) -> String {
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        7200..=172_799 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

impl Site {
    /// The mesh as this site sees it.
    pub async fn shown(&self) -> MeshShown {
        let picture = match self.member.get() {
            Some(member) => member.picture().await,
            None => None,
        };
        let trust = self.records.trust();
        let now = self.clock.now();
        let seen: BTreeMap<NodeKey, SiteSeen> =
            picture.iter().flat_map(|picture| &picture.sites).map(|site| (site.key, site.clone())).collect();
        let mut sites: Vec<SiteShown> =
            trust.nodes().filter_map(|node| self.site_shown(&trust, node, now, seen.get(&node))).collect();
        sites.sort_by(|a, b| a.site.cmp(&b.site).then_with(|| a.node.cmp(&b.node)));
        let records = picture.as_ref().map_or(0, |picture| picture.records);
        let fingerprint = format!("{:016x}", picture.as_ref().map_or(0, |picture| picture.fingerprint));
        let agreed = picture.as_ref().and_then(|picture| Some(picture.agreed?.as_secs()));
        let named = |node: &NodeKey| newest(&trust, node).map(|grant| grant.site.clone());
        let levels = trust.levels(self.store.meta().author());
        let mut shown = MeshShown {
            level: levels.level().0,
            level_held_back_by: levels.held_back_by(),
            alone: picture.as_ref().and_then(|picture| Some(picture.alone?.as_secs())),
            refused_by: picture.iter().flat_map(|picture| &picture.refused_by).filter_map(named).collect(),
            notes: Vec::new(),
            root: trust.root().to_string(),
            root_is_here: self.papers.root().is_ok_and(|root| root.is_some_and(|root| root.key() == *trust.root())),
            site: self.name(),
            grant_ends: trust.grant(&self.store.meta().membership().grant).map_or(0, |grant| grant.not_after.0),
            takes_part: self.member.get().is_some(),
            records,
            fingerprint,
            agreed,
            clock_behind: self.seconds_behind(),
            ca: self.certificates.authority().map(|authority| authority.root()),
            https: self.https.get().map(|source| source.status()),
            sites,
        };
        // Who left knows that it did.
        let me = self.store.meta().author();
        if trust.handshake(&me, now, false) == Handshake::Refused || has_left(self.store.meta()).await.unwrap_or(false)
        {
            (shown.alone, shown.refused_by) = (None, Vec::new());
        } else {
            shown.note();
        }
        shown
    }

    fn site_shown(&self, trust: &Trust, node: NodeKey, now: Timestamp, seen: Option<&SiteSeen>) -> Option<SiteShown> {
        let grant = newest(trust, &node)?;
        let standing = match trust.handshake(&node, now, false) {
            Handshake::Full(_) if trust.is_suspended(&node) => "suspended",
            Handshake::Full(_) => "in",
            Handshake::RenewOnly => "lapsed",
            Handshake::Refused => "ended",
        };
        let here = node == self.store.meta().author();
        let status = seen.and_then(|seen| seen.status.as_ref()).map(|status| StatusShown {
            version: status.fields.version.clone(),
            disk_used: status.fields.disk_used,
            disk_total: status.fields.disk_total,
            records: status.fields.counts.records,
            tags: status.fields.counts.tags,
            lag: status.fields.lag,
            last_error: status.fields.last_error.clone(),
        });
        let link = seen.and_then(|seen| seen.link);
        let place = self.records.present().place(&node);
        Some(SiteShown {
            site: grant.site.clone(),
            node: node.to_string(),
            here,
            standing,
            authority: place.is_some_and(|place| place.is_authority),
            labels: grant.labels.clone(),
            grant_ends: grant.not_after.0,
            last_seen: seen.and_then(|seen| Some(seen.seen?.latest()?.0.as_secs())),
            fresh: seen.is_some_and(|seen| seen.fresh),
            path: link.map(|(path, _)| word(path)),
            remote: link.and_then(|(_, remote)| remote).map(|remote| remote.to_string()),
            status,
            blamed: seen.and_then(|seen| seen.blamed),
        })
    }

    /// The same as numbers.
    pub async fn levels(&self) -> MeshLevels {
        let shown = self.shown().await;
        let count = |is: &dyn Fn(&SiteShown) -> bool| shown.sites.iter().filter(|site| is(site)).count() as u64;
        let lags = shown.sites.iter().filter(|site| site.fresh && !site.here).filter_map(|site| site.status.as_ref());
        MeshLevels {
            standings: ["in", "suspended", "lapsed", "ended"].map(|word| (word, count(&|site| site.standing == word))),
            links: ["quic", "tcp"].map(|word| (word, count(&|site| site.path == Some(word)))),
            fresh: count(&|site| site.fresh),
            records: shown.records,
            agreed: shown.agreed,
            worst_lag: lags.map(|status| status.lag).max().unwrap_or(0),
            blamed: shown.sites.iter().filter_map(|site| site.blamed).map(|(times, _)| u64::from(times)).sum(),
            grant_ends: shown.grant_ends / 1000,
            is_kept_out: self.kept_out().is_some(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(name: &str, last_seen: Option<u64>) -> SiteShown {
        SiteShown {
            site: name.into(),
            node: name.into(),
            here: name == "here",
            standing: if name == "gone" { "ended" } else { "in" },
            authority: false,
            labels: BTreeMap::new(),
            grant_ends: 0,
            last_seen,
            fresh: last_seen == Some(0),
            path: None,
            remote: None,
            status: None,
            blamed: None,
        }
    }

    fn notes(alone: Option<u64>, refused_by: &[&str], sites: Vec<SiteShown>) -> Vec<String> {
        let mut shown = MeshShown {
            level: 1,
            level_held_back_by: Vec::new(),
            root: String::new(),
            root_is_here: false,
            site: "here".into(),
            grant_ends: 0,
            takes_part: true,
            records: 0,
            fingerprint: String::new(),
            agreed: None,
            clock_behind: 0,
            ca: None,
            https: None,
            alone,
            refused_by: refused_by.iter().map(ToString::to_string).collect(),
            notes: Vec::new(),
            sites,
        };
        shown.note();
        shown.notes
    }

    #[test]
    fn what_an_operator_should_know_is_noted() {
        let sites = || vec![site("gone", None), site("here", Some(0)), site("hub", Some(0)), site("shop", Some(250))];
        assert_eq!(notes(None, &[], sites()), ["shop is away, seen 4 min ago"]);
        assert_eq!(notes(Some(400), &[], sites()), ["this site has reached no other for 6 min"]);
        let out = notes(Some(5), &["hub"], sites());
        assert!(out.len() == 1 && out[0].starts_with("this site was taken out: hub let it in no more"), "{out:?}");
        // One that lets it in no more while others do: whoever is right, it is not out.
        assert_eq!(notes(None, &["hub"], sites()), ["shop is away, seen 4 min ago"]);
        assert_eq!(notes(Some(400), &[], vec![site("here", Some(0)), site("gone", None)]), [""; 0]);
        let many = notes(None, &[], (0..30).map(|n| site(&format!("van-{n}"), None)).collect());
        assert_eq!((many.len(), many[10].as_str()), (11, "20 more sites are away"));
    }
}
