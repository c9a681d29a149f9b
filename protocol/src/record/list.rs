//! The list of record kinds: number, name, the permission an author needs, and the value type.
//!
//! [`Value`] and all dispatch by kind are generated from the list. A kind without a type is reserved: its records are
//! stored and forwarded, and their values are not decoded.

use super::kind_value::NeedsNewerVersion;
use super::{
    FormatLevel, GrantAction, KindValue, NumberedFields, OfKind, RecordKind, ValueLayout, governed, kind_value, value,
};
use crate::canonical::NotCanonical;
use crate::{cut, trust};

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $number:literal, $text:literal, $action:expr $(=> $variant:ident($type:ty))?;)*) => {
        impl RecordKind {
            $($(#[$doc])* pub const $name: Self = Self($number);)*

            /// Every kind this version knows.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The right its author needs; deleting a tag or manifest needs [`GrantAction::Delete`] instead. `None`:
            /// any node of the mesh may write it about itself, or the kind is unknown.
            #[must_use]
            pub const fn action(self) -> Option<GrantAction> {
                match self.0 {
                    $($number => $action,)*
                    _ => None,
                }
            }

            /// Whether this version can interpret it.
            #[must_use]
            pub const fn is_known(self) -> bool {
                self.name().is_some()
            }

            pub(super) const fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some($text),)*
                    _ => None,
                }
            }

            /// The level of the mesh that a record of this kind with this value needs; `None` is a delete.
            #[must_use]
            pub fn level_of(self, value: Option<&[u8]>) -> FormatLevel {
                match self.0 {
                    $($($number => kind_value::level::<$type>(value),)?)*
                    _ => FormatLevel::FIRST,
                }
            }

            /// See [`KindValue::TRIMMABLE`].
            pub(crate) const fn is_trimmable(self) -> bool {
                match self.0 {
                    $($($number => <$type>::TRIMMABLE,)?)*
                    _ => self.is_known(),
                }
            }

            /// See [`KindValue::DELETE_WINS`].
            pub(crate) const fn delete_wins(self) -> bool {
                match self.0 {
                    $($($number => <$type>::DELETE_WINS,)?)*
                    _ => false,
                }
            }

            /// See [`kind_value::settle`].
            pub(crate) fn settle(self, heads: Vec<Option<Value>>) -> Option<Value> {
                match self.0 {
                    $($($number => kind_value::settle::<$type>(heads),)?)*
                    _ => heads.into_iter().flatten().next_back(),
                }
            }

            /// See [`kind_value::carry_over`].
            pub(crate) fn carry_over(
                self,
                edit: &[u8],
                heads: &mut dyn Iterator<Item = Vec<u8>>,
            ) -> Result<Option<Vec<u8>>, NeedsNewerVersion> {
                match self.0 {
                    $($($number => kind_value::carry_over::<$type>(edit, heads),)?)*
                    _ => Ok(None),
                }
            }
        }

        /// The value of a record.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Value {
            $($(#[doc = concat!("Of the kind `", $text, "`.")] $variant($type),)?)*
            /// Of a reserved or unknown kind.
            Opaque(Vec<u8>),
        }

        impl Value {
            /// Decodes a value as this version must act on it: see [`KindValue::strictest`].
            ///
            /// # Errors
            /// [`NotCanonical`] if the bytes are not a value of this kind, which voids their record.
            pub fn read(kind: RecordKind, bytes: &[u8]) -> Result<Self, NotCanonical> {
                match kind.0 {
                    $($($number => <$type>::from_bytes(bytes).map(Self::$variant),)?)*
                    _ => Ok(Self::Opaque(bytes.to_vec())),
                }
            }

            /// Reads a value as written, with the fields that this version can't read. To act on it, use [`Value::read`].
            ///
            /// # Errors
            /// As [`Value::read`].
            pub fn decode(kind: RecordKind, bytes: &[u8]) -> Result<(Self, NumberedFields), NotCanonical> {
                match kind.0 {
                    $($($number => <$type>::decode(bytes).map(|(value, unknown)| (Self::$variant(value), unknown)),)?)*
                    _ => Ok((Self::Opaque(bytes.to_vec()), NumberedFields::default())),
                }
            }

            /// Returns the canonical encoding.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                self.encode_with(NumberedFields::default())
            }

            /// The reverse of [`Value::decode`].
            #[must_use]
            pub fn encode_with(&self, unknown: NumberedFields) -> Vec<u8> {
                match self {
                    $($(Self::$variant(value) => value.encode_with(unknown),)?)*
                    Self::Opaque(bytes) => unknown.after(bytes.clone()),
                }
            }

            /// See [`KindValue::deletes`].
            pub(crate) fn deletes(&self) -> bool {
                match self {
                    $($(Self::$variant(value) => value.deletes(),)?)*
                    Self::Opaque(_) => false,
                }
            }

            /// Counts the declared numbered fields that have their default values.
            #[cfg(test)]
            pub(super) fn unset_fields(&self) -> usize {
                match self {
                    $($(Self::$variant(value) => <$type>::FIELDS.len() - value.numbered(NumberedFields::default()).0.len(),)?)*
                    Self::Opaque(_) => 0,
                }
            }
        }

        $($(
            const _: () = assert!(<$type>::SINCE.0 <= FormatLevel::CURRENT.0, "raise FormatLevel::CURRENT");

            impl OfKind for $type {
                const KIND: RecordKind = RecordKind::$name;

                fn into_value(self) -> Value {
                    Value::$variant(self)
                }

                fn from_value(value: Value) -> Option<Self> {
                    if let Value::$variant(value) = value { Some(value) } else { None }
                }
            }
        )?)*
    };
}

kinds! {
    /// The admission of a node, with its rights and labels.
    GRANT = 1, "grant", Some(GrantAction::Issue) => Grant(trust::Grant);
    /// The full or partial revocation of a grant or a node.
    REVOCATION = 2, "revocation", Some(GrantAction::Issue) => Revocation(trust::Revocation);
    /// Records of a node that stay valid although it is declared compromised.
    ENDORSEMENT = 3, "endorsement", Some(GrantAction::Issue) => Endorsement(trust::Endorsement);
    /// One authority's suspension of another, until the root decides.
    SUSPENSION = 4, "suspension", Some(GrantAction::Issue) => Suspension(trust::Suspension);
    /// A node's own statement of where its records end.
    FAREWELL = 5, "farewell", None => Farewell(trust::Departure);
    /// A list of overwritten and deleted records that leave the set.
    CUT = 6, "cut", Some(GrantAction::Issue) => Cut(cut::Cut);
    /// A node's own statement of the level it reads.
    LEVEL = 7, "level", None => Level(trust::LevelStatement);
    /// An authority confirms the acts of authorities of equal rank.
    RECEIPT = 8, "receipt", Some(GrantAction::Issue) => Receipt(trust::ActsReceipt);
    /// A new term, or other labels, for a site that is no authority.
    RENEWAL = 9, "renewal", Some(GrantAction::Issue) => Renewal(trust::Renewal);
    /// The name and location of a site.
    SITE = 10, "site", Some(GrantAction::Administer);
    /// A user.
    USER = 11, "user", Some(GrantAction::Administer) => User(governed::User);
    /// A group of users.
    GROUP = 12, "group", Some(GrantAction::Administer) => Group(governed::Group);
    /// An authority pins the level of the mesh.
    RULES = 13, "rules", Some(GrantAction::Issue) => Rules(value::Rules);
    /// A setting of the whole mesh.
    CONFIGURATION = 14, "configuration", Some(GrantAction::Administer) => Configured(governed::SettingValue);
    /// A key of the mesh's CA for HTTPS, encrypted for the root key or for an authority.
    SEALED_CA = 15, "sealed-ca", Some(GrantAction::Issue) => SealedCa(trust::SealedCa);
    /// A project's settings and lifecycle state.
    PROJECT = 20, "project", Some(GrantAction::Administer) => Project(value::ProjectValue);
    /// A user's or group's role in a project.
    MEMBER = 21, "member", Some(GrantAction::Administer) => Member(governed::Member);
    /// An account for programs.
    ROBOT = 22, "robot", Some(GrantAction::Administer) => Robot(governed::Robot);
    /// A named set of permissions.
    ROLE = 23, "role", Some(GrantAction::Administer) => Role(governed::CustomRole);
    /// A manifest of a repository.
    MANIFEST = 24, "manifest", Some(GrantAction::Push) => Pushed(value::ManifestValue);
    /// The target of a tag.
    TAG = 25, "tag", Some(GrantAction::Tag) => Tagged(value::TagValue);
    /// Content that must not be pulled.
    DENIAL = 26, "denial", Some(GrantAction::Administer) => Denial(value::Denial);
    /// The storage limit of a project.
    QUOTA = 27, "quota", Some(GrantAction::Administer) => Quota(governed::Quota);
    /// A label.
    LABEL = 28, "label", Some(GrantAction::Administer) => Label(governed::Label);
    /// The result of a scan.
    VERDICT = 29, "verdict", Some(GrantAction::Scan) => Verdict(governed::ScanVerdict);
    /// A policy.
    POLICY = 30, "policy", Some(GrantAction::Administer) => Policy(value::Policy);
    /// A registry to fetch content from.
    UPSTREAM = 31, "upstream", Some(GrantAction::Administer) => Upstream(governed::Upstream);
    /// The target of an upstream tag at the time it was resolved.
    UPSTREAM_TAG = 32, "upstream-tag", Some(GrantAction::Observe) => Observed(governed::ObservedTag);
    /// A signer whose signatures count.
    TRUST_ENTRY = 33, "trust-entry", Some(GrantAction::Administer) => TrustEntry(governed::TrustEntry);
    /// A receiver of events.
    WEBHOOK = 34, "webhook", Some(GrantAction::Administer) => Webhook(governed::Webhook);
    /// A label on a manifest of a repository.
    LABELLED = 35, "labelled", Some(GrantAction::Administer) => Labelled(governed::LabelAssignment);
    /// Account details that only some sites receive, in [`super::ScopeId::personal`].
    PARTICULARS = 36, "particulars", Some(GrantAction::Administer) => Particulars(governed::AccountDetails);
    /// A system robot's permissions in the scope's project.
    ROBOT_RIGHTS = 37, "robot-rights", Some(GrantAction::Administer) => RobotRights(governed::RobotRights);
    /// Rules that an image must meet to be pulled.
    GATE = 38, "gate", Some(GrantAction::Administer) => PullGate(governed::PullGate);
    /// An exception from the gates of a project.
    GATE_EXCEPTION = 39, "exception", Some(GrantAction::Administer) => GateException(governed::GateException);
    /// A pushed tag that waits for the gates.
    HELD_TAG = 40, "held-tag", Some(GrantAction::Tag) => HeldTag(governed::HeldTag);
    /// The freshness of a site's scan verdicts.
    SCAN_EPOCH = 41, "scan-epoch", Some(GrantAction::Scan) => ScanEpoch(governed::ScanEpoch);
    /// A scanner that speaks Harbor's adapter API.
    SCANNER = 42, "scanner", Some(GrantAction::Administer) => ScannerAdapter(governed::ScannerAdapter);
    /// A policy that assigns images to sites.
    PLACEMENT = 43, "replication-policy", Some(GrantAction::Administer) => Placement(governed::PlacementPolicy);
    /// A rule that copies images to or from an external registry, in [`super::ScopeId::personal`].
    REPLICATION_RULE = 44, "replication-rule", Some(GrantAction::Administer) => ReplicationRule(governed::ReplicationRule);
    /// A rule that keeps images of a project when retention runs.
    RETENTION_RULE = 45, "retention-rule", Some(GrantAction::Administer) => RetentionRule(governed::RetentionRule);
    /// A rule that protects tags of a project from being moved or deleted.
    IMMUTABLE_RULE = 46, "immutable-rule", Some(GrantAction::Administer) => ImmutableRule(governed::ImmutableRule);
    /// An LDAP directory whose users log in.
    LDAP_DIRECTORY = 47, "ldap-directory", Some(GrantAction::Administer) => LdapDirectory(governed::LdapDirectory);
    /// The times at which an identity source last confirmed a user.
    CONFIRMATION = 48, "confirmation", Some(GrantAction::Administer) => Confirmation(governed::PersonConfirmation);
    /// An `OpenID` Connect provider at which users log in.
    OIDC_PROVIDER = 49, "oidc-provider", Some(GrantAction::Administer) => OidcProvider(governed::OidcProvider);
    /// A mapping from the tokens of a CI system or cluster to a robot.
    WORKLOAD_TRUST = 50, "workload-trust", Some(GrantAction::Administer) => WorkloadTrust(governed::WorkloadTrust);
    /// A secret that replaces a user's password.
    ACCESS_KEY = 51, "access-key", Some(GrantAction::Administer) => AccessKey(governed::AccessKey);
    /// The key set that an authority fetched for a workload trust.
    ISSUER_KEYS = 52, "issuer-keys", Some(GrantAction::Administer) => IssuerKeys(governed::IssuerKeys);
    /// Another version of a tag for some sites.
    TAG_OVERRIDE = 54, "tag-override", Some(GrantAction::Administer) => TagOverride(governed::TagOverride);
}
