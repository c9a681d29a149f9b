//! Harbor's `oidc_*` settings, which are a view of the provider called `harbor`. No state.

use protocol::record::governed::OidcProvider;

/// The name of the provider that the settings describe.
pub(in crate::registry) const HARBOR_PROVIDER: &str = "harbor";

/// What the log-in page calls a provider. Harbor's `oidc_name` is free text, so it is kept as the description.
pub(super) fn label_of(provider: &OidcProvider) -> &str {
    if provider.name == HARBOR_PROVIDER && !provider.description.is_empty() {
        &provider.description
    } else {
        &provider.name
    }
}
