//! The facts about a manifest at this site. State: a cache of the facts read since the last commit.
//!
//! Any commit invalidates the whole cache. That needs no dependency tracking, and reading facts again takes only a few
//! lookups, because signature checks stay cached.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use auth::policy::rights::matches;
use cache::ProxiedRepository;
use content::ManifestError;
use protocol::record::governed::GateMode;
use protocol::{Digest, Manifest, RepositoryName};
use storage::meta::StoredManifest;

use crate::Gates;
use crate::content::{ContentClass, is_runnable, why_unscannable};
use crate::evidence::Attachment;
use crate::memo::Memo;
use crate::rules::ProjectRules;
use crate::verdicts::SiteVerdict;

/// The most indexes above one manifest that are examined.
const MAX_INDEXES: usize = 256;

/// A repository with the rules of its project.
#[derive(Debug)]
pub(super) struct GuardedRepository {
    pub(super) rules: Arc<ProjectRules>,
    /// The full name, if a proxy cache has two for it.
    pub(super) repository: RepositoryName,
    pub(super) proxy: Option<ProxiedRepository>,
}

impl GuardedRepository {
    pub(super) fn new(rules: Arc<ProjectRules>, repository: &RepositoryName, proxy: Option<ProxiedRepository>) -> Self {
        let repository = proxy.as_ref().map_or(repository, |proxied| &proxied.repository).clone();
        Self { rules, repository, proxy }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &RepositoryName> {
        std::iter::once(&self.repository).chain(self.proxy.iter().flat_map(|place| &place.short))
    }

    fn meets(&self, pattern: &str) -> bool {
        self.names().any(|name| matches(pattern, name.path()))
    }

    /// The positions of the gates that apply here.
    pub(super) fn gates(&self) -> impl Iterator<Item = usize> {
        let gates = self.rules.gates.iter().map(|applied| &applied.gate.repositories).enumerate();
        let covers =
            |it: &String| self.proxy.as_ref().map_or_else(|| self.meets(it), |place| place.is_restricted_by(it));
        gates.filter(move |(_, patterns)| patterns.is_empty() || patterns.iter().any(covers)).map(|(at, _)| at)
    }

    /// Whether a passing manifest of this class admits its blobs although a refused image names them. Any blob can be
    /// labelled a signature, which no gate evaluates, or an artifact, which needs no verdict.
    pub(super) fn opens_any_blob(&self, class: ContentClass) -> bool {
        match class {
            ContentClass::Index | ContentClass::Image => true,
            ContentClass::Evidence => false,
            ContentClass::Artifact => self.gates().all(|gate| self.rules.gates[gate].gate.severity.is_none()),
        }
    }

    /// Whether any of its gates can refuse a pull.
    pub(super) fn is_enforced(&self) -> bool {
        self.gates().any(|gate| self.rules.gates[gate].gate.mode == GateMode::Enforce)
    }
}

/// The commit count, the model version, and the generation of facts that change without a commit.
type Stamp = (u64, u64, u64);

pub(super) type FactsMemo = Memo<(RepositoryName, Digest), (Stamp, Arc<ManifestFacts>), { 16 << 20 }>;

/// The facts about a manifest that gates and denials evaluate.
#[derive(Debug)]
pub(super) struct ManifestFacts {
    pub(super) class: ContentClass,
    /// Whether a runtime would unpack its layers. That is also true of cosign's tags and buildx's attestations.
    pub(super) is_runnable: bool,
    /// The reason for which Trivy can't read it.
    pub(super) unscannable: Option<&'static str>,
    /// Its digest, then those of the indexes whose bytes name it, directly or through another index.
    pub(super) digests: Vec<Digest>,
    /// The first denied digest among its own, its blobs and the indexes above it.
    pub(super) denied: Option<Digest>,
    pub(super) blobs: Vec<Digest>,
    pub(super) children: Vec<Digest>,
    /// The attachments of all `digests`.
    pub(super) attachments: Vec<Attachment>,
    pub(super) verdicts: Vec<SiteVerdict>,
    /// The positions of the gates and of the exceptions that apply to its repository.
    pub(super) gates: Vec<usize>,
    pub(super) exceptions: Vec<usize>,
    /// Whether its blobs were recorded as those of a passing image.
    pub(super) is_noted: AtomicBool,
}

impl ManifestFacts {
    fn weight(&self) -> usize {
        let digests = self.digests.len() + self.blobs.len() + self.children.len() + 4 * self.attachments.len();
        let findings = self.verdicts.iter().map(|one| one.verdict.findings.len()).sum::<usize>();
        let checks = self.attachments.iter().flat_map(|one| &one.checked).map(|one| one.weight).sum::<usize>();
        1024 + checks + digests * size_of::<Digest>() + findings * 256 + self.exceptions.len() * 8
    }
}

impl Gates {
    /// The facts of a manifest; `None` if it is not at this site. `served` stands in for one that a full cache did not keep.
    pub(super) async fn facts(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        served: Option<&StoredManifest>,
    ) -> Result<Option<Arc<ManifestFacts>>, ManifestError> {
        // Read before the facts: a commit meanwhile makes them stale at once.
        let commits = *self.store.meta().commits().borrow();
        let stamp = (commits, at.rules.version, self.state.generation.load(Ordering::SeqCst));
        let key = (at.repository.clone(), *digest);
        if let Some((_, facts)) = self.state.facts.get(&key).filter(|(of, _)| *of == stamp) {
            return Ok(Some(facts));
        }
        let reads_signatures = at.rules.reads_signatures();
        let Some(facts) = self.read_facts(at, digest, served, reads_signatures).await? else {
            return Ok(None);
        };
        let facts = Arc::new(facts);
        self.state.facts.put(key, (stamp, Arc::clone(&facts)), facts.weight());
        Ok(Some(facts))
    }

    /// Reads the facts from the store.
    #[base::boxed]
    pub(super) async fn read_facts(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        served: Option<&StoredManifest>,
        with_signatures: bool,
    ) -> Result<Option<ManifestFacts>, ManifestError> {
        let manifest = match (self.manifest_here(&at.repository, digest).await?, served) {
            (Some(manifest), _) => manifest,
            (None, Some(served)) => Manifest::parse(&served.bytes, Some(&served.media_type))?,
            (None, None) => return Ok(None),
        };
        let (rules, class) = (&at.rules, ContentClass::of(&manifest));
        let blobs: Vec<_> = manifest.blobs().map(|blob| blob.digest).collect();
        let children = manifest.children().iter().map(|child| child.digest).collect();
        let (is_runnable, unscannable) = (is_runnable(&manifest), why_unscannable(&manifest));
        drop(manifest);
        let gates: Vec<_> = if class == ContentClass::Evidence { Vec::new() } else { at.gates().collect() };
        let is_evaluated = with_signatures || !gates.is_empty();
        let (digests, claimed) = self.indexes_above(at, digest, is_evaluated).await?;
        let denied = claimed.iter().chain(&blobs).find(|one| rules.denied.contains_key(one)).copied();
        let mut attachments = Vec::new();
        if with_signatures && class != ContentClass::Evidence {
            for subject in &digests {
                attachments.extend(self.attachments(at, subject).await?);
            }
        }
        let mut verdicts = Vec::new();
        if class == ContentClass::Image && gates.iter().any(|gate| rules.gates[*gate].gate.severity.is_some()) {
            verdicts = self.verdicts_of(rules.scope, &at.repository, digest)?;
        }
        let exceptions =
            rules.exceptions.iter().enumerate().filter(|(_, it)| !gates.is_empty() && at.meets(&it.repository));
        let (exceptions, is_noted) = (exceptions.map(|(at, _)| at).collect(), AtomicBool::new(false));
        Ok(Some(ManifestFacts {
            class,
            is_runnable,
            unscannable,
            digests,
            denied,
            blobs,
            children,
            attachments,
            verdicts,
            gates,
            exceptions,
            is_noted,
        }))
    }

    /// A manifest and the indexes above it: those whose bytes prove that (if `proves`), and those that records claim. A
    /// site could claim that a signed index names its own image.
    pub(super) async fn indexes_above(
        &self,
        at: &GuardedRepository,
        digest: &Digest,
        proves: bool,
    ) -> Result<(Vec<Digest>, Vec<Digest>), ManifestError> {
        let (mut proven, mut claimed, mut next) = (vec![*digest], vec![*digest], 0);
        while let Some(child) = claimed.get(next).copied().filter(|_| claimed.len() <= MAX_INDEXES) {
            next += 1;
            let mut parents = self.store.meta().parents_of(&at.repository, &child, MAX_INDEXES)?;
            parents.extend(at.proxy.iter().flat_map(|place| self.cache.naming(place, &child, MAX_INDEXES)));
            for parent in parents {
                if proves && proven.contains(&child) && !proven.contains(&parent) {
                    let index = self.manifest_here(&at.repository, &parent).await?;
                    let names_it = index.is_some_and(|index| index.children().iter().any(|it| it.digest == child));
                    proven.extend(names_it.then_some(parent));
                    base::workers::yield_now().await;
                }
                if !claimed.contains(&parent) {
                    claimed.push(parent);
                }
            }
        }
        Ok((proven, claimed))
    }
}
