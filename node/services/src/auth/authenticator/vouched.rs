//! Who is asking, from one site to another: an account is named by its id and by what stands for its generation, so
//! that one that changed since, or another under the same id, is not taken for it.

use super::{AuthError, Authenticator, live_robot, live_user};
use crate::auth::{Principal, PrincipalKind};
use crate::mesh::forward::VouchedPrincipal;
use storage::meta::Credential;

impl Authenticator {
    /// A principal as this site names it to others; `None` for nobody, and for one who shows less than the account itself.
    #[must_use]
    pub fn named(&self, principal: &Principal) -> Option<VouchedPrincipal> {
        if !principal.scope_allows_administration() || !self.is_unchanged(principal) {
            return None;
        }
        match principal.kind {
            PrincipalKind::Anonymous => None,
            PrincipalKind::Operator => Some(VouchedPrincipal::Operator),
            PrincipalKind::User(id) => Some(VouchedPrincipal::Person(id, principal.generation)),
            PrincipalKind::Robot(id) => Some(VouchedPrincipal::Robot(id, principal.generation)),
        }
    }

    /// Whom another site names. That its word counts is the caller's to know.
    pub(super) fn by_word(&self, said: VouchedPrincipal) -> Result<Principal, AuthError> {
        let now = self.parts.clock.now();
        let found = self.parts.directory.read(|book| match said {
            VouchedPrincipal::Operator => {
                Some(self.principal(PrincipalKind::Operator, &self.operator, Credential::Site))
            }
            VouchedPrincipal::Person(id, stamp) => {
                let user = live_user(book, id).filter(|user| user.stamp() == stamp)?;
                Some(self.person(user, Credential::Site))
            }
            VouchedPrincipal::Robot(id, stamp) => {
                let robot = live_robot(book, id, now).filter(|robot| robot.stamp() == stamp)?;
                Some(self.robot(book, robot, Credential::Site))
            }
        });
        found.ok_or(AuthError::Invalid)
    }
}
