//! The rules that a route declares for the middleware. `docs/reference/permissions.md` prints them.

use crate::route::RouteSpec;

/// The effect of a request. Every route that is no `GET` or `HEAD` declares one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Changes nothing.
    Query,
    /// Changes images, projects, accounts or rules, or starts work that may.
    Change,
    /// Keeps a site or its disk running.
    Maintenance,
    /// Stops or pauses work.
    Stop,
    /// Decides which sites are in the mesh, or their grants. A suspended authority can't forward it.
    Membership,
}

/// The manifests, blobs or scan reports that a response may quote. It must not pass a site outside their regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Quotes {
    Nothing,
    /// Those of the repository in the path.
    Repository,
    /// Those of the repository in the parameter `image`.
    NamedImage,
    /// Those of the project in the path.
    Project,
    AnyProject,
    /// Those of the projects that the search terms name.
    Searched,
}

/// The queue in which a change waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Queue {
    /// That of its caller.
    Caller,
    /// Also that for a thread: anybody may register, and a new name is compared with all others.
    Registrations,
    /// One of the handler, whose work takes minutes.
    Own,
}

/// The content that a route deletes. A site that may not do so asks an authority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deletes {
    Repository,
    /// The tag or digest in this segment of the path.
    Reference(&'static str),
}

/// Declares each optional rule once: its field, its default, and the method of [`RouteSpec`] that sets it.
macro_rules! rules {
    ($($(#[$doc:meta])+ $field:ident: $type:ty = $default:expr, $method:ident($($given:ident: $of:ty)?) => $value:expr;)+) => {
        /// The rules of one route.
        #[derive(Clone, Copy, Debug)]
        pub(crate) struct Rules {
            pub(crate) effect: Effect,
            $($(#[$doc])+ pub(crate) $field: $type,)+
        }

        impl Rules {
            pub(crate) const fn of(effect: Effect) -> Self {
                Self { effect, $($field: $default,)+ }
            }
        }

        impl RouteSpec {
            $($(#[$doc])+ pub(crate) const fn $method(mut self $(, $given: $of)?) -> Self {
                self.rules.$field = $value;
                self
            })+
        }
    };
}

rules! {
    /// A change that works in read-only mode: the way out of it, shutting out a stolen site, or one whose handler decides.
    ignores_read_only: bool = false, despite_read_only() => true;
    /// A dry run takes it. The handler stays in its task, and asks [`model::is_dry_run`] before any effect outside the model.
    has_dry_run: bool = false, dry_run() => true;
    /// A batch takes this read, and runs it on its copy of the model, as it does with the reads that a dry run takes.
    is_batched: bool = false, batched() => true;
    /// The request itself goes to the audit log, because it writes no value that would.
    is_audited: bool = false, audited() => true;
    /// It may change an account, though its tag is not `user` or `robot`. So it is sent only to authorities.
    is_of_accounts: bool = false, of_accounts() => true;
    /// Unknown fields of its body are ignored, unlike those of the other routes with its tag.
    is_lenient: bool = false, lenient() => true;
    /// Its body is a file.
    has_file: bool = false, takes_file() => true;
    /// Replaces the default of [`RouteSpec::quotes`].
    quotes: Option<Quotes> = None, quoting(quotes: Quotes) => Some(quotes);
    /// See [`Queue`].
    queue: Queue = Queue::Caller, queued(queue: Queue) => queue;
    /// See [`Deletes`].
    deletes: Option<Deletes> = None, deleting(deletes: Deletes) => Some(deletes);
    /// Its response tells how a site or an upstream stands. The random histories compare that with the facts.
    shows_state: bool = false, shows_state() => true;
    /// Its response, or that of its dry run, tells what another request would do. The random histories make that request.
    predicts: bool = false, predicts() => true;
}

impl RouteSpec {
    /// Whether read-only mode lets it through.
    pub fn works_when_read_only(&self) -> bool {
        match self.rules.effect {
            Effect::Query | Effect::Maintenance | Effect::Stop => true,
            Effect::Change | Effect::Membership => self.rules.ignores_read_only,
        }
    }

    /// Whether it is a view: a route that shows a state, or predicts. Each needs a reader in `tests/virtual/histories`.
    pub fn is_view(&self) -> bool {
        self.rules.shows_state || self.rules.predicts
    }

    /// Whether it is a read that a batch answers from its copy of the model.
    pub fn reads_snapshot(&self) -> bool {
        self.method == "GET" && (self.rules.has_dry_run || self.rules.is_batched)
    }

    /// The content that the response may quote. By default, a query about a repository quotes that.
    pub(crate) fn quotes(&self) -> Quotes {
        let reads_repository =
            self.rules.effect == Effect::Query && self.variables().any(|name| name == "repository_name");
        self.rules.quotes.unwrap_or(if reads_repository { Quotes::Repository } else { Quotes::Nothing })
    }
}
