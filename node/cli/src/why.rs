//! `portolan why denied`: explains an access decision about an image.

use std::time::Duration;

use api_types::images::PullExplanation;
use api_types::mesh::{Why as Explanation, WhyStep};
use api_types::traffic::{DownloadSource, ImageDownloads, TrafficClass, TrafficLink};
use clap::{Subcommand, ValueEnum};

use super::exit::Exit;
use super::failure::Failure;
use super::format::{bytes, moment, period};
use super::plain::line;
use super::transport::{API, segment};
use super::typed::{Field, listing, or_empty};
use super::{Session, prefetch};

const STEPS: [Field<WhyStep>; 2] = [("RULE", |step| step.rule.clone()), ("OUTCOME", |step| step.outcome.clone())];

const SOURCES: [Field<DownloadSource>; 4] = [
    ("SOURCE", |it| it.source.clone()),
    ("LINK", |it| if it.link == TrafficLink::Lan { "LAN" } else { it.link.name() }.into()),
    ("CLASS", |it| it.class.map_or("unknown", TrafficClass::name).into()),
    ("RECEIVED", |it| bytes(it.bytes)),
];

/// The action to explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Act {
    /// Pull.
    Pull,
    /// Push.
    Push,
    /// Delete.
    Delete,
}

#[derive(Debug, Subcommand)]
pub(super) enum Why {
    /// Show whether an account may pull, push or delete an image, by rehearsing its request. Exits with 4 if it may not.
    Denied {
        /// PROJECT/REPOSITORY, with or without :TAG or @DIGEST.
        image: String,
        /// The user or robot to check. Default: your own account.
        #[arg(long = "as", value_name = "USER|ROBOT")]
        principal: Option<String>,
        /// The action to check.
        #[arg(long, value_name = "ACTION", default_value = "pull")]
        action: Act,
    },
    /// Show how the node would answer a pull: from its own storage, an upstream or another site. Administrators also see the sources of recent downloads.
    Pull {
        /// PROJECT/REPOSITORY:TAG.
        image: String,
    },
    /// Show at which sites an image belongs, by which policy and rank, why not at the others, and which sites store it.
    Stored {
        /// PROJECT/REPOSITORY:TAG or PROJECT/REPOSITORY@DIGEST.
        image: String,
        /// Only this site, or those of a selector such as tier=store.
        #[arg(long, value_name = "SITE")]
        at: Option<String>,
    },
}

impl Why {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        if let Self::Stored { image, at } = self {
            return crate::policy::why_held(session, image, at.as_deref());
        }
        if let Self::Pull { image } = self {
            let why = session.connection()?.read::<PullExplanation>(&prefetch::path(image, "why-pull")?)?;
            session.terminal.answer(&at_pull(&why), &why)?;
            return Ok(Exit::Ok);
        }
        let why = session.connection()?.read::<Explanation>(&self.path())?;
        session.terminal.answer(&text(&why), &why)?;
        Ok(if why.allowed { Exit::Ok } else { Exit::Denied })
    }

    fn path(&self) -> String {
        let (name, principal, action) = match self {
            Self::Denied { image, principal, action } => (image, principal.as_ref(), *action),
            Self::Pull { image } | Self::Stored { image, .. } => (image, None, Act::Pull),
        };
        let action = match action {
            Act::Pull => "pull",
            Act::Push => "push",
            Act::Delete => "delete",
        };
        let mut path = format!("{API}/mesh/why?action={action}&image={}", segment(name));
        if let Some(principal) = principal {
            path.push_str(&format!("&principal={}", segment(principal)));
        }
        path
    }
}

fn at_pull(why: &PullExplanation) -> String {
    let mut text = format!("{}\n", line(&why.image));
    for upstream in &why.upstreams {
        let how = if upstream.left_alone { ", which has failed and is skipped for a while" } else { "" };
        text.push_str(&format!("upstream {}{how}\n", line(&upstream.name)));
    }
    if let Some(seconds) = why.asked_seconds_ago {
        let (digest, ago) = (or_empty(why.digest), period(Duration::from_secs(seconds)));
        let here = if why.is_here { "the manifest is cached" } else { "the manifest is not cached" };
        text.push_str(&format!("the tag pointed to {digest} {ago} ago; {here}\n"));
    }
    text.push_str(&format!("next pull: {}\n", line(&why.then)));
    if let Some(offline) = &why.offline {
        let result = offline
            .reason
            .as_ref()
            .map_or_else(|| format!("gets {}", or_empty(offline.digest)), |why| format!("fails: {why}"));
        let failing = why.platforms.iter().filter(|it| offline.digest.is_some() && it.offline.digest.is_none());
        let failing = Vec::from_iter(failing.map(|it| it.platform.as_str())).join(", ");
        let result = if failing.is_empty() { result } else { format!("{result}, but fails for {failing}") };
        text.push_str(&format!("a pull without the uplink {}\n", line(&result)));
    }
    text.extend(why.outage.iter().map(|outage| format!("{}\n", line(outage))));
    text.extend(why.downloads.iter().filter(|downloads| !downloads.sources.is_empty()).map(downloaded));
    text
}

fn downloaded(downloads: &ImageDownloads) -> String {
    let total = bytes(downloads.sources.iter().map(|source| source.bytes).sum());
    let (since, lan) = (moment(downloads.since), bytes(downloads.saved_on_uplink));
    let deltas = super::bundle::saved_by_deltas(downloads.saved_by_deltas);
    let mut sources = listing(&SOURCES, &downloads.sources);
    sources.extend(downloads.whole_layers.iter().map(|layer| {
        format!("layer {:.19} ({}) came whole: {}\n", line(&layer.digest), bytes(layer.size), line(&layer.reason))
    }));
    format!("\ndownloaded since {since}: {total}, of which {lan} over the LAN{deltas}\n{sources}")
}

fn text(why: &Explanation) -> String {
    let verdict = match (why.allowed, why.rights_only) {
        (true, false) => "may",
        (true, true) => "has the right to",
        (false, _) => "may not",
    };
    format!(
        "{} {verdict} {} {}\n\n{}",
        line(&why.principal),
        line(&why.action),
        line(&why.image),
        listing(&STEPS, &why.steps)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::typed::answer_of;

    #[test]
    fn the_node_is_asked_about_a_repository_and_a_principal() {
        let why = Why::Denied { image: "team/a:v1".into(), principal: Some("robot$team+ci".into()), action: Act::Push };
        assert_eq!(why.path(), "/api/v2.0/mesh/why?action=push&image=team%2Fa%3Av1&principal=robot%24team%2Bci");
        let why = Why::Denied { image: "team/a".into(), principal: None, action: Act::Pull };
        assert_eq!(why.path(), "/api/v2.0/mesh/why?action=pull&image=team%2Fa");
    }

    #[test]
    fn downloads_are_listed_by_source() {
        let mut why = json!({ "image": "team/a:v1", "then": "it is here" });
        assert_eq!(at_pull(&answer_of(&why)), "team/a:v1\nnext pull: it is here\n");
        let sources = json!([
            { "source": "till", "link": "lan", "class": "pull", "bytes": 3 << 20 },
            { "source": "hub", "link": "relay", "class": "replication", "bytes": 1 << 20 },
        ]);
        why["downloads"] = json!({ "sources": sources, "saved_on_uplink": 3 << 20, "since": 0 });
        let text = at_pull(&answer_of(&why)).split_whitespace().collect::<Vec<_>>().join(" ");
        let end = "4.0 MiB, of which 3.0 MiB over the LAN SOURCE LINK CLASS RECEIVED \
            till LAN pull 3.0 MiB hub relay replication 1.0 MiB";
        assert!(text.ends_with(end), "{text}");
    }

    #[test]
    fn every_rule_is_told_in_its_order() {
        let why = json!({
            "principal": "eve", "action": "push", "image": "team/a", "allowed": false,
            "steps": [{ "rule": "administrator", "outcome": "no" }, { "rule": "member", "outcome": "guest: no push" }],
        });
        let text = text(&answer_of(&why));
        assert!(text.starts_with("eve may not push team/a\n") && text.ends_with("guest: no push\n"), "{text}");
    }
}
