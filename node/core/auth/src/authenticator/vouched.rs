//! Forwarding of a caller's identity between sites. An account is named by its ID and generation stamp, so that a
//! changed account, or another with the same ID, is not mistaken for it.

use site::forward::VouchedPrincipal;
use storage::meta::Credential;

use super::{AuthError, Authenticator, live_robot, live_user};
use crate::{Principal, PrincipalKind};

impl Authenticator {
    /// Returns the form in which this site vouches for a principal; `None` if it is anonymous or its credentials cover
    /// less than the whole account.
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

    /// Resolves a principal that another site vouches for. The caller must check that this site is trusted to do so.
    pub(super) fn by_word(&self, said: VouchedPrincipal) -> Result<Principal, AuthError> {
        let now = self.parts.clock.now();
        let found = self.parts.model.read(|snapshot| match said {
            VouchedPrincipal::Operator => {
                Some(self.principal(PrincipalKind::Operator, &self.operator, Credential::Site))
            }
            VouchedPrincipal::Person(id, stamp) => {
                let user = live_user(snapshot, id).filter(|user| user.stamp() == stamp)?;
                Some(self.user(user, Credential::Site))
            }
            VouchedPrincipal::Robot(id, stamp) => {
                let robot = live_robot(snapshot, id, now).filter(|robot| robot.stamp() == stamp)?;
                Some(self.robot(snapshot, robot, Credential::Site))
            }
        });
        found.ok_or(AuthError::Invalid)
    }
}
