//! LDAP directories and Active Directory. `auth::ldap` queries them.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::identity::{LdapDirectoryReq, LdapDirectoryResp};
use auth::Authenticator;
use auth::ldap::{LdapServer, is_filter};
use auth::policy::Resource;
use model::dn::{is_attribute, normal_dn};
use model::{LOCAL_SOURCE, ModelError, ModelSnapshot, ModelTransaction, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::{LdapDirectory, SourceId};
use resources::FieldInput::{Period, Secret, Set, Switch, Text, TextFile, Word};
use resources::{
    FieldDefault, FieldSpec, GovernedResource, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec,
    SECRET_MASK, SecretChange, SecretRules, assign, check_short_name, from_word, invalid, read_period, secret_of,
    show_period, word_of,
};

use crate::Accounts;

/// The most servers, and the most administrators' groups.
const MAX_LISTED: usize = 16;
/// The most bytes of certificates, so that they fit into a record.
const MAX_CERTIFICATES: usize = 24 * 1024;
const SCOPES: &[&str] = &["subtree", "one", "base"];

/// Directories.
#[derive(Debug)]
pub struct LdapDirectoryKind;

const FIELDS: &[FieldSpec] = &[
    FieldSpec::new("servers", Set("URL"), "ldaps://HOST, or ldap://HOST with StartTLS; repeat it for replicas")
        .flag("url")
        .required(),
    FieldSpec::new("base_dn", Text("DN"), "Base of the search for users").flag("base-dn").required(),
    FieldSpec::new("bind_dn", Text("DN"), "The account that searches. Default: search anonymously").flag("bind-dn"),
    FieldSpec::new(
        "bind_password",
        Secret,
        "File with its password, kept on this node only. Changing the servers, --bind-dn, --plain or --insecure removes it",
    )
    .flag("bind-password-file"),
    FieldSpec::new("certificates", TextFile, "PEM file with certificates to trust besides the system's"),
    FieldSpec::new("admin_groups", Set("DN"), "A group whose members administer the system; \"\" for none")
        .flag("admin-group"),
    FieldSpec::new("filter", Text("FILTER"), "Filter that a user must match to log in"),
    FieldSpec::new("scope", Word(SCOPES), "Depth of the search below --base-dn. Default: subtree"),
    FieldSpec::new("name_attribute", Text("NAME"), "The log-in name. Default: uid, or sAMAccountName on Active Directory")
        .flag("name-attribute"),
    FieldSpec::new("id_attribute", Text("NAME"), "The stable id. Default: entryUUID, or objectGUID on Active Directory")
        .flag("id-attribute"),
    FieldSpec::new("group_base_dn", Text("DN"), "Where groups are. Default: the domain of --base-dn")
        .flag("group-base-dn"),
    FieldSpec::new("group_scope", Word(SCOPES), "How far below it groups are. Default: subtree").flag("group-scope"),
    FieldSpec::new("group_filter", Text("FILTER"), "What a group must match to count").flag("group-filter"),
    FieldSpec::new("group_name_attribute", Text("NAME"), "A group's short name. Default: cn")
        .flag("group-name-attribute"),
    FieldSpec::new("membership_attribute", Text("NAME"), "Attribute with a user's groups. Default: memberOf")
        .flag("membership-attribute"),
    FieldSpec::new("nested_groups", Switch, "Count groups within groups").by_default(FieldDefault::On).flag("nested-groups"),
    FieldSpec::new("referral_servers", Set("URL"), "A server to which referrals are followed; \"\" for none")
        .flag("referral-server"),
    FieldSpec::new("refresh", Period, "Interval at which all known users are read").by_default(FieldDefault::Period(Authenticator::DEFAULT_REFRESH)),
    FieldSpec::new("timeout", Period, "Time limit of a request outside a log-in").by_default(FieldDefault::Period(Authenticator::DEFAULT_TIMEOUT)),
    FieldSpec::new("plain", Switch, "Use ldap:// without StartTLS: passwords travel unencrypted"),
    FieldSpec::new("insecure", Switch, "Do not verify the servers' certificates"),
    FieldSpec::new("description", Text("TEXT"), "Description"),
    FieldSpec::new("disabled", Switch, "Deny log-ins of its users"),
];

impl GovernedResource for LdapDirectoryKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::LDAP_DIRECTORY,
        noun: "directory",
        access: KindAccess::System(Resource::Configuration),
        limit: 32,
        routes: KindRoutes {
            path: "/identity/directories/{directory_id}",
            tag: "identity",
            filters: &[],
            list: ("listDirectories", "List LDAP directories."),
            create: Some(("createDirectory", "Connect an LDAP directory or Active Directory.")),
            get: ("getDirectory", "Show a directory."),
            update: ("updateDirectory", "Change a directory. Settings that are not given stay unchanged."),
            delete: Some(("deleteDirectory", "Delete a directory that is disabled or has no accounts.")),
        },
        commands: Some(KindCommands {
            word: "directory",
            section: "directories",
            about: "Manage LDAP directories and Active Directory",
            columns: &[
                ("NAME", "/name"),
                ("SERVERS", "/servers"),
                ("BASE DN", "/base_dn"),
                ("BIND DN", "/bind_dn"),
                ("PASSWORD", "/bind_password"),
                ("DISABLED", "/disabled"),
            ],
            fields: FIELDS,
            sends_whole: false,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-directory", "servers": ["ldaps://ldap.example"], "base_dn": "dc=example",
            "bind_dn": "cn=reader,dc=example", "bind_password": "example-secret", "disabled": true}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = Some(SecretRules {
        purpose: Authenticator::SEARCH_PASSWORD,
        created: |model| model.created,
        bound_to: Authenticator::search_password_binding,
        change: |context| match context.change.bind_password.as_ref().map(api_types::Hidden::reveal) {
            None => Ok(SecretChange::Keep),
            Some(SECRET_MASK) if context.old.is_some() => Ok(SecretChange::Keep),
            Some("") => Ok(SecretChange::Remove),
            Some(password) => {
                TextRules::text("bind_password", 1024).check(password).map(|()| SecretChange::Set(password.into()))
            }
        },
    });
    const WRITES_UNCHANGED: bool = false;

    type Service = Accounts;
    type Item = LdapDirectory;
    type Create = LdapDirectoryReq;
    type Update = LdapDirectoryReq;
    type Change = LdapDirectoryReq;
    type Answer = LdapDirectoryResp;

    fn apply(change: &LdapDirectoryReq, directory: &mut LdapDirectory) -> Result<(), ModelError> {
        merge(change, directory)?;
        check_short_name("a directory's name", &directory.name)?;
        if directory.name.eq_ignore_ascii_case(LOCAL_SOURCE) {
            return Err(invalid("local is the name of Portolan's own accounts: choose another"));
        }
        TextRules::text("a directory's description", 1024).check(&directory.description)?;
        check_connection(directory)?;
        check_searches(directory)
    }

    fn with_record(
        draft: &mut ModelTransaction<'_>,
        old: Option<&LdapDirectory>,
        new: &LdapDirectory,
    ) -> Result<(), ModelError> {
        let lost_group = old.is_some_and(|old| !old.admin_groups.is_subset(&new.admin_groups));
        draft.follow_source(SourceId::Ldap(new.id), (&new.name, new.disabled), lost_group.then_some(&new.admin_groups))
    }

    fn in_use(snapshot: &ModelSnapshot, directory: &LdapDirectory) -> Option<String> {
        snapshot.source_in_use(SourceId::Ldap(directory.id), directory.disabled)
    }

    async fn show(accounts: &Accounts, it: &LdapDirectory, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let has_password = secret_of::<Self>(&accounts.store, it)?.is_some();
        let time = |at: protocol::Timestamp| api_types::Time::at(Duration::from_millis(at.0));
        let (refresh, timeout) = (Authenticator::refresh_period(it), Authenticator::directory_patience(it));
        let it = it.clone();
        Ok(LdapDirectoryResp {
            id: it.id.into(),
            name: it.name,
            description: it.description,
            disabled: it.disabled,
            servers: it.servers,
            referral_servers: it.referral_servers,
            plain: it.plain,
            insecure: it.insecure,
            certificates: it.certificates,
            bind_dn: it.bind_dn,
            bind_password: if has_password { SECRET_MASK.into() } else { String::new() },
            base_dn: it.base_dn,
            scope: word_of(&it.scope),
            filter: it.filter,
            name_attribute: it.name_attribute,
            id_attribute: it.id_attribute,
            group_base_dn: it.group_base_dn,
            group_scope: word_of(&it.group_scope),
            group_filter: it.group_filter,
            group_name_attribute: it.group_name_attribute,
            membership_attribute: it.membership_attribute,
            nested_groups: !it.direct_groups_only,
            admin_groups: it.admin_groups,
            refresh: show_period(refresh.as_secs()),
            timeout: show_period(timeout.as_secs()),
            creation_time: time(it.created),
            update_time: time(it.updated),
        })
    }

    fn property<'a>(directory: &'a LdapDirectory, key: &str) -> Option<ItemProperty<'a>> {
        Some(match key {
            "description" => ItemProperty::Text(&directory.description),
            "disabled" => ItemProperty::Flag(directory.disabled),
            "creation_time" => ItemProperty::Time(directory.created),
            "update_time" => ItemProperty::Time(directory.updated),
            _ => return None,
        })
    }

    fn same_name(one: &str, other: &str) -> bool {
        one.eq_ignore_ascii_case(other)
    }
}

fn merge(change: &LdapDirectoryReq, it: &mut LdapDirectory) -> Result<(), ModelError> {
    assign(&mut it.name, &change.name);
    assign(&mut it.description, &change.description);
    assign(&mut it.disabled, &change.disabled);
    assign(&mut it.plain, &change.plain);
    assign(&mut it.insecure, &change.insecure);
    assign(&mut it.direct_groups_only, &change.nested_groups.map(|nested| !nested));
    for (field, text) in [
        (&mut it.certificates, &change.certificates),
        (&mut it.bind_dn, &change.bind_dn),
        (&mut it.base_dn, &change.base_dn),
        (&mut it.filter, &change.filter),
        (&mut it.name_attribute, &change.name_attribute),
        (&mut it.id_attribute, &change.id_attribute),
        (&mut it.group_base_dn, &change.group_base_dn),
        (&mut it.group_filter, &change.group_filter),
        (&mut it.group_name_attribute, &change.group_name_attribute),
        (&mut it.membership_attribute, &change.membership_attribute),
    ] {
        assign(field, &text.as_ref().map(|text| text.trim().to_owned()));
    }
    for (field, texts) in [
        (&mut it.servers, &change.servers),
        (&mut it.referral_servers, &change.referral_servers),
        (&mut it.admin_groups, &change.admin_groups),
    ] {
        let filled = |texts: &BTreeSet<String>| {
            texts.iter().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty()).collect()
        };
        assign(field, &texts.as_ref().map(filled));
    }
    for (name, field, word) in
        [("scope", &mut it.scope, &change.scope), ("group_scope", &mut it.group_scope, &change.group_scope)]
    {
        assign(field, &word.as_ref().map(|word| from_word(name, word, "subtree, one, base")).transpose()?);
    }
    for (name, field, text) in
        [("refresh", &mut it.refresh, &change.refresh), ("timeout", &mut it.timeout, &change.timeout)]
    {
        assign(field, &text.as_ref().map(|text| read_period(name, text)).transpose()?);
    }
    Ok(())
}

fn check_connection(directory: &LdapDirectory) -> Result<(), ModelError> {
    let LdapDirectory { servers, referral_servers, certificates, .. } = directory;
    // Harbor's clients send their settings one by one, and switch the directory on last.
    if !directory.disabled && (servers.is_empty() || directory.base_dn.is_empty()) {
        return Err(invalid(
            "a directory needs servers and base_dn, which Harbor's settings call ldap_url and ldap_base_dn",
        ));
    }
    if servers.len().max(referral_servers.len()).max(directory.admin_groups.len()) > MAX_LISTED {
        return Err(invalid(format!("servers, referral_servers and admin_groups may each have {MAX_LISTED} entries")));
    }
    for url in servers.iter().chain(referral_servers) {
        TextRules::name("a server's URL", 280).check(url)?;
        url.parse::<LdapServer>().map_err(invalid)?;
    }
    if certificates.contains("PRIVATE KEY") {
        return Err(invalid(
            "certificates holds a private key, which every site could read: give only the certificates",
        ));
    }
    if certificates.len() > MAX_CERTIFICATES {
        return Err(invalid("certificates may have at most 24 KiB"));
    }
    if !certificates.is_empty() {
        base::pem::certificates(certificates.as_bytes())
            .map_err(|error| invalid(format!("certificates must be one or more PEM certificates: {error}")))?;
    }
    if directory.timeout > 60 {
        return Err(invalid("timeout may be 60s at most"));
    }
    // Active Directory also takes NAME@DOMAIN and DOMAIN\NAME here.
    TextRules { may_be_empty: true, ..TextRules::name("bind_dn", 512) }.check(&directory.bind_dn)
}

fn check_searches(it: &LdapDirectory) -> Result<(), ModelError> {
    let admins = it.admin_groups.iter().map(|dn| ("admin_groups", dn));
    for (field, dn) in [("base_dn", &it.base_dn), ("group_base_dn", &it.group_base_dn)].into_iter().chain(admins) {
        TextRules { may_be_empty: true, ..TextRules::name(field, 512) }.check(dn)?;
        if !dn.is_empty() && normal_dn(dn).is_none() {
            return Err(invalid(format!(
                "{field} takes a distinguished name such as cn=staff,dc=example,dc=org, not {dn:?}"
            )));
        }
    }
    for (field, filter) in [("filter", &it.filter), ("group_filter", &it.group_filter)] {
        TextRules::text(field, 4096).check(filter)?;
        if ["%s", "{0}", "{{", "{username}"].iter().any(|placeholder| filter.contains(placeholder)) {
            return Err(invalid(format!("{field} takes no placeholder: the name is compared with name_attribute")));
        }
        if !is_filter(filter) {
            return Err(invalid(format!(
                "{field} must be an LDAP filter such as (objectClass=person), not {filter:?}"
            )));
        }
    }
    for (field, name) in [
        ("name_attribute", &it.name_attribute),
        ("id_attribute", &it.id_attribute),
        ("group_name_attribute", &it.group_name_attribute),
        ("membership_attribute", &it.membership_attribute),
    ] {
        if !name.is_empty() && !is_attribute(name) {
            return Err(invalid(format!("{field} must be the name of one attribute, not {name:?}")));
        }
    }
    Ok(())
}
