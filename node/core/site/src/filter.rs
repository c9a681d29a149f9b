//! Selectors of sites in commands and requests. They have the syntax of a replication policy's `sites`.

use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule, PolicySyntaxError};
use protocol::record::governed::PlacementPolicy;

use crate::Labels;

/// Names, patterns and conditions on labels, such as `hq,region=north&tier!=test`.
#[derive(Clone, Debug)]
pub struct SiteFilter(PlacementRule);

impl SiteFilter {
    /// Reads selectors that are separated by commas. A site has to match one of them.
    pub fn parse(text: &str) -> Result<Self, PolicySyntaxError> {
        let sites = text.split(',').map(str::to_owned).collect();
        PlacementRule::parse(&PlacementPolicy { sites, ..PlacementPolicy::default() }).map(Self)
    }

    /// Whether a text is more than one site's name.
    #[must_use]
    pub fn is_selector(text: &str) -> bool {
        text.contains(['=', '*', ',', '&'])
    }

    /// Whether a site matches.
    #[must_use]
    pub fn selects(&self, name: &str, labels: &Labels) -> bool {
        let (name, labels) = (name.to_owned(), labels.clone());
        self.0.selects_site(&PlacedSite {
            key: NodeKey([0; 32]),
            name,
            labels: std::sync::Arc::new(labels),
            absent: false,
            ranks_last: false,
        })
    }
}
