//! Connects the export of traces to the site, which knows the names.

use std::sync::Arc;

use otlp::{TraceExport, TraceSettings};
use protocol::identity::NodeKey;
use wiring::Handles;

/// Starts the export if the variables ask for it. Other programs share them, so an unusable one does not stop the node.
pub(super) fn export(
    node: &Handles,
    site: impl Fn() -> Option<Arc<site::Site>> + Send + Sync + 'static,
) -> Option<TraceExport> {
    let settings = TraceSettings::read(&|name| std::env::var(name).ok());
    let settings = settings.inspect_err(|error| tracing::error!("traces are off: {error}")).ok()??;
    let names = move |key: &NodeKey| site().map(|site| site.name_of(key)).unwrap_or_default();
    let proxy = node.config.proxy.outbound().unwrap_or_default();
    Some(TraceExport::start(settings, proxy, node.store.meta().author(), Arc::new(names)))
}
