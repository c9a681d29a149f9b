//! Who is asking, from one site to another: an account is named by its id and by what stands for its generation, so that
//! one that changed since, or another under the same id, is not taken for it. No state.

use super::{AuthError, Authenticator, live_robot, live_user};
use crate::auth::{Kind, Principal};
use crate::mesh::forward::Said;
use storage::meta::Credential;

impl Authenticator {
    /// A principal as this site names it to others; `None` for nobody, and for one who shows less than the account itself.
    #[must_use]
    pub fn named(&self, principal: &Principal) -> Option<Said> {
        if principal.scopes.is_some() || !self.is_unchanged(principal) {
            return None;
        }
        match principal.kind {
            Kind::Anonymous => None,
            Kind::Operator => Some(Said::Operator),
            Kind::User(id) => Some(Said::Person(id, principal.generation)),
            Kind::Robot(id) => Some(Said::Robot(id, principal.generation)),
        }
    }

    /// Whom another site names. That its word counts is the caller's to know.
    pub(super) fn by_word(&self, said: Said) -> Result<Principal, AuthError> {
        let now = self.parts.clock.now();
        let found = self.parts.directory.read(|book| match said {
            Said::Operator => Some(self.principal(Kind::Operator, &self.operator, Credential::Site)),
            Said::Person(id, stamp) => {
                let user = live_user(book, id).filter(|user| user.stamp() == stamp)?;
                Some(self.person(user, Credential::Site))
            }
            Said::Robot(id, stamp) => {
                let robot = live_robot(book, id, now).filter(|robot| robot.stamp() == stamp)?;
                Some(self.robot(book, robot, Credential::Site))
            }
        });
        found.ok_or(AuthError::Invalid)
    }
}
