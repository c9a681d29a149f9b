//! Tag overrides as a governed kind.

use std::collections::BTreeSet;

use api_types::release::{TagOverrideInfo, TagOverrideReq};
use auth::policy::Resource;
use gates::EvidenceSource;
use model::{ModelError, ModelSnapshot, StoredItem as _, TextRules};
use protocol::placement::{PlacedSite, bind_names};
use protocol::record::governed::TagOverride;
use protocol::record::{RecordKind, ScopeId};
use protocol::selection::attachment_subject;
use protocol::{Reference, RepositoryName, Tag};
use resources::FieldInput::{Count, Switch, Text};
use resources::{
    FieldSpec, GovernedResource, ItemContext, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    SecretRules, assign, check_short_name, invalid,
};
use site::SiteFilter;

use crate::Placement;

/// Tag overrides.
#[derive(Debug)]
pub struct TagOverrideKind;

/// A change of an override.
#[derive(Debug)]
pub struct TagOverrideChange {
    request: TagOverrideReq,
    /// The sites of the mesh, if the request has a new selector.
    members: Vec<PlacedSite>,
}

impl From<TagOverrideReq> for TagOverrideChange {
    fn from(request: TagOverrideReq) -> Self {
        Self { request, members: Vec::new() }
    }
}

pub(super) fn parse_selector(text: &str) -> Result<SiteFilter, ModelError> {
    TextRules::name("the selector", 1024).check(text)?;
    SiteFilter::parse(text).map_err(|why| invalid(why.to_string()))
}

/// Whether two selectors differ at most in their order.
pub(super) fn is_same_selector(one: &str, other: &str) -> bool {
    BTreeSet::from_iter(one.split(',').map(str::trim)) == BTreeSet::from_iter(other.split(',').map(str::trim))
}

pub(super) fn to_response(item: &TagOverride) -> TagOverrideInfo {
    let TagOverride { id, name, repository, tag, digest, sites, priority, hold, created, updated, .. } = item.clone();
    let (digest, [creation_time, update_time]) =
        (digest.map(|it| it.to_string()).unwrap_or_default(), [created, updated].map(api_types::time));
    TagOverrideInfo { id, name, repository, tag, digest, sites, priority, hold, creation_time, update_time }
}

impl GovernedResource for TagOverrideKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::TAG_OVERRIDE,
        noun: "tag override",
        access: KindAccess::Project(Resource::Metadata),
        limit: 256,
        routes: KindRoutes {
            path: "/mesh/projects/{project_name_or_id}/tag-overrides/{override_id}",
            tag: "tagOverride",
            filters: &["name"],
            list: ("listTagOverrides", "List the tags of a project that differ by site."),
            create: Some(("createTagOverride", "Make some sites serve another version of a tag.")),
            get: ("getTagOverride", "Show a tag override."),
            update: ("updateTagOverride", "Change a tag override."),
            delete: Some(("deleteTagOverride", "End a tag override.")),
        },
        commands: Some(KindCommands {
            word: "override",
            section: "overrides",
            about: "Manage tags that differ by site, as `tag move --at` makes them",
            columns: &[
                ("NAME", "/name"),
                ("REPOSITORY", "/repository"),
                ("TAG", "/tag"),
                ("SITES", "/sites"),
                ("PRIORITY", "/priority"),
                ("HOLD", "/hold"),
                ("DIGEST", "/digest"),
            ],
            fields: &[
                FieldSpec::new("repository", Text("NAME"), "The repository, without the project").required(),
                FieldSpec::new("tag", Text("TAG"), "The tag").required(),
                FieldSpec::new("digest", Text("DIGEST"), "The version that the sites serve").required(),
                FieldSpec::new("sites", Text("SELECTOR"), "The sites").flag("at").required(),
                FieldSpec::new("priority", Count, "The higher one wins, unless another has the site's exact name"),
                FieldSpec::new("hold", Switch, "Keep it when the whole tag moves to its version, or back from it"),
            ],
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-override", "repository": "example", "tag": "example-tag", "sites": "example-site",
            "digest": "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;
    const ADMINISTRATORS_ONLY: Option<&'static str> = Some("it spends the disks and lines of other sites");

    type Service = Placement;
    type Item = TagOverride;
    type Create = TagOverrideReq;
    type Update = TagOverrideReq;
    type Change = TagOverrideChange;
    type Answer = TagOverrideInfo;

    async fn before_save(placement: &Placement, old: Option<&TagOverride>, change: &mut TagOverrideChange) {
        if change.request.sites.as_ref().is_some_and(|sites| old.is_none_or(|old| old.sites != *sites)) {
            change.members = placement.content.placement_view().await.sites().to_vec();
        }
    }

    fn apply(change: &TagOverrideChange, item: &mut TagOverride) -> Result<(), ModelError> {
        let TagOverrideChange { request: change, members } = change;
        assign(&mut item.name, &change.name);
        assign(&mut item.repository, &change.repository);
        assign(&mut item.tag, &change.tag);
        assign(&mut item.sites, &change.sites);
        // Only administrators get here. One who sets the rank means it to count.
        item.yields &= change.priority.is_none_or(|priority| priority == item.priority);
        assign(&mut item.priority, &change.priority);
        assign(&mut item.hold, &change.hold);
        let digest =
            change.digest.as_deref().map(str::parse).transpose().map_err(|why| invalid(format!("digest: {why}")))?;
        item.digest = Some(digest.or(item.digest).ok_or_else(|| invalid("a tag override needs a digest"))?);
        item.tag.parse::<Tag>().map_err(|why| invalid(format!("tag: {why}")))?;
        check_short_name("an override's name", &item.name)?;
        parse_selector(&item.sites)?;
        bind_names(item, members);
        Ok(())
    }

    fn check(context: &ItemContext<'_>, _: Option<&TagOverride>, new: &TagOverride) -> Result<(), ModelError> {
        let project =
            context.scope.and_then(|scope| context.snapshot.project_of(&scope)).ok_or(ModelError::Absent("project"))?;
        let name: RepositoryName = format!("{}/{}", project.name, new.repository)
            .parse()
            .map_err(|why| invalid(format!("repository: {why}")))?;
        if project.proxied.is_some() || attachment_subject(&new.tag).is_some() {
            return Err(invalid("the tags of proxy caches and of signatures can't differ by site"));
        }
        let immutable = projects::immutable_in(context.snapshot, &project.name);
        immutable.rule_for(&name, &new.tag).map_or(Ok(()), |rule| {
            Err(ModelError::InUse(format!("{name}:{} is immutable by the rule {rule}", new.tag)))
        })
    }

    fn in_use(_: &ModelSnapshot, _: &TagOverride) -> Option<String> {
        None
    }

    async fn show(_: &Placement, item: &TagOverride, _: Option<u32>) -> Result<TagOverrideInfo, ModelError> {
        Ok(to_response(item))
    }

    fn property<'a>(item: &'a TagOverride, key: &str) -> Option<ItemProperty<'a>> {
        (key == "repository").then_some(ItemProperty::Text(&item.repository))
    }

    async fn warning(placement: &Placement, scope: Option<ScopeId>, id: u32) -> Option<String> {
        let (project, item) =
            placement.model.read(|it| it.project_of(&scope?).cloned().zip(TagOverride::get(it, scope, id)))?;
        let (name, digest) = (format!("{}/{}", project.name, item.repository).parse().ok()?, item.digest?);
        let exists = placement.content.lists(&name, &Reference::Digest(digest)).ok()?;
        if !exists {
            return Some(format!("{name} has no image {digest}, so no site can change over to it"));
        }
        if let Some(why) = placement.refusal_to_release(&name, digest, EvidenceSource::Local).await.ok()? {
            return Some(format!("no site changes over to {digest}: {why}"));
        }
        let own = placement.registry.newest_version(&name, &item.tag.parse().ok()?).ok()?;
        own.is_none().then(|| format!("there is no tag {name}:{}", item.tag))
    }
}
