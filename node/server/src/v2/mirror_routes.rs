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
use protocol::{Reference, RepositoryName};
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

/// The place of a mirror request in a proxy project.
#[derive(Debug)]
pub(super) struct MirrorRoute {
    pub(super) route: Route,
    /// Whether a refusal may be an ordinary challenge, which reveals the project.
    pub(super) may_challenge: bool,
}

/// The same route, with the tag under which the project keeps the image of the registry that the request names.
fn within(project: &ProxyProject, route: Route) -> Option<Route> {
    let Route::Manifest { name, reference: Reference::Tag(tag) } = route else { return Some(route) };
    Some(Route::Manifest { name, reference: Reference::Tag(project.tag_for(&tag)?) })
}

impl Elsewhere {
    /// Returns the route in a proxy project that the caller may pull from, or else in a public one that has yet to ask its
    /// upstream. Returns `None` if there is none, without revealing the reason.
    pub(super) fn route(&self, call: &RequestContext, asked: &Route) -> Option<MirrorRoute> {
        let authorizer = call.authorizer();
        self.route_where(call, asked, |name| authorizer.allows(&call.principal, RepositoryAction::Pull, name))
            .or_else(|| self.route_where(call, asked, |name| authorizer.may_visit(&call.principal, name)))
    }

    /// Returns the route in a project whose repository is accepted: the one named in the path, or else the first.
    fn route_where(
        &self,
        call: &RequestContext,
        asked: &Route,
        accepts: impl Fn(&RepositoryName) -> bool,
    ) -> Option<MirrorRoute> {
        let (below, name) = (below(call)?, asked.repository()?);
        // Clients of the mirror listener can't prefix a repository name.
        let is_mirror = matches!(call.origin.surface, Surface::Mirror(_));
        if let Some(project) = self.projects.iter().find(|project| !is_mirror && project.is_named_in(name)) {
            // A runtime logs in only after a challenge. That reveals a private project, so it requires the `in_path`
            // setting.
            let may_challenge = project.in_path.is_some();
            if may_challenge || accepts(name) {
                return Some(MirrorRoute { route: within(project, asked.clone())?, may_challenge });
            }
        }
        self.projects.iter().find_map(|project| {
            let route = Route::parse(&format!("/v2/{}/{below}", project.project)).ok()?;
            let is_open = project.open || !call.principal.is_anonymous();
            if !is_open || !accepts(route.repository()?) {
                return None;
            }
            // An account's token may only lack the scope, and a challenge makes its client get another.
            let may_challenge = !call.principal.is_anonymous() && !call.principal.is_interactive();
            Some(MirrorRoute { route: within(project, route)?, may_challenge })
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

/// Whether a runtime has said that it can log in at this node, and has not done so yet.
pub(super) fn offers_login(call: &RequestContext) -> bool {
    call.principal.is_anonymous() && call.origin.surface == Surface::Main && call.header(LOGIN_HEADER) == Some("true")
}

/// Returns the response for a caller that can get no content of that registry here.
pub(super) fn nothing(call: &RequestContext, route: &Route) -> Result<Response, Error> {
    if offers_login(call) {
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
