//! The check that names the HTTP proxy of the node's outbound connections.

use api_types::node::OutboundProxyStatus;

use super::checks::Check;

const NAME: &str = "outbound proxy";

pub(super) fn check(proxy: &OutboundProxyStatus) -> Check {
    if !proxy.ignored.is_empty() {
        let fix = "correct the variable in the node's environment, or set proxy.through";
        return Check::warn(NAME, proxy.ignored.join("; "), "the node ignores it, and connects directly", fix);
    }
    let [https, http] = [&proxy.https, &proxy.http].map(|url| url.as_deref().unwrap_or("none"));
    let used = if https == http { https.into() } else { format!("{https} for HTTPS, {http} for HTTP") };
    Check::ok(NAME, if proxy.direct.is_empty() { used } else { format!("{used}; direct: {}", proxy.direct.join(", ")) })
}
