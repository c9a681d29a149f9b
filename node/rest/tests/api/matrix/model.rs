//! The expected matrix, derived from the role tables alone, without the authorizer.

use auth::policy::roles::{PROJECT_VOCABULARY, PUBLIC_PROJECT, SYSTEM_VOCABULARY, role_permissions};
use auth::policy::{Permission, Resource, VIEW_FLEET, Verb};
use node_rest::route::Need;

use super::world::{Actor, ROLES, Scheme, VIEWER, VIEWING_ROBOT};

/// The project that a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Object {
    /// The path names none.
    None,
    /// A private one where the users have their roles.
    Own,
    /// A private one that is another's.
    Foreign,
    /// A public one where the users have their roles.
    Open,
    /// One that is not there.
    Absent,
    /// The own one, with the id of a thing in the foreign one.
    Swapped,
}

impl Object {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::None => "-",
            Self::Own => "own",
            Self::Foreign => "foreign",
            Self::Open => "public",
            Self::Absent => "absent",
            Self::Swapped => "own, foreign id",
        }
    }

    pub(super) const fn project(self) -> &'static str {
        match self {
            Self::None | Self::Own | Self::Swapped => "own",
            Self::Foreign => "foreign",
            Self::Open => "open",
            Self::Absent => "absent",
        }
    }
}

/// The authorization outcome of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Says {
    LogIn,
    Absent,
    Forbidden,
    Allowed,
}

impl Says {
    /// Whether a status matches this outcome. An authorized caller may get any result, including a 404 for a missing
    /// part, but never a denial.
    pub(super) const fn is(self, status: u16) -> bool {
        match self {
            Self::LogIn => status == 401,
            Self::Absent => status == 404,
            Self::Forbidden => status == 403,
            Self::Allowed => status != 401 && status != 403 && (status < 500 || status == NOT_MADE),
        }
    }
}

/// The status that authorized callers get for an operation that is not implemented.
pub(super) const NOT_MADE: u16 = 501;

const SEE: Permission = Permission::new(Resource::Project, Verb::Read);
const LOOKER: [(Resource, Verb); 4] = [
    (Resource::Project, Verb::Read),
    (Resource::Repository, Verb::Pull),
    (Resource::Tag, Verb::List),
    (Resource::Label, Verb::Read),
];

/// The outcome that a route's requirement implies for an actor; `None` where the handler authorizes itself.
pub(super) fn expected(actor: &Actor, need: Need, object: Object, in_repository: bool) -> Option<Says> {
    if actor.scheme == Scheme::Bad {
        return (need != Need::Nothing).then_some(Says::LogIn);
    }
    // These are compared with the anonymous responses.
    if need == Need::Handler || actor.scheme == Scheme::Ended {
        return None;
    }
    if need == Need::Nothing {
        return Some(Says::Allowed);
    }
    if matches!(actor.scheme, Scheme::Nothing | Scheme::Token) && !matches!(need, Need::Project(_)) {
        return Some(Says::LogIn);
    }
    Some(match need {
        Need::Nothing | Need::Handler => Says::Allowed,
        Need::LoggedIn => Says::Allowed,
        Need::Administrator => of(actor.who == "administrator"),
        Need::System(permission) | Need::SystemOrFleet(permission) => of(match actor.who {
            "administrator" => true,
            "robot of the system" => permission != VIEW_FLEET && SYSTEM_VOCABULARY.contains(&permission),
            VIEWER | VIEWING_ROBOT => is_for_viewers(need),
            _ => false,
        }),
        Need::Project(permission) => in_project(actor, permission, object, in_repository),
    })
}

/// Whether the table opens a route to fleet viewers.
pub(super) const fn is_for_viewers(need: Need) -> bool {
    matches!(need, Need::System(VIEW_FLEET) | Need::SystemOrFleet(_))
}

const fn of(may: bool) -> Says {
    if may { Says::Allowed } else { Says::Forbidden }
}

fn in_project(actor: &Actor, permission: Permission, object: Object, in_repository: bool) -> Says {
    if actor.scheme == Scheme::Token {
        return Says::LogIn;
    }
    let is_there = object != Object::Absent;
    let may = is_there && holds(actor, permission, object, in_repository);
    // A caller who may pull from a project may know that it exists.
    let pulls = actor.who == "robot that pulls" && matches!(object, Object::Own | Object::Swapped);
    let sees = is_there && (pulls || holds(actor, SEE, object, false));
    match (may, sees) {
        (true, _) => Says::Allowed,
        (false, _) if actor.scheme == Scheme::Nothing => Says::LogIn,
        (false, true) => Says::Forbidden,
        (false, false) => Says::Absent,
    }
}

fn holds(actor: &Actor, permission: Permission, object: Object, in_repository: bool) -> bool {
    let by_all = object == Object::Open && PUBLIC_PROJECT.contains(&permission);
    let is_member = matches!(object, Object::Own | Object::Open | Object::Swapped);
    let by_role = ROLES.iter().any(|(who, role)| {
        let theirs = *who == actor.who || (actor.who == "in-group" && *who == "guest");
        theirs && is_member && role_permissions(*role).contains(&permission)
    });
    let content = [
        Resource::Repository,
        Resource::Artifact,
        Resource::Tag,
        Resource::Accessory,
        Resource::ArtifactAddition,
        Resource::Scan,
        Resource::Sbom,
        Resource::ArtifactLabel,
    ];
    let developer =
        || ROLES.iter().find(|(who, _)| *who == "developer").map_or(&[][..], |(_, role)| role_permissions(*role));
    let by_other = match actor.who {
        "administrator" => true,
        "custom" => {
            is_member && LOOKER.iter().any(|(resource, action)| permission == Permission::new(*resource, *action))
        }
        "grantee" => {
            let part = in_repository && content.contains(&permission.resource) && developer().contains(&permission);
            is_member && (part || permission == SEE)
        }
        "robot of the system" => PROJECT_VOCABULARY.contains(&permission),
        "robot of the project" => {
            matches!(object, Object::Own | Object::Swapped) && PROJECT_VOCABULARY.contains(&permission)
        }
        "robot that pulls" => {
            matches!(object, Object::Own | Object::Swapped)
                && permission == Permission::new(Resource::Repository, Verb::Pull)
        }
        _ => false,
    };
    by_all || by_role || by_other
}
