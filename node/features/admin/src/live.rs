//! Live updates for a web page: change hints (detected by `observe`), the history of metrics (`history`,
//! filled by `series`), and the state of its session.

mod history;
mod journal;
mod observe;
mod series;

use wire::live::{CallerSession, SessionUser};

use super::Registry;
use crate::policy::VisibleDirectory;

pub use history::SeriesRange;
pub use journal::{ChangeMark, HintsSince};

/// The state of this module in one registry.
#[derive(Debug, Default)]
pub(super) struct LiveState {
    observer: observe::Observer,
    series: series::Recorder,
}

impl Registry {
    /// The state of this site, as far as the caller may know it. The caller's own fields are left empty.
    pub async fn site_for_session(&self, sight: &crate::policy::Sight) -> CallerSession {
        let public = CallerSession { read_only: self.refuses_changes(), now: self.now().0, ..CallerSession::default() };
        if sight.holder() == crate::auth::PrincipalKind::Anonymous {
            return public;
        }
        CallerSession {
            site: Some(self.mesh.name()),
            authority: Some(self.mesh.administers()),
            version: Some(env!("CARGO_PKG_VERSION").into()),
            cut_off_seconds: self.cut_off_seconds().await,
            ..public
        }
    }

    fn refuses_changes(&self) -> bool {
        self.is_read_only() || self.store.health().read_only().is_some()
    }

    async fn cut_off_seconds(&self) -> Option<u64> {
        if self.mesh.records().present().keys().len() < 2 {
            return None;
        }
        let Some(member) = self.mesh.member() else {
            // Without an endpoint it has reached nobody since it started.
            return Some(self.local_status().await.ok()?.uptime_seconds);
        };
        member.picture().await?.alone?;
        // Only the whole overview knows whether this site has left the others.
        self.mesh.shown().await.alone
    }
}
