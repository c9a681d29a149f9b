//! The record of one download: the sources that were considered, with the reason and the reply of each. Pure.

use std::fmt::Display;
use std::time::Duration;

use api_types::inspect::{ContentOrigin, OriginKind, Transfer, TransferKind, TransferOutcome, TriedSource};
use base::typed_size::rounded_size;
use protocol::record::ScopeId;
use protocol::transfer::TransferClass;
use protocol::{Digest, Reference, RepositoryName, Timestamp};

use crate::{FetchBasis, SourceError, TrafficLink, WantedContent};

/// Most sources that are remembered of a download.
const MAX_STEPS: usize = 32;

/// Most bytes that are remembered of an error.
const MAX_TEXT: usize = 240;

/// The subject of a download.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferSubject {
    /// The project. Its name may pass to another one later.
    pub project: Option<ScopeId>,
    /// The repository that asked first.
    pub repository: RepositoryName,
    /// A manifest or a blob.
    pub kind: TransferKind,
    /// Sites or upstreams.
    pub from: OriginKind,
    /// Its digest, once that is known.
    pub digest: Option<Digest>,
    /// Its length, once that is known.
    pub size: Option<u64>,
    /// The image that it is part of.
    pub image: Option<Reference>,
}

impl TransferSubject {
    pub(super) fn of(wanted: &WantedContent, kind: TransferKind) -> Self {
        let from = match wanted.basis {
            FetchBasis::Project(_) | FetchBasis::Repository(..) => OriginKind::Site,
            FetchBasis::Upstream(_) => OriginKind::Upstream,
        };
        let (project, repository, image) = (wanted.project, wanted.repository.clone(), wanted.image);
        let (digest, size) = (Some(wanted.digest), wanted.size);
        Self { project, repository, kind, from, digest, size, image: image.map(Reference::Digest) }
    }
}

/// The reason for a source's position in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceGround {
    /// Its hints name the image.
    Hint,
    /// The image was pushed there.
    Pushed,
    /// It is an authority.
    Authority,
    /// This site is connected with it.
    Connected,
    /// It was seen recently.
    Present,
    /// It was lost, and may be back.
    Lost,
    /// It is behind the same uplink.
    SameUplink,
    /// It fetches the blob for the sites behind this uplink.
    FetchesForUplink,
    /// It fetches the blob for the sites of this region.
    FetchesForRegion,
    /// It is between this site and one that can't be reached.
    Between,
    /// A busy source named it.
    Referred,
    /// It fetches a cached layer for a slow site.
    HasBase,
    /// It fetches from the upstream for this site.
    FetchesUpstream,
    /// It has this index, from 0, among the project's upstreams.
    Upstream(usize),
}

impl SourceGround {
    fn sentence(self) -> String {
        match self {
            Self::Hint => "It announced that it holds the image".into(),
            Self::Pushed => "The image was pushed there".into(),
            Self::Authority => "It is an authority of the mesh".into(),
            Self::Connected => "It is a neighbour that receives the project".into(),
            Self::Present => "It is online and receives the project".into(),
            Self::Lost => "It receives the project and was offline until recently".into(),
            Self::SameUplink => "It is behind the same uplink".into(),
            Self::FetchesForUplink => "It fetches the blob for all sites behind this uplink".into(),
            Self::FetchesForRegion => "It fetches the image for the sites of this region".into(),
            Self::Between => "It fetches the blob from a site that this one can't reach".into(),
            Self::Referred => "It was receiving the blob too, and a busy source named it".into(),
            Self::FetchesUpstream => "It fetches from the upstream for this site".into(),
            Self::HasBase => "It fetches large layers for this site, so that upgrades come as deltas".into(),
            Self::Upstream(0) => "It is the project's first upstream".into(),
            Self::Upstream(place) => format!("It is upstream number {} of the project", place + 1),
        }
    }
}

/// A source's reply, or the reason that it was not asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceReply {
    /// Its turn has not come.
    NotAsked,
    /// It is known to be offline.
    Away,
    /// It sent invalid data recently, and its turn has not come.
    Suspected,
    /// It was asked, and has not answered.
    Pending,
    /// It does not have the content.
    Lacks,
    /// It has the content and sends it.
    Sends,
    /// Its upload is full, and it named another site.
    Busy,
    /// It does not fetch for this site.
    Declined,
    /// It tried to fetch for this site.
    FoundNoSource,
    /// The tag still names the cached manifest.
    Unchanged,
    /// It is unreachable, or the transfer broke off.
    Failed(Box<str>),
}

impl SourceReply {
    /// The reply of a source that was asked to send.
    pub fn of<T>(answer: &Result<T, SourceError>) -> Self {
        match answer {
            Ok(_) => Self::Sends,
            Err(SourceError::Absent(_)) => Self::Lacks,
            Err(error @ (SourceError::Unreachable(_) | SourceError::Broken(_))) => Self::failed(error),
        }
    }

    /// A failure with its cause.
    pub fn failed(cause: &dyn Display) -> Self {
        Self::Failed(cut(cause))
    }
}

pub(super) fn cut(text: &dyn Display) -> Box<str> {
    let text = text.to_string();
    text[..text.floor_char_boundary(MAX_TEXT)].into()
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    source: Box<str>,
    basis: SourceGround,
    pub(super) reply: SourceReply,
    sent: u64,
    /// The link and the class of its last bytes.
    link: Option<TrafficLink>,
    class: Option<TransferClass>,
}

/// One download, running or ended.
#[derive(Clone, Debug)]
pub struct TransferRecord {
    /// Its subject.
    pub subject: TransferSubject,
    /// Its start time.
    pub at: Timestamp,
    pub(super) took: Duration,
    pub(super) resumed_at: u64,
    pub(super) saved_by_deltas: u64,
    pub(super) no_delta: Option<Box<str>>,
    /// `None` while it runs.
    pub(super) end: Option<Result<(), Box<str>>>,
    steps: Vec<Step>,
    /// The step of the source that delivered last.
    sender: Option<usize>,
}

impl TransferRecord {
    pub(super) const fn new(subject: TransferSubject, at: Timestamp) -> Self {
        Self {
            subject,
            at,
            took: Duration::ZERO,
            resumed_at: 0,
            saved_by_deltas: 0,
            no_delta: None,
            end: None,
            steps: Vec::new(),
            sender: None,
        }
    }

    pub(super) fn consider(&mut self, source: &str, basis: SourceGround, reply: SourceReply) {
        if self.steps.len() < MAX_STEPS && self.steps.iter().all(|step| *step.source != *source) {
            self.steps.push(Step { source: source.into(), basis, reply, sent: 0, link: None, class: None });
        }
    }

    pub(super) fn replied(&mut self, source: &str, reply: SourceReply) {
        let at = self.steps.iter().position(|step| *step.source == *source);
        if matches!(reply, SourceReply::Sends | SourceReply::Unchanged) {
            self.sender = at;
        }
        if let Some(at) = at {
            self.steps[at].reply = reply;
        }
    }

    pub(super) fn explain(&mut self, source: &str, basis: SourceGround) {
        self.consider(source, basis, SourceReply::Pending);
        self.steps.iter_mut().filter(|step| *step.source == *source).for_each(|step| step.basis = basis);
    }

    /// The source that has sent most counts as the sender, until it fails.
    pub(super) fn received(&mut self, source: &str, link: TrafficLink, class: TransferClass, bytes: u64) {
        let Some(at) = self.steps.iter().position(|step| *step.source == *source) else { return };
        let step = &mut self.steps[at];
        (step.sent, step.link, step.reply) = (step.sent + bytes, Some(link), SourceReply::Sends);
        step.class = Some(class);
        let sent = step.sent;
        if self.sender().is_none_or(|sender| sender.sent < sent || matches!(sender.reply, SourceReply::Failed(_))) {
            self.sender = Some(at);
        }
    }

    pub(super) fn sender(&mut self) -> Option<&mut Step> {
        self.steps.get_mut(self.sender?)
    }

    /// Whether it only confirmed a cached tag.
    pub(super) fn is_check(&self) -> bool {
        self.sender.is_some_and(|at| self.steps[at].reply == SourceReply::Unchanged)
    }

    /// The outcome of the download.
    #[must_use]
    pub const fn outcome(&self) -> TransferOutcome {
        match self.end {
            None => TransferOutcome::Running,
            Some(Ok(())) => TransferOutcome::Done,
            Some(Err(_)) => TransferOutcome::Failed,
        }
    }

    /// The source that delivered. The reason names no site and no host, so anybody who may pull can see it.
    #[must_use]
    pub fn origin(&self) -> ContentOrigin {
        let (kind, outcome) = (self.subject.from, self.outcome());
        let Some(at) = self.sender.filter(|_| outcome != TransferOutcome::Failed) else {
            let reason = match outcome {
                TransferOutcome::Running => "No source has answered yet.",
                TransferOutcome::Failed if self.sender.is_some() => "The download began but did not complete.",
                TransferOutcome::Failed => "No source delivered it.",
                TransferOutcome::Done => "An earlier download had left it on the disk.",
            };
            return ContentOrigin { kind, name: None, reason: reason.into() };
        };
        let before = match at {
            0 => String::new(),
            1 => ", and one other source was asked first".into(),
            _ => format!(", and {at} other sources were asked first"),
        };
        let kind = if matches!(self.steps[at].basis, SourceGround::Upstream(_)) { kind } else { OriginKind::Site };
        let check = if self.is_check() { "; it confirmed the cached copy" } else { "" };
        let reason = format!("{}{before}{check}.", self.steps[at].basis.sentence());
        ContentOrigin { kind, name: Some(self.steps[at].source.to_string()), reason }
    }

    /// The full record, for administrators: errors name sites and hosts.
    #[must_use]
    pub fn shown(&self, image: Option<String>) -> Transfer {
        let tried = |step: &Step| TriedSource {
            source: step.source.to_string(),
            why: format!("{}.", step.basis.sentence()),
            outcome: self.words(step),
            bytes: step.sent,
            link: step.link,
            class: step.class.map(Into::into),
        };
        Transfer {
            at: self.at,
            repository: self.subject.repository.to_string(),
            digest: self.subject.digest,
            kind: self.subject.kind,
            image,
            size: self.subject.size.unwrap_or_default(),
            resumed_at: self.resumed_at,
            saved_by_deltas: self.saved_by_deltas,
            no_delta: self.no_delta.as_deref().map(str::to_owned),
            millis: u64::try_from(self.took.as_millis()).unwrap_or(u64::MAX),
            outcome: self.outcome(),
            error: self.end.as_ref().and_then(|end| end.as_ref().err()).map(ToString::to_string),
            origin: self.origin(),
            tried: self.steps.iter().map(tried).collect(),
        }
    }

    fn words(&self, step: &Step) -> String {
        let reply = match &step.reply {
            SourceReply::Sends if self.end.is_none() => return format!("has sent {} so far", rounded_size(step.sent)),
            SourceReply::Sends => return format!("sent {}", rounded_size(step.sent)),
            SourceReply::NotAsked if self.sender.is_some() => "not asked: an earlier source answered",
            SourceReply::NotAsked => "not asked",
            SourceReply::Away => "not asked: it is offline",
            SourceReply::Suspected => "not asked: it sent invalid data recently, and is asked last",
            SourceReply::Pending if self.sender.is_some() => "asked, but another source answered first",
            SourceReply::Pending if self.end.is_some() => "did not answer in time",
            SourceReply::Pending => "asked, no answer yet",
            SourceReply::Lacks => "does not have it",
            SourceReply::Busy => "its upload was full, so it named another site",
            SourceReply::Declined => "does not fetch for this site",
            SourceReply::FoundNoSource => "found no source either",
            SourceReply::Unchanged => "confirmed that the tag has not changed",
            SourceReply::Failed(cause) => cause,
        };
        if step.sent > 0 { format!("sent {}, then: {reply}", rounded_size(step.sent)) } else { reply.into() }
    }
}
