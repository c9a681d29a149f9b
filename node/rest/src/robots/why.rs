//! Explanations of access decisions: the account's rights, and then a rehearsal of its request.

use api_types::mesh::{Why, WhyRefusal, WhyStep};
use auth::RepositoryAction;
use auth::policy::{AccessTarget, Explanation, PULL, Permission, Verb, permission_of};
use http::StatusCode;
use protocol::{ProjectName, Reference, RepositoryName};
use server::v2::rehearsal::Rehearsal;
use server::{Response, read_only};

use crate::error::Error;
use crate::request::ApiRequest;
use crate::route::Need;
use crate::{content, error, request, table};

pub(crate) async fn answer(req: &ApiRequest<'_>) -> Result<Response, Error> {
    let who = req.logged_in()?;
    let query = req.call.query()?;
    let needed = |name: &'static str| {
        let text = query.one(name)?.filter(|text| !text.is_empty());
        text.ok_or_else(|| error::bad_request(format!("{name} in query is needed")))
    };
    let (action, image) = (needed("action")?, needed("image")?);
    let permission = permission(action)?;
    let place = Place::read(image)?;
    let name = query.one("principal")?.filter(|name| !name.is_empty());
    let name = name.unwrap_or_else(|| who.name());
    let explain = || {
        let found = req.call.services().projects.explain_right(who, name, permission, place.on());
        found.map_err(|denied| request::refused(req.call, denied))
    };
    let mut found = explain()?;
    let reference = reference_of(req, &place, image)?;
    let client_action = CLIENT_ACTIONS.into_iter().find(|action| permission_of(*action) == permission);
    let request = client_action.and_then(|action| {
        let repository = place.repository_for(action)?;
        let is_own = found.account == Some(who.kind());
        let account = if is_own { who.clone() } else { found.stand_in(name, action, &repository)? };
        Some((action, repository, account))
    });
    let mut rights_only = false;
    let refusal = match request {
        Some((action, repository, account)) => {
            let mut rehearsal = Rehearsal::new(req.call, account, &repository, reference.as_ref());
            if action == RepositoryAction::Pull && !found.allowed {
                rehearsal.visit().await;
                found = explain()?;
            }
            let is_short_name = matches!(place, Place::Repository(_)) && !image.contains('/');
            let outcome = if found.allowed { Box::pin(rehearsal.run(action, is_short_name)).await } else { Ok(()) };
            found.steps.append(&mut rehearsal.steps);
            rights_only = found.allowed && outcome.is_ok() && !rehearsal.sees_content;
            outcome.err()
        }
        None if found.allowed && only_changes(permission) => read_only::refusal_of_change(req.call, false),
        None => None,
    };
    let refusal = refusal.map(|error| refuse(&mut found, error)).transpose()?;
    let steps = found.steps.into_iter().map(|step| WhyStep { rule: step.rule.to_owned(), outcome: step.outcome });
    ApiRequest::json(&Why {
        principal: name.to_owned(),
        action: action.to_owned(),
        image: image.to_owned(),
        allowed: found.allowed,
        steps: steps.collect(),
        refusal,
        rights_only,
    })
}

const CLIENT_ACTIONS: [RepositoryAction; 3] =
    [RepositoryAction::Pull, RepositoryAction::Push, RepositoryAction::Delete];

/// Adds the error of a rehearsal to an explanation. A fault of the node explains nothing, and fails the request.
fn refuse(found: &mut Explanation, error: server::error::Error) -> Result<WhyRefusal, Error> {
    if error.status() == StatusCode::INTERNAL_SERVER_ERROR {
        return Err(Error(error));
    }
    found.refuse(error.message());
    let code = error.entries().first().map_or("", |entry| entry.code);
    Ok(WhyRefusal { status: error.status().as_u16(), code: code.to_owned(), message: error.message().to_owned() })
}

/// Whether read-only mode refuses all that a permission allows.
fn only_changes(permission: Permission) -> bool {
    let mut routes = table::all().iter().filter(|route| route.need == Need::Project(permission));
    matches!(permission.action, Verb::Create | Verb::Update | Verb::Delete)
        && !routes.any(|route| route.works_when_read_only())
}

fn permission(action: &str) -> Result<Permission, Error> {
    let of_words = || action.split_once(':').and_then(|(resource, verb)| Permission::from_words(resource, verb));
    let permission = RepositoryAction::from_word(action).map(permission_of).or_else(of_words);
    permission.ok_or_else(|| error::bad_request("action must be pull, push, delete, or RESOURCE:ACTION"))
}

/// The digest of an image, or else its tag. Only a caller who may pull from the repository gets a short digest completed.
fn reference_of(req: &ApiRequest<'_>, place: &Place, image: &str) -> Result<Option<Reference>, Error> {
    let text = model::TypedImage::parse(image).reference().filter(|text| content::is_reference(text));
    match (place, text) {
        (Place::Repository(name), Some(text)) if req.permit_repository(PULL, name).is_ok() => {
            content::pasted_reference(req, name, text).map(Some)
        }
        (_, text) => Ok(text.and_then(|text| text.parse().ok())),
    }
}

/// The target of an image name: a repository, or only a project.
enum Place {
    Project(ProjectName),
    Repository(RepositoryName),
}

impl Place {
    fn read(image: &str) -> Result<Self, Error> {
        let bare = model::TypedImage::parse(image).name;
        // A name with a tag is an image, even if it has only one part.
        let project = || bare.parse().ok().filter(|_| bare == image && !bare.contains('/')).map(Self::Project);
        let repository = || bare.parse().ok().map(Self::Repository);
        let place = project().or_else(repository);
        place.ok_or_else(|| {
            error::bad_request("image must be a project, or project/repository with an optional :tag or @digest")
        })
    }

    /// The repository of a rehearsal. A change in a project is rehearsed in a new one, and a pull needs an image.
    fn repository_for(&self, action: RepositoryAction) -> Option<RepositoryName> {
        match self {
            Self::Repository(name) => Some(name.clone()),
            Self::Project(_) if action == RepositoryAction::Pull => None,
            Self::Project(name) => format!("{name}/new-repository").parse().ok(),
        }
    }

    const fn on(&self) -> AccessTarget<'_> {
        match self {
            Self::Project(name) => AccessTarget::Project(name),
            Self::Repository(name) => AccessTarget::Repository(name),
        }
    }
}

#[cfg(test)]
mod tests {

    use auth::policy::Resource;

    use super::*;

    #[test]
    fn images_are_named_as_people_name_them() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for image in ["shop/till/app", "shop/till/app:1.0", &format!("shop/till/app:1.0@{digest}")] {
            let place = Place::read(image).ok().unwrap();
            assert!(matches!(&place, Place::Repository(name) if name.as_str() == "shop/till/app"), "{image}");
        }
        assert!(matches!(Place::read("shop").ok().unwrap(), Place::Project(_)));
        assert!(matches!(Place::read("shop:1").ok().unwrap(), Place::Repository(_)));
        for bad in ["/", "", "Shop/App", "shop//app", "r.example:5000/shop/app"] {
            assert!(Place::read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn actions_are_those_of_registry_clients_or_permissions() {
        assert_eq!(permission("push").ok(), Some(Permission::new(Resource::Repository, Verb::Push)));
        assert_eq!(permission("tag:create").ok(), Some(Permission::new(Resource::Tag, Verb::Create)));
        for bad in ["", "pushes", "tag:", "tag:fly", "*:*"] {
            assert!(permission(bad).is_err(), "{bad}");
        }
    }
}
