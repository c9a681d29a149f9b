//! Maps a provider's claims to a user: name, mail address, groups and administrator status.

use auth::jwt::{JwtClaims, quoted};
use model::{Expression, ExternalUser};
use protocol::record::governed::{OidcProvider, SourceId};
use serde_json::Value;

use super::OidcError;
use super::client::ProviderClient;

/// The claims that give the user name by default, the best first.
const NAME_CLAIMS: [&str; 3] = ["preferred_username", "email", "name"];

/// A user as a provider describes them.
#[derive(Debug)]
pub(super) struct DescribedPerson {
    pub(super) person: ExternalUser,
    /// A warning for the user.
    pub(super) warning: Option<String>,
}

/// The filter of a provider's groups. As in Harbor, a match anywhere in a name is enough.
pub(crate) fn group_filter(provider: &OidcProvider) -> Result<Option<Expression>, String> {
    let text = &provider.group_filter;
    (!text.is_empty())
        .then(|| Expression::read(text).and_then(|_| Expression::read(&format!(".*(?:{text}).*"))))
        .transpose()
}

pub(crate) fn groups_claim(provider: &OidcProvider) -> &str {
    if provider.groups_claim.is_empty() { "groups" } else { &provider.groups_claim }
}

/// A claim's text. A mail address that the provider calls unverified could be anybody's.
fn trusted_text<'c>(claims: &'c JwtClaims, name: &str) -> Option<&'c str> {
    claims.text(name).filter(|_| name != "email" || claims.values("email_verified") != ["false"])
}

fn user_name<'c>(provider: &OidcProvider, claims: &'c JwtClaims) -> Option<&'c str> {
    match provider.user_claim.as_str() {
        "" => NAME_CLAIMS.iter().find_map(|name| trusted_text(claims, name)),
        name => trusted_text(claims, name),
    }
}

/// Whether the provider left the groups out because they are too many, as Entra ID does above 200.
fn overflows(provider: &OidcProvider, claims: &JwtClaims) -> bool {
    let name = groups_claim(provider);
    let is_elsewhere = claims.get("_claim_names").is_some_and(|names| names.get(name).is_some());
    claims.get(name).is_none() && (is_elsewhere || (name == "groups" && claims.values("hasgroups") == ["true"]))
}

fn read_user(provider: &OidcProvider, claims: &JwtClaims) -> Result<DescribedPerson, OidcError> {
    let missing = |what: &str| {
        let names = quoted(&claims.0.keys().map(String::as_str).collect::<Vec<_>>().join(", "));
        OidcError::Refused(format!(
            "the provider sent no {what}, only the claims {names}: an administrator has to check its scopes and user_claim"
        ))
    };
    let subject = claims.text("sub").ok_or_else(|| missing("id (sub)"))?;
    let login = user_name(provider, claims).ok_or_else(|| missing("usable user name"))?;
    // Zitadel sends roles as the keys of an object.
    let granted = |(role, value): (&String, &Value)| (value.is_object() || *value == true).then(|| role.clone());
    let roles = claims.get(groups_claim(provider)).and_then(Value::as_object);
    let keys = roles.map(|roles| roles.iter().filter_map(granted).collect());
    let mut groups: Vec<String> = keys.unwrap_or_else(|| claims.values(groups_claim(provider)));
    let administrator = groups.iter().any(|group| provider.admin_groups.contains(group));
    if let Some(filter) = group_filter(provider).map_err(OidcError::Refused)? {
        groups.retain(|group| filter.matches(group));
    }
    let warning = overflows(provider, claims).then(|| {
        format!(
            "{} left your groups out because you are in too many, so you have none of their roles here. An \
             administrator has to make it send only the groups that are assigned to this application, or app roles \
             (groups_claim: roles).",
            provider.name
        )
    });
    let user = ExternalUser {
        source: SourceId::Oidc(provider.id),
        subject: subject.to_owned(),
        login: login.to_owned(),
        email: trusted_text(claims, "email").unwrap_or_default().to_owned(),
        real_name: claims.text("name").unwrap_or_default().to_owned(),
        groups,
        administrator,
        password_mark: 0,
    };
    Ok(DescribedPerson { person: user, warning })
}

impl ProviderClient<'_> {
    /// Builds the user from a grant. Claims missing from the verified ones are fetched from the user info endpoint.
    pub(super) async fn user(&self, mut claims: JwtClaims, granted: &Value) -> Result<DescribedPerson, OidcError> {
        let provider = &self.provider;
        let is_complete = user_name(provider, &claims).is_some() && claims.get(groups_claim(provider)).is_some();
        if !is_complete && let Some(more) = self.user_info(granted).await? {
            if more.text("sub") != claims.text("sub") {
                return Err(OidcError::Refused(
                    "the provider's ID token and user information name different people".into(),
                ));
            }
            for (name, value) in more.0 {
                claims.0.entry(name).or_insert(value);
            }
        }
        read_user(provider, &claims)
    }
}

#[cfg(test)]
mod tests {

    use serde_json::json;

    use super::*;

    fn read(provider: &OidcProvider, claims: Value) -> Result<DescribedPerson, OidcError> {
        read_user(provider, &JwtClaims(claims.as_object().cloned().unwrap()))
    }

    #[test]
    fn groups_are_filtered_after_the_admin_group_is_looked_for() {
        let provider = OidcProvider {
            groups_claim: "realm_access.roles".into(),
            group_filter: "^reg-".into(),
            admin_groups: ["root".to_owned()].into(),
            ..OidcProvider::default()
        };
        let claims = json!({ "sub": "1", "name": "Ada", "realm_access": { "roles": ["reg-dev", "no-reg-x", "root"] } });
        let user = read(&provider, claims).unwrap().person;
        assert_eq!((user.groups, user.administrator), (vec!["reg-dev".to_owned()], true));
    }

    #[test]
    fn groups_may_be_a_text_a_list_or_the_keys_of_an_object() {
        for groups in
            [json!("dev"), json!(["dev"]), json!({ "dev": { "4711": "example.zitadel.cloud" }, "admins": false })]
        {
            let claims = json!({ "sub": "1", "name": "Ada", "groups": groups });
            assert_eq!(read(&OidcProvider::default(), claims).unwrap().person.groups, ["dev"]);
        }
    }

    #[test]
    fn an_unverified_mail_address_is_neither_a_name_nor_kept() {
        let claims = json!({ "sub": "1", "email": "boss@example.org", "email_verified": false, "name": "Eve" });
        let user = read(&OidcProvider::default(), claims.clone()).unwrap().person;
        assert_eq!((user.login.as_str(), user.email.as_str()), ("Eve", ""));
        assert!(read(&OidcProvider { user_claim: "email".into(), ..OidcProvider::default() }, claims).is_err());
    }
}
