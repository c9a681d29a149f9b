//! Reads for walks over many images. Each asks several questions in one transaction, because opening a transaction and its
//! tables costs more than a lookup.

use protocol::record::{ScopeId, StoredRecord};
use protocol::selection::ATTACHMENT_SUFFIXES;
use protocol::view::{ProjectFacts, Topic};
use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::failure::Failure;
use super::listing::repository_name;
use super::records::Library;
use super::tables::{Kind, StoredRepository, View};
use super::{MetaStore, records, tables};
use crate::meta::rows::HeldRow;
use crate::meta::{ManifestLocation, MetaError, Page};

impl MetaStore {
    /// For each manifest, the heads of its topic that are no deletes, and whether an index names it.
    pub fn manifest_heads(
        &self,
        (scope, name): (ScopeId, &RepositoryName),
        digests: &[Digest],
    ) -> Result<Vec<(Vec<StoredRecord>, bool)>, MetaError> {
        self.read(|view| {
            let (numbers, records, kept, topics) = (view.numbers()?, view.records()?, view.kept()?, view.topics()?);
            let (library, parents) = (Library { numbers: &numbers, records: &records }, view.parents()?);
            let (at, mut found) = (view.named(name)?, Vec::with_capacity(digests.len()));
            for digest in digests {
                let topic = topics.number(&records::topic(&Topic::manifest(scope, name, digest)))?;
                let heads = topic.map_or(Ok(Vec::new()), |topic| kept.heads_of(topic, false, usize::MAX))?;
                let heads = heads.iter().map(|head| library.promised_id(&head.id)).collect::<Result<Vec<_>, _>>()?;
                found.push((heads, at.as_ref().map_or(Ok(false), |at| parents.any(&tables::item(at, digest)))?));
            }
            Ok(found)
        })
    }

    /// A page of a repository's manifests, stored or remote, by digest, each with its last pull.
    pub fn last_pulls(
        &self,
        name: &RepositoryName,
        after: Option<&Digest>,
        limit: usize,
    ) -> Result<Vec<(Digest, Option<Timestamp>)>, MetaError> {
        self.read(|view| {
            let Some(at) = view.named(name)? else { return Ok(Vec::new()) };
            let page = view.listed_page(&at, &ManifestLocation::BOTH, (after, limit), |_, _| Ok(true))?;
            Ok(page.items.into_iter().map(|(digest, row)| (digest, row.pulled)).collect())
        })
    }

    /// A page of a project's manifests, stored or remote, by repository and digest. Empty once the project has lost its
    /// name, so a long walk never enters a successor's repositories.
    pub fn project_manifests(
        &self,
        (scope, name): (ScopeId, &ProjectName),
        after: Option<&(RepositoryName, Digest)>,
        limit: usize,
    ) -> Result<Vec<(RepositoryName, Digest)>, MetaError> {
        self.read(|view| {
            let (own, mut found) = (view.project_number(&scope)?, Vec::new());
            let Some(project) = view.project_named(name)?.filter(|it| Some(*it) == own) else { return Ok(found) };
            let mut add = |name: RepositoryName, after: Option<&Digest>| -> Result<bool, Failure> {
                let at = StoredRepository { project, name };
                let page =
                    view.listed_page(&at, &ManifestLocation::BOTH, (after, limit - found.len()), |_, _| Ok(true));
                found.extend(page?.items.into_iter().map(|(digest, _)| (at.name.clone(), digest)));
                Ok(found.len() < limit)
            };
            if after.map_or(Ok(true), |(name, digest)| add(name.clone(), Some(digest)))? {
                let (names, prefix) = (view.named_repositories()?, format!("{name}/"));
                names.scan(prefix.as_bytes(), after.map(|(name, _)| name.path().as_bytes()), |path, _| {
                    let key = tables::join(&[prefix.as_bytes(), path]);
                    add(repository_name(&key).map_err(|why| names.damaged(&key, &why))?, None)
                })?;
            }
            Ok(found)
        })
    }

    /// The attachments of a manifest by cosign, the index under the referrers' fallback tag, and `limit` referrers.
    pub fn accessories_of(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        limit: usize,
    ) -> Result<Vec<Digest>, MetaError> {
        self.read(|view| {
            let (stem, mut found) = (subject.to_string().replace(':', "-"), Vec::new());
            let Some(at) = view.named(name)? else { return Ok(found) };
            if view.tags()?.any(&tables::join(&[&tables::repository(&at), stem.as_bytes()]))? {
                for tag in ATTACHMENT_SUFFIXES.iter().filter_map(|suffix| format!("{stem}{suffix}").parse::<Tag>().ok())
                {
                    found.extend(view.artifact(name, &Reference::Tag(tag))?.map(|artifact| artifact.digest));
                }
            }
            found.extend(view.referring_page(name, subject, &Page { after: None, limit })?.items);
            Ok(found)
        })
    }

    /// Whether this site serves all live manifests of a repository, and all their blobs. It reads three rows for each
    /// distinct blob, and none for a manifest.
    pub fn is_fully_stored(&self, name: &RepositoryName) -> Result<bool, MetaError> {
        self.read(|view| {
            let Some(at) = view.named(name)? else { return Ok(false) };
            if view.absent()?.any(&tables::join(&[name.as_str().as_bytes(), b"\0"]))? {
                return Ok(false);
            }
            let (pins, links, held) = (view.pins()?, view.links()?, view.held()?);
            let (prefix, mut end) = (tables::repository(&at), vec![u8::MAX]);
            while let Some(pin) = pins.last_below(&prefix, &end)? {
                let (blob, _) =
                    tables::split_digest(&pin).ok_or_else(|| pins.damaged(&pin, "the digest can't be read"))?;
                end = blob.to_key();
                if !links.has(&tables::item(&at, &blob))? || held.promised::<HeldRow>(&end)?.blob.quarantined.is_some()
                {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }

    /// For each digest, whether a repository of the project holds it, and it is not in quarantine.
    pub fn are_served(&self, project: &ScopeId, digests: &[Digest]) -> Result<Vec<bool>, MetaError> {
        self.read(|view| {
            let (held, mut found) = (view.held()?, view.are_in_project(digests, project)?);
            for (digest, is_served) in digests.iter().zip(&mut found).filter(|(_, is_held)| **is_held) {
                *is_served = held.get::<HeldRow>(&digest.to_key())?.is_some_and(|row| row.blob.quarantined.is_none());
            }
            Ok(found)
        })
    }
}

impl View {
    /// For each digest, whether a repository of the project holds it.
    pub(super) fn are_in_project(&self, digests: &[Digest], scope: &ScopeId) -> Result<Vec<bool>, Failure> {
        let (holders, mut found) = (self.holders()?, vec![false; digests.len()]);
        let name = self.facts()?.get::<ProjectFacts>(&scope.0)?.and_then(|facts| facts.name);
        let Some((project, name)) = self.project_number(scope)?.zip(name) else { return Ok(found) };
        for (digest, is_there) in digests.iter().zip(&mut found) {
            for kind in [Kind::Blob, Kind::Manifest] {
                // The project's repository names are contiguous.
                let below = tables::join(&[&tables::holders(digest, kind), name.as_str().as_bytes(), b"/"]);
                holders.scan(&below, None, |rest, _| {
                    *is_there = rest.ends_with(&project.key());
                    Ok(!*is_there)
                })?;
                if *is_there {
                    break;
                }
            }
        }
        Ok(found)
    }
}
