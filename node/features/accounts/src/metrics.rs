//! The metrics of identity sources.

use base::telemetry::{MetricSource, Scrape};

use crate::Accounts;
use crate::identity::ANSWERS;

impl MetricSource for Accounts {
    async fn collect(&self, out: &mut Scrape) {
        if !out.is_for_operator() {
            return;
        }
        let sources = self.source_states();
        let known = sources.iter().filter(|source| source.has_problem || source.state == ANSWERS);
        let rows = known.map(|source| ([source.source.as_str()], u64::from(!source.has_problem)));
        let help = "1 if the LDAP directory or OIDC provider answered this site's last request; absent until then";
        out.gauges("portolan_identity_source_up", help, ["name"], rows);
    }
}
