//! Routes reads of another registry's content to a proxy project that the caller may use.
//!
//! Anonymous clients get content only if both the project and the upstream are marked public. Other content is reported
//! as not found, and the client falls back to that registry. A challenge would make a runtime show the secret that it has
//! for that registry, so only a runtime that offers to log in gets one.

use api_types::system::LOGIN_HEADER;
use auth::RepositoryAction;
use http::header::LINK;
use http::{HeaderName, HeaderValue, Method};
use protocol::url::UrlParts;
use registry::ProxyProject;

use super::route::Route;
use crate::challenge::Challenge;
use crate::context::RequestContext;
use crate::error::Error;
use crate::{Response, Surface, query};

const OCI_NAMESPACE: HeaderName = HeaderName::from_static("oci-namespace");

/// A read of another registry's content.
#[derive(Debug)]
pub(super) struct Elsewhere {
    ns: String,
    projects: Vec<ProxyProject>,
}

/// Resolves the registry named by `ns` or by the listener. `None` means this node's own content.
pub(super) fn find(call: &RequestContext) -> Result<Option<Elsewhere>, Error> {
    let reads = matches!(*call.method(), Method::GET | Method::HEAD);
    let ns = if let Surface::Mirror(ns) = &call.origin.surface {
        if !reads {
            return Err(Error::method("GET, HEAD"));
        }
        ns.to_string()
    } else {
        if !reads || call.head.uri.query().is_none_or(|query| !query.contains("ns=")) {
            return Ok(None);
        }
        let query = call.query()?;
        let Some(ns) = query.one("ns")? else { return Ok(None) };
        let base = call.base();
        let aliases = call.app.parts.settings.config.http.alias_hosts();
        let mut own = call.host().into_iter().chain([UrlParts::of(&base).rest]).chain(aliases);
        if ns.is_empty() || own.any(|host| host.eq_ignore_ascii_case(ns)) {
            return Ok(None);
        }
        ns.to_owned()
    };
    // The base route has no repository name.
    let Some(below) = below(call) else { return Ok(None) };
    if below == "_catalog" {
        return if matches!(call.origin.surface, Surface::Mirror(_)) { Err(Error::no_route()) } else { Ok(None) };
    }
    let projects = call.registry().proxy_projects_for(&ns);
    Ok(Some(Elsewhere { ns, projects }))
}

fn below(call: &RequestContext) -> Option<&str> {
    call.path().strip_prefix("/v2/").filter(|below| !below.is_empty())
}

impl Elsewhere {
    /// Returns the route in a proxy project that the caller may pull from: the one named in the path, or else the
    /// first. Returns `None` if there is none, without revealing the reason.
    pub(super) fn route(&self, call: &RequestContext, asked: &Route) -> Option<Route> {
        let (below, name) = (below(call)?, asked.repository()?);
        // Clients of the mirror listener can't prefix a repository name.
        let is_mirror = matches!(call.origin.surface, Surface::Mirror(_));
        if let Some(project) = self.projects.iter().find(|project| !is_mirror && project.is_named_in(name)) {
            // A runtime logs in only after a challenge. That reveals a private project, so it requires the `in_path`
            // setting.
            if project.in_path.is_some() || call.authorizer().allows(&call.principal, RepositoryAction::Pull, name) {
                return Some(asked.clone());
            }
        }
        self.projects.iter().find_map(|project| {
            let route = Route::parse(&format!("/v2/{}/{below}", project.project)).ok()?;
            let is_open = project.open || !call.principal.is_anonymous();
            let may = is_open && call.authorizer().allows(&call.principal, RepositoryAction::Pull, route.repository()?);
            may.then_some(route)
        })
    }

    /// Marks the response with the registry that the content belongs to.
    pub(super) fn named(&self, mut answer: Response) -> Response {
        if let Ok(ns) = HeaderValue::try_from(&self.ns) {
            answer.headers_mut().insert(OCI_NAMESPACE, ns);
        }
        // Without `ns`, the next page would come from a local repository of that name.
        let link = answer.headers().get(LINK).and_then(|link| {
            let (url, relation) = link.to_str().ok()?.split_once('>')?;
            let mut ns = String::new();
            query::encode(&mut ns, &self.ns);
            HeaderValue::try_from(format!("{url}&ns={ns}>{relation}")).ok()
        });
        if let Some(link) = link {
            answer.headers_mut().insert(LINK, link);
        }
        answer
    }
}

/// Returns the response for a caller that can get no content of that registry here.
pub(super) fn nothing(call: &RequestContext, route: &Route) -> Result<Response, Error> {
    let can_log_in = call.principal.is_anonymous() && call.origin.surface == Surface::Main;
    if can_log_in && call.header(LOGIN_HEADER) == Some("true") {
        // The answer is the same for every registry. It asks for a password, since a token's scope would name the project.
        return Err(Error::unauthorized(Challenge::administration(), "log in with an account of this node"));
    }
    let code = match route {
        Route::Manifest { .. } => "MANIFEST_UNKNOWN",
        Route::Blob { .. } => "BLOB_UNKNOWN",
        // An empty list of referrers would end the search of a client.
        Route::Referrers { .. }
        | Route::Tags { .. }
        | Route::Base
        | Route::Catalog
        | Route::Upload { .. }
        | Route::Uploads { .. } => "NAME_UNKNOWN",
    };
    let why = "this node does not mirror that registry for you: pull from the registry directly, or add its name to \
               http.aliases if it means this node's own images";
    Err(Error::absent(code, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_of_the_same_registry() {
        let mut page = super::super::bare(http::StatusCode::OK);
        crate::page::link(page.headers_mut(), "/v2/a/b/tags/list", None, "1", &[]);
        let page = Elsewhere { ns: "docker.io".into(), projects: Vec::new() }.named(page);
        assert_eq!(page.headers()[LINK], r#"</v2/a/b/tags/list?last=1&ns=docker.io>; rel="next""#);
    }
}
