//! Explanations of access decisions.

use api_types::mesh::{Why, WhyStep};
use auth::RepositoryAction;
use auth::policy::{AccessTarget, Permission, PullRight, permission_of};
use protocol::{ProjectName, Reference, RepositoryName};
use server::Response;

use crate::error::Error;
use crate::request::ApiRequest;
use crate::{error, request};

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
    let found = req.call.services().projects.explain_right(who, name, permission, place.on());
    let mut found = found.map_err(|denied| request::refused(req.call, denied))?;
    if let (Place::Repository(repository), Some(reference)) = (&place, reference_of(image))
        && permission == permission_of(RepositoryAction::Pull)
        && let Some(permit) = req.call.may::<PullRight>(repository)
    {
        req.call.services().gates.explain_gates(&permit, &reference, &mut found).await?;
    }
    let steps = found.steps.into_iter().map(|step| WhyStep { rule: step.rule.to_owned(), outcome: step.outcome });
    ApiRequest::json(&Why {
        principal: name.to_owned(),
        action: action.to_owned(),
        image: image.to_owned(),
        allowed: found.allowed,
        steps: steps.collect(),
    })
}

fn permission(action: &str) -> Result<Permission, Error> {
    let of_words = || action.split_once(':').and_then(|(resource, verb)| Permission::from_words(resource, verb));
    let permission = RepositoryAction::from_word(action).map(permission_of).or_else(of_words);
    permission.ok_or_else(|| error::bad_request("action must be pull, push, delete, or RESOURCE:ACTION"))
}

/// The digest of an image, or else its tag.
fn reference_of(image: &str) -> Option<Reference> {
    model::TypedImage::parse(image).reference()?.parse().ok()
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

    const fn on(&self) -> AccessTarget<'_> {
        match self {
            Self::Project(name) => AccessTarget::Project(name),
            Self::Repository(name) => AccessTarget::Repository(name),
        }
    }
}

#[cfg(test)]
mod tests {

    use auth::policy::{Resource, Verb};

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
