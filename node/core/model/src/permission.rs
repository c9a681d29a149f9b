//! Resources and actions, in the terms of Harbor's robot permissions. The built-in roles consist of them.
//!
//! Everything here is constant: custom roles are data of the model and consist of the same [`Permission`]s.
//! Decisions are made by the `Authorizer` of the crate `auth`.

use std::fmt;

/// Defines an enum whose variants have string names.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $(#[doc = concat!("`", $word, "`.")] $variant,)+
        }

        impl $name {
            /// All variants, in order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// The variant's name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $word,)+
                }
            }

            /// Parses a name; `None` if it is unknown.
            #[must_use]
            pub fn from_word(word: &str) -> Option<Self> {
                match word {
                    $($word => Some(Self::$variant),)+
                    _ => None,
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

words! {
    /// The object of a permission. [`Resource::Project`] in a project is the project itself.
    Resource {
        Accessory = "accessory",
        Artifact = "artifact",
        ArtifactAddition = "artifact-addition",
        ArtifactLabel = "artifact-label",
        AuditLog = "audit-log",
        Catalog = "catalog",
        Configuration = "configuration",
        ExportCve = "export-cve",
        Fleet = "fleet",
        GarbageCollection = "garbage-collection",
        ImmutableTag = "immutable-tag",
        JobserviceMonitor = "jobservice-monitor",
        Label = "label",
        LdapUser = "ldap-user",
        Log = "log",
        Member = "member",
        Metadata = "metadata",
        NotificationPolicy = "notification-policy",
        PreheatInstance = "preheat-instance",
        PreheatPolicy = "preheat-policy",
        Project = "project",
        PurgeAudit = "purge-audit",
        Quota = "quota",
        Registry = "registry",
        Release = "release",
        Replication = "replication",
        ReplicationAdapter = "replication-adapter",
        ReplicationPolicy = "replication-policy",
        Repository = "repository",
        Robot = "robot",
        Sbom = "sbom",
        Scan = "scan",
        ScanAll = "scan-all",
        Scanner = "scanner",
        SecurityHub = "security-hub",
        SystemVolumes = "system-volumes",
        Tag = "tag",
        TagRetention = "tag-retention",
        User = "user",
        UserGroup = "user-group",
    }
}

words! {
    /// The action of a permission.
    Verb {
        Create = "create",
        Read = "read",
        Update = "update",
        Delete = "delete",
        List = "list",
        Pull = "pull",
        Push = "push",
        Operate = "operate",
        Stop = "stop",
        ScannerPull = "scanner-pull",
    }
}

/// The right to one action on one kind of resource, in a project or in the whole system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Permission {
    /// The resource.
    pub resource: Resource,
    /// The action.
    pub action: Verb,
}

impl Permission {
    /// Creates a permission.
    #[must_use]
    pub const fn new(resource: Resource, action: Verb) -> Self {
        Self { resource, action }
    }

    /// Parses both names; `None` if either is unknown.
    #[must_use]
    pub fn from_words(resource: &str, action: &str) -> Option<Self> {
        Some(Self::new(Resource::from_word(resource)?, Verb::from_word(action)?))
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.resource, self.action)
    }
}

/// The permission to start and end canaries. Harbor does not have it.
pub const RELEASE: Permission = Permission::new(Resource::Release, Verb::Create);

/// The permission of a fleet viewer: to read the state of all sites. Harbor does not have it.
pub const VIEW_FLEET: Permission = Permission::new(Resource::Fleet, Verb::Read);

/// The permission to list artifacts.
pub const LIST_ARTIFACTS: Permission = Permission::new(Resource::Artifact, Verb::List);

/// The permission to copy from a repository.
pub const PULL: Permission = Permission::new(Resource::Repository, Verb::Pull);
