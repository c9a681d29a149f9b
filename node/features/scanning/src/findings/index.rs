//! The findings of all verdicts in memory: 24 bytes each, and each text once. Pure.
//!
//! Past its bounds the index still counts an image's findings, but no longer lists them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::record::governed::{ScanVerdict, Severity};
use protocol::{Digest, RepositoryName};

/// The most findings that are listed.
const MAX_ROWS: usize = 2_000_000;
/// The last quarter of the rows is for projects that have fewer than this.
const SHARE_OF_ROWS: usize = 50_000;
/// The most bytes of text, including each text's table overhead.
const MAX_TEXT: usize = 64 << 20;
const TEXT_OVERHEAD: usize = 64;

/// A text's index in [`Texts`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct TextId(pub(super) u32);

/// The texts of all findings.
#[derive(Debug, Default)]
pub(super) struct Texts {
    all: Vec<Arc<str>>,
    ids: HashMap<Arc<str>, TextId>,
    bytes: usize,
}

impl Texts {
    fn intern(&mut self, text: &str) -> TextId {
        if let Some(id) = self.ids.get(text) {
            return *id;
        }
        let (id, text) = (TextId(self.all.len() as u32), Arc::<str>::from(text));
        self.bytes += text.len() + TEXT_OVERHEAD;
        self.all.push(Arc::clone(&text));
        self.ids.insert(text, id);
        id
    }

    pub(super) fn get(&self, id: TextId) -> &str {
        self.all.get(id.0 as usize).map_or("", |text| text)
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }
}

/// One finding.
#[derive(Clone, Copy, Debug)]
pub(super) struct FindingRow {
    pub(super) id: TextId,
    pub(super) package: TextId,
    pub(super) version: TextId,
    pub(super) fixed: TextId,
    /// In seconds since 1970.
    pub(super) first_seen: u32,
    pub(super) severity: Severity,
    pub(super) score: u8,
    pub(super) is_fixable: bool,
}

/// The indexed data of a verdict.
#[derive(Debug)]
pub(super) struct IndexedVerdict {
    pub(super) rows: Box<[FindingRow]>,
    /// All findings by severity, listed or not.
    pub(super) counts: [u32; Severity::ALL.len()],
    pub(super) fixable: u32,
    pub(super) scanner: TextId,
    pub(super) has_gaps: bool,
}

impl IndexedVerdict {
    /// The findings that are counted and not listed.
    pub(super) fn unlisted(&self) -> u64 {
        self.counts.iter().map(|count| u64::from(*count)).sum::<u64>().saturating_sub(self.rows.len() as u64)
    }
}

/// An image's position in its repository.
#[derive(Clone, Debug, Default)]
pub(super) struct ImagePlace {
    /// Some of the indexes that name it.
    pub(super) parents: Vec<Digest>,
    /// Whether it is listed by itself: it has a tag, or no index names it.
    pub(super) stands_alone: bool,
}

/// An image with a verdict record, valid or not.
#[derive(Debug, Default)]
pub(super) struct IndexedImage {
    pub(super) verdict: Option<Arc<IndexedVerdict>>,
    /// `None`: it is deleted, or only cached.
    pub(super) place: Option<ImagePlace>,
}

pub(super) type ImagesOfProject = BTreeMap<RepositoryName, BTreeMap<Digest, IndexedImage>>;

/// The in-memory index of all findings.
#[derive(Debug, Default)]
pub(super) struct FindingIndex {
    pub(super) projects: BTreeMap<ScopeId, ImagesOfProject>,
    pub(super) texts: Texts,
    rows: usize,
    rows_by_project: HashMap<ScopeId, usize>,
    /// Rows that were replaced. Their texts may be unused.
    dropped: usize,
}

impl FindingIndex {
    /// Sets an image's verdict and position.
    pub(super) fn set(
        &mut self,
        (scope, repository, digest): (ScopeId, &RepositoryName, Digest),
        verdict: Option<&ScanVerdict>,
        place: Option<ImagePlace>,
    ) {
        let image = self.projects.entry(scope).or_default().entry(repository.clone()).or_default();
        let image = image.entry(digest).or_default();
        let old = image.verdict.take().map_or(0, |old| old.rows.len());
        (self.rows, self.dropped, image.place) = (self.rows - old, self.dropped + old, place);
        let own = self.rows_by_project.entry(scope).or_default();
        *own -= old;
        let Some(verdict) = verdict else { return };
        let most = if *own < SHARE_OF_ROWS { MAX_ROWS } else { MAX_ROWS / 4 * 3 };
        let has_room = self.rows + verdict.findings.len() <= most && self.texts.bytes <= MAX_TEXT;
        let texts = &mut self.texts;
        let rows = verdict.findings.iter().filter(|_| has_room).map(|finding| FindingRow {
            id: texts.intern(&finding.id),
            package: texts.intern(&finding.package),
            version: texts.intern(&finding.version),
            fixed: texts.intern(&finding.fixed),
            first_seen: u32::try_from(finding.first_seen.as_secs()).unwrap_or(u32::MAX),
            severity: finding.severity,
            score: finding.score,
            is_fixable: !finding.fixed.is_empty(),
        });
        let rows: Box<[_]> = rows.collect();
        let scanner = texts.intern(&verdict.scanner[..verdict.scanner.floor_char_boundary(100)]);
        let has_gaps = !verdict.gaps.is_empty();
        let mut indexed = IndexedVerdict { rows, counts: Default::default(), fixable: 0, scanner, has_gaps };
        for (severity, (all, with_fix)) in verdict.counts() {
            indexed.counts[severity as usize] = all;
            indexed.fixable = indexed.fixable.saturating_add(with_fix);
        }
        *own += indexed.rows.len();
        self.rows += indexed.rows.len();
        image.verdict = Some(Arc::new(indexed));
    }

    /// Whether the index should be rebuilt, because so much was replaced that many texts may be unused.
    pub(super) const fn is_worn(&self) -> bool {
        self.texts.bytes > MAX_TEXT / 2 && self.dropped > self.rows
    }
}
