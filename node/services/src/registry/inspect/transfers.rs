//! The recent downloads of this node, each with the image that it belongs to.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use protocol::{Digest, Reference, RepositoryName, Tag};
use wire::inspect::TransferList;

use crate::fetch::TransferSubject;
use crate::policy::AdminPermit;
use crate::registry::{InternalFault, Registry, ShelfError};
use ground::workers::breathe;

/// Which downloads are asked for.
#[derive(Clone, Debug)]
pub struct TransferFilter {
    /// Those for one repository.
    pub repository: Option<RepositoryName>,
    /// Those of one blob or manifest, and of the parts of that manifest.
    pub digest: Option<Digest>,
    /// Most downloads in the answer.
    pub limit: usize,
}

/// What people call a manifest.
#[derive(Clone, Debug, Default)]
struct Label {
    /// Its tag, or else that of its index.
    tag: Option<Tag>,
    /// An index that names it.
    index: Option<Digest>,
}

impl Registry {
    /// Recent downloads, newest first. Those of a deleted project are left out, also when another one has its name.
    ///
    /// # Errors
    /// [`ShelfError::UnknownRepository`] when the filter names a project that does not exist.
    pub async fn transfers(&self, _permit: &AdminPermit, filter: &TransferFilter) -> Result<TransferList, ShelfError> {
        let scope = |name: &RepositoryName| self.directory.read(|book| Some(book.project(&name.project())?.scope));
        if filter.repository.as_ref().is_some_and(|name| scope(name).is_none()) {
            return Err(ShelfError::UnknownRepository);
        }
        let names = filter.repository.as_ref().map(|name| self.names_of(name));
        let (found, since) =
            self.fetch.transfers(|it| names.as_ref().is_none_or(|names| names.contains(&it.repository)));
        let (mut labels, mut list) = (BTreeMap::new(), TransferList { transfers: Vec::new(), more: false, since });
        for record in found {
            let TransferSubject { project, repository, digest, image, .. } = &record.subject;
            if *project != scope(repository) {
                continue;
            }
            let (manifest, Label { tag, index }) = match image {
                None => (None, Label::default()),
                Some(Reference::Tag(tag)) => (None, Label { tag: Some(tag.clone()), index: None }),
                Some(Reference::Digest(manifest)) => match labels.entry((repository.clone(), *manifest)) {
                    Entry::Occupied(known) => (Some(*manifest), Label::clone(known.get())),
                    Entry::Vacant(new) => {
                        (Some(*manifest), new.insert(self.label(repository, manifest).await?).clone())
                    }
                },
            };
            if filter.digest.is_some() && ![*digest, manifest, index].contains(&filter.digest) {
                continue;
            }
            if list.transfers.len() == filter.limit {
                list.more = true;
                break;
            }
            let by_digest = || manifest.map(|manifest| format!("{repository}@{manifest}"));
            list.transfers.push(record.shown(tag.map(|tag| format!("{repository}:{tag}")).or_else(by_digest)));
        }
        Ok(list)
    }

    async fn label(&self, name: &RepositoryName, manifest: &Digest) -> Result<Label, InternalFault> {
        breathe().await;
        let (meta, place) = (self.store.meta(), self.mirror.place(name));
        let cached_index = || self.mirror.naming(place.as_ref()?, manifest, 1).pop();
        let index = meta.named_by(name, manifest).await?.or_else(cached_index);
        for digest in [Some(*manifest), index].into_iter().flatten() {
            let pushed = meta.tags_of(name, &digest, 1).await?.pop().map(|tag| tag.name);
            if let Some(tag) = pushed.or_else(|| self.mirror.tag_of(place.as_ref()?, &digest)) {
                return Ok(Label { tag: Some(tag), index });
            }
        }
        Ok(Label { tag: None, index })
    }
}
