//! Live updates for a web page: change hints (detected by `observe`), the history of metrics (`history`,
//! filled by `series`), and the state of its session.

pub(crate) mod history;
mod observe;
mod series;

use api_types::live::CallerSession;

use crate::Admin;

#[derive(Debug, Default)]
pub(super) struct LiveState {
    observer: observe::Observer,
    series: series::Recorder,
}

impl Admin {
    /// The state of this site, as far as the caller may know it. The caller's own fields are left empty.
    pub async fn site_for_session(&self, visibility: &auth::policy::Visibility) -> CallerSession {
        let public =
            CallerSession { read_only: self.refuses_changes(), now: self.clock.now().0, ..CallerSession::default() };
        if visibility.holder() == auth::PrincipalKind::Anonymous {
            return public;
        }
        CallerSession {
            site: Some(self.site.name()),
            authority: Some(self.site.administers()),
            version: Some(env!("CARGO_PKG_VERSION").into()),
            cut_off_seconds: self.cut_off_seconds().await,
            ..public
        }
    }

    fn refuses_changes(&self) -> bool {
        self.model.is_read_only() || self.store.health().read_only().is_some()
    }

    async fn cut_off_seconds(&self) -> Option<u64> {
        if self.site.records().present().keys().len() < 2 {
            return None;
        }
        let Some(member) = self.site.member() else {
            // Without an endpoint it has reached nobody since it started.
            return Some(self.local_status().await.ok()?.uptime_seconds);
        };
        member.online().await?.alone?;
        // Only the whole overview knows whether this site has left the others.
        self.site.site_states().await.alone
    }
}
