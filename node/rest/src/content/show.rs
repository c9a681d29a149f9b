//! Conversion of repositories, artifacts and tags to their API form.

use api_types::content::{Accessory, AdditionLink, Artifact, Platform, Reference, Repository, Tag};
use api_types::{Time, number, time};
use artifacts::{ChartPart, LabelKind, accessory_kind};
use auth::policy::VisibleModel;
use protocol::Timestamp;
use protocol::view::ImmutableTags;
use scanning::ArtifactScans;
use storage::meta::{ArtifactView, RepositoryView, TagView};

use crate::icons;

/// A time, or never.
fn perhaps(at: Option<Timestamp>) -> Time {
    at.map_or(Time::NEVER, time)
}

fn project_id(model: VisibleModel<'_>, repository: &RepositoryView) -> i64 {
    model.project(&repository.name.project()).map_or(0, |project| project.settings.id.into())
}

pub(super) fn repository(model: VisibleModel<'_>, view: &RepositoryView) -> Repository {
    Repository {
        id: view.id.into(),
        project_id: project_id(model, view),
        name: view.name.to_string(),
        description: view.description.clone(),
        artifact_count: number(view.artifacts),
        pull_count: number(view.pulls),
        creation_time: Some(time(view.created)),
        update_time: time(view.updated),
    }
}

pub(super) fn tag(repository: &RepositoryView, artifact: &ArtifactView, view: &TagView, rules: &ImmutableTags) -> Tag {
    Tag {
        id: view.id.into(),
        repository_id: repository.id.into(),
        artifact_id: artifact.id.into(),
        name: view.name.to_string(),
        push_time: time(view.pushed),
        pull_time: perhaps(view.pulled),
        immutable: rules.rule_for(&repository.name, view.name.as_str()).is_some(),
    }
}

pub(super) fn accessory(repository: &str, subject: &ArtifactView, view: &ArtifactView) -> Accessory {
    let kind = accessory_kind(view.artifact_type.as_ref().map(protocol::MediaType::as_str));
    Accessory {
        id: view.id.into(),
        artifact_id: view.id.into(),
        subject_artifact_id: subject.id.into(),
        subject_artifact_digest: subject.digest.to_string(),
        subject_artifact_repo: repository.to_owned(),
        size: number(view.total),
        digest: view.digest.to_string(),
        kind: kind.to_owned(),
        icon: icons::digest_of(kind),
        creation_time: time(view.pushed),
    }
}

/// `report_type` is the media type that keys the scan overview.
pub(super) fn artifact(
    model: VisibleModel<'_>,
    artifact: artifacts::Artifact,
    scans: ArtifactScans,
    report_type: &str,
) -> Artifact {
    let artifacts::Artifact { view, repository, tags, immutable, described, accessories, labels, source_pushed } =
        artifact;
    let name = repository.name.to_string();
    let additions = match (described.is_image(), described.is_chart()) {
        (true, _) => vec!["build_history", "vulnerabilities"],
        (_, true) => ChartPart::ALL.map(ChartPart::name).into(),
        (false, false) if described.kind == "IMAGE" => vec!["vulnerabilities"],
        (false, false) => described.file_additions,
    };
    let link = (!additions.is_empty()).then(|| {
        let (project, path) = (repository.name.project_str(), repository.name.path().replace('/', "%252F"));
        let link = |digest: &str, addition: &str| AdditionLink {
            href: format!("/api/v2.0/projects/{project}/repositories/{path}/artifacts/{digest}/additions/{addition}"),
            absolute: false,
        };
        let sbom = scans.sbom.as_ref().map(|sbom| sbom.sbom_digest.as_str()).filter(|digest| !digest.is_empty());
        let own = additions.into_iter().map(|name| (name.to_owned(), link(&view.digest.to_string(), name)));
        own.chain(sbom.map(|digest| ("sboms".to_owned(), link(digest, "sbom")))).collect()
    });
    let reference = |child: artifacts::Child| Reference {
        parent_id: view.id.into(),
        child_id: child.id.into(),
        child_digest: child.digest.to_string(),
        platform: child.platform.map(platform),
        annotations: child.annotations,
        urls: child.urls.unwrap_or_default(),
    };
    let project = u32::try_from(project_id(model, &repository)).unwrap_or_default();
    let unread = described.media_type.is_empty();
    Artifact {
        id: view.id.into(),
        icon: icons::digest_of(&described.kind),
        kind: if unread { "UNKNOWN".to_owned() } else { described.kind },
        media_type: if unread { view.media_type.as_str().to_owned() } else { described.media_type },
        manifest_media_type: view.media_type.as_str().to_owned(),
        artifact_type: described.artifact_type.or_else(|| view.artifact_type.as_ref().map(|is| is.as_str().to_owned())),
        project_id: project_id(model, &repository),
        repository_id: repository.id.into(),
        digest: view.digest.to_string(),
        size: number(view.total),
        push_time: time(view.pushed),
        source_push_time: source_pushed.map(time),
        pull_time: perhaps(view.pulled),
        extra_attrs: (!described.extra.is_empty()).then(|| described.extra.into_iter().collect()),
        annotations: (!described.annotations.is_empty()).then_some(described.annotations),
        references: described.children.into_iter().map(reference).collect(),
        tags: tags.iter().map(|shown| tag(&repository, &view, shown, &immutable)).collect(),
        addition_links: link,
        labels: labels.iter().map(|one| LabelKind::answer(&one.is, one.scope.and(Some(project)))).collect(),
        scan_overview: scans.scan.map(|scan| [(report_type.to_owned(), scan)].into()),
        sbom_overview: scans.sbom,
        accessories: accessories.iter().map(|one| accessory(&name, &view, one)).collect(),
        inherited_accessories: Vec::new(),
        repository_name: name,
    }
}

fn platform(platform: artifacts::Platform) -> Platform {
    let artifacts::Platform { architecture, os, os_version, os_features, variant } = platform;
    Platform { architecture, os, os_version, os_features, variant }
}
