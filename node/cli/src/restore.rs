//! `portolan recycle-bin restore`, and the words for all that goes or comes back with an image.

use api_types::Received;
use api_types::deleted::{DeletedContent, DeletedItems, RestoredContent};
use api_types::history::VersionReq;
use clap::Args;
use model::TypedImage;
use serde_json::json;

use super::Session;
use super::connection::{Connection, LONG};
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::format::count;
use super::record::parse_repository;
use super::transport::segment;

/// The most tags or labels that a sentence names.
const MAX_NAMES: usize = 20;

/// The digits of a digest that tables show.
const SHORT_DIGEST: usize = 12;

/// Undo the last delete of an image, a tag or a repository, with all that it took.
#[derive(Debug, Args)]
pub(super) struct Restore {
    /// `library/app:latest`, `library/app@sha256:…`, or `library/app` for a repository that was deleted whole. A digest may be
    /// shortened to 12 digits, and needs no repository if the recycle bin lists it.
    #[arg(value_name = "REPOSITORY[:TAG|@DIGEST]")]
    name: String,
    /// Copy the image from the deleted project with this ID (see `portolan recycle-bin list`) into the project that has
    /// its name now.
    #[arg(long, value_name = "ID")]
    from: Option<String>,
}

impl Restore {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        let request = request(&with_repository(&node, &self.name)?)?;
        let query = self.from.as_ref().map(|id| format!("?deleted_project={}", segment(id))).unwrap_or_default();
        let Received::<RestoredContent> { typed: outcome, json: mut data } =
            node.call(&format!("/api/v2.0/mesh/node/undelete{query}"), &request, LONG)?;
        data["repository"] = json!(request.repository);
        if let Some(tag) = &request.tag {
            data["tag"] = json!(tag);
        }
        session.terminal.answer(&outcome_text(&request, &outcome), &data)?;
        if let Some(tags) = names("tag", "tags", &outcome.taken_tags) {
            session.terminal.warn(&format!("not restored, because another image has had the name since: {tags}"));
        }
        for warning in &outcome.warnings {
            session.terminal.warn(warning);
        }
        if let Some(missing) = outcome.not_here {
            session.terminal.warn(&format!(
                "this site lacks {missing} of the image's parts; see whether another site has them: portolan why stored {}",
                self.name
            ));
        }
        Ok(Exit::Ok)
    }
}

/// Completes a digest that comes without a repository, from the recycle bin. Any other name stays as it is.
fn with_repository(node: &Connection, name: &str) -> Result<String, Failure> {
    let hex = name.trim().trim_start_matches("sha256:");
    if hex.len() < SHORT_DIGEST || !hex.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(name.to_owned());
    }
    let list: DeletedContent = node.get("/api/v2.0/mesh/node/deleted?limit=10000")?;
    let names = list.images.iter().map(|image| format!("{}@{}", image.repository, image.digest));
    match Vec::from_iter(names.filter(|name| name.contains(&format!(":{hex}")))).as_slice() {
        [one] => Ok(one.clone()),
        [] => Err(Failure::new(Code::NotFound, format!("no image in this site's recycle bin has the digest {name}"))
            .next("portolan recycle-bin list")),
        several => Err(Failure::new(Code::Usage, format!("several images have that digest: {}", several.join(" ")))
            .next("REPOSITORY@DIGEST")),
    }
}

fn request(name: &str) -> Result<VersionReq, Failure> {
    let typed = TypedImage::parse(name);
    let mut request = VersionReq { repository: Some(parse_repository(typed.name)?), ..VersionReq::default() };
    match (typed.digest, typed.tag) {
        (Some(digest), _) => match digest.parse() {
            Ok(digest) => request.digest = Some(digest),
            Err(_) => request.short_digest = Some(digest.rsplit(':').next().unwrap_or_default().to_owned()),
        },
        (None, Some(tag)) => {
            let invalid = |error| Failure::new(Code::Usage, format!("{tag:?} is not a valid tag: {error}"));
            request.tag = Some(tag.parse().map_err(invalid)?);
        }
        (None, None) => {}
    }
    Ok(request)
}

fn outcome_text(request: &VersionReq, outcome: &RestoredContent) -> String {
    let repository = request.repository.as_ref().map(ToString::to_string).unwrap_or_default();
    let mut items = items_text(&outcome.restored);
    let headline = match (&request.tag, &outcome.digest) {
        (Some(tag), Some(digest)) => format!("{repository}:{tag} points to {digest}"),
        (None, Some(digest)) => format!("{repository}@{digest} is restored"),
        (_, None) => format!("{repository} is restored"),
    };
    if outcome.images > 0 {
        items.insert(0, count(outcome.images, "image", "images"));
    }
    if items.is_empty() { format!("{headline}\n") } else { format!("{headline}\nbrought back: {}\n", items.join(", ")) }
}

/// One phrase for each kind of item.
pub(super) fn items_text(items: &DeletedItems) -> Vec<String> {
    let counted = |list: &[_], one, many| (!list.is_empty()).then(|| count(list.len() as u64, one, many));
    let phrases = [
        names("tag", "tags", &items.tags),
        counted(&items.platforms, "platform", "platforms"),
        counted(&items.signatures, "signature", "signatures"),
        counted(&items.referrers, "other referrer", "other referrers"),
        names("label", "labels", &items.labels),
        items.more.then(|| "and more".to_owned()),
    ];
    phrases.into_iter().flatten().collect()
}

fn names(one: &str, many: &str, names: &[String]) -> Option<String> {
    let shown = names.get(..MAX_NAMES).unwrap_or(names).join(" ");
    match names.len() {
        0 => None,
        1 => Some(format!("the {one} {shown}")),
        all if all > MAX_NAMES => Some(format!("the {many} {shown} and {} more", all - MAX_NAMES)),
        _ => Some(format!("the {many} {shown}")),
    }
}

#[cfg(test)]
mod tests {
    use protocol::Digest;

    use super::*;

    #[test]
    fn name_selects_a_tag_a_digest_or_the_repository() {
        let digest = Digest::sha256(b"x");
        for (name, expected) in [
            ("a/b:1".to_owned(), json!(["1", null, null])),
            (format!("a/b:1@{digest}"), json!([null, digest, null])),
            ("a/b@sha256:2d711642b726".to_owned(), json!([null, null, "2d711642b726"])),
            ("a/b@2d711642b726".to_owned(), json!([null, null, "2d711642b726"])),
            ("a/b".to_owned(), json!([null, null, null])),
        ] {
            let request = request(&name).unwrap();
            assert_eq!(json!([request.tag, request.digest, request.short_digest]), expected, "{name}");
        }
        assert_eq!(request("a/b:v 1").unwrap_err().code, Code::Usage);
    }
}
