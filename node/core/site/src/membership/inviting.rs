//! Inviting sites. Owns the invitations of this node, which are kept in its settings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use mesh::endpoint::PeerAddress;
use mesh::join::InvitationSecret;
use protocol::Timestamp;
use protocol::trust::RightExtent;
use storage::meta::MetaError;

use super::delete_right::read_with_flags;
use super::editing::{check_hosts, normalised};
use super::ids::free_ranges;
use super::uplink::{ALLOWANCE_LABEL, parse_allowance};
use super::{MeshError, Site, taken};
use crate::invitation::{Invitation, InvitationToken, MAX_ADDRESSES};

/// The setting that keeps invitations.
const INVITATIONS: &str = "mesh.invitations";

/// The most stored invitations. Used and expired ones are evicted.
pub(super) const MAX_INVITATIONS: usize = 1024;

/// The used invitations that outlast a new one. Each join rewrites the whole list.
const MAX_USED: usize = 32;

/// Most sites invited at once.
const MAX_AT_ONCE: usize = 256;

/// The maximum lifetime of an invitation.
pub(super) const MAX_INVITED: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Most characters of the name of a site, of a label's name, and of its value.
const MAX_WORD: usize = 63;

/// Most labels of a site.
const MAX_LABELS: usize = 32;

/// A site to invite.
#[derive(Clone, Debug)]
pub struct SiteToInvite {
    /// Its name.
    pub site: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The projects that it is for: names, or prefixes followed by `*`; all if empty.
    pub projects: Vec<String>,
    /// Whether it may admit other sites.
    pub authority: bool,
    /// Whether it may delete what other sites pushed. An authority always may.
    pub may_delete: bool,
    /// The lifetime of the invitation.
    pub good_for: Duration,
    /// This node's addresses, if they differ from the configured ones.
    pub addresses: Vec<PeerAddress>,
}

/// The state against which each new invitation is checked.
struct Adding {
    invitations: Vec<Invitation>,
    names: BTreeSet<String>,
    /// The ranges of ids left if all invited authorities join.
    blocks: usize,
}

impl Site {
    /// Invites a site, and returns the token for its machine.
    pub async fn invite(&self, invite: SiteToInvite) -> Result<InvitationToken, MeshError> {
        self.issues()?;
        self.check_clock()?;
        self.running()?;
        self.resolve_own_names().await;
        let _turn = self.turn.lock().await;
        let mut adding = self.adding().await?;
        let token = self.add(&mut adding, invite)?;
        self.keep_added(adding, 1).await?;
        Ok(token)
    }

    /// Invites several sites, or none of them when one can't be.
    pub async fn invite_all(&self, invites: Vec<SiteToInvite>) -> Result<Vec<(String, InvitationToken)>, MeshError> {
        self.issues()?;
        self.check_clock()?;
        self.running()?;
        if invites.is_empty() || invites.len() > MAX_AT_ONCE {
            return Err(MeshError::Invalid(format!("invite 1 to {MAX_AT_ONCE} sites at a time")));
        }
        self.resolve_own_names().await;
        let _turn = self.turn.lock().await;
        let mut adding = self.adding().await?;
        let (mut tokens, mut wrong) = (Vec::new(), Vec::new());
        for invite in invites {
            let site = invite.site.clone();
            match self.add(&mut adding, invite) {
                Ok(token) => tokens.push((site, token)),
                Err(why) => wrong.push(format!("{site:?}: {why}")),
            }
        }
        if !wrong.is_empty() {
            return Err(MeshError::Several(wrong.join("; ")));
        }
        self.keep_added(adding, tokens.len()).await?;
        Ok(tokens)
    }

    /// Stores the invitations, of which the last `count` are new.
    async fn keep_added(&self, mut adding: Adding, count: usize) -> Result<(), MeshError> {
        for invitation in adding.invitations.iter_mut().rev().take(count) {
            invitation.over = self.pinned(&invitation.over).await?;
        }
        self.keep(&adding.invitations).await
    }

    /// A revoked authority is not notified; it only notices that the others refuse it.
    async fn check_not_refused(&self) -> Result<(), MeshError> {
        let Some(member) = self.member() else { return Ok(()) };
        let refusing = member.online().await.map(|picture| picture.refused_by).unwrap_or_default();
        let trust = self.records.trust();
        let mut authorities = refusing.iter().filter(|node| trust.may_admit(node) && !trust.is_suspended(node));
        let Some(grant) = authorities.find_map(|node| trust.grant(&trust.lasting(node)?)) else { return Ok(()) };
        Err(MeshError::Invalid(format!(
            "the authority {} refuses this site, which may have been revoked: invite there, or revoke that authority \
             if it was stolen",
            grant.site
        )))
    }

    async fn adding(&self) -> Result<Adding, MeshError> {
        self.check_not_refused().await?;
        let (trust, now) = (self.records.trust(), self.clock.now());
        let mut invitations = self.invitations()?;
        invitations.retain(|invitation| invitation.used.is_some() || now <= invitation.expires);
        let surplus = invitations.iter().filter(|it| it.used.is_some()).count().saturating_sub(MAX_USED);
        invitations.extract_if(.., |it| it.used.is_some()).take(surplus).for_each(drop);
        let open = || invitations.iter().filter(|invitation| invitation.used.is_none());
        let promised = open().filter(|open| open.authority).count();
        let names = taken(&trust).into_iter().chain(open().map(|open| open.site.clone()));
        let names = names.chain(self.approved_names()?).collect();
        let blocks = free_ranges(&trust, self.shared_ids(&trust)).count().saturating_sub(promised);
        Ok(Adding { invitations, names, blocks })
    }

    fn add(&self, adding: &mut Adding, invite: SiteToInvite) -> Result<InvitationToken, MeshError> {
        let invite = SiteToInvite { labels: normalised(invite.labels), ..invite };
        check_hosts(&invite.labels)?;
        let over = check(&invite.site, &invite.labels, &invite.projects, invite.authority)?;
        let addresses = self.reached_at(invite.addresses)?;
        if !adding.names.insert(invite.site.clone()) {
            return Err(MeshError::Taken(invite.site));
        }
        adding.blocks = adding.blocks.checked_sub(invite.authority.into()).ok_or(MeshError::NoIds)?;
        let invitations = &mut adding.invitations;
        if invitations.len() >= MAX_INVITATIONS {
            let used = invitations.iter().position(|invitation| invitation.used.is_some());
            invitations.remove(used.ok_or(MeshError::TooMany)?);
        }
        let (secret, expires) = (self.secret(), self.clock.now().plus(invite.good_for.min(MAX_INVITED)));
        invitations.push(Invitation {
            site: invite.site,
            labels: invite.labels,
            over,
            authority: invite.authority,
            may_delete: invite.may_delete || invite.authority,
            secret: secret.hash(),
            expires,
            used: None,
        });
        Ok(self.token(addresses, secret, expires))
    }

    pub(super) fn secret(&self) -> InvitationSecret {
        let mut secret = InvitationSecret([0; 32]);
        self.entropy.fill(&mut secret.0);
        secret
    }

    pub(super) fn token(
        &self,
        addresses: Vec<PeerAddress>,
        secret: InvitationSecret,
        expires: Timestamp,
    ) -> InvitationToken {
        let (meta, names) = (self.store.meta(), self.names.lock().own.clone());
        InvitationToken { root: meta.membership().root, inviter: meta.author(), addresses, names, secret, expires }
    }

    /// Returns the addresses to give to a joining machine.
    pub(super) fn reached_at(&self, asked: Vec<PeerAddress>) -> Result<Vec<PeerAddress>, MeshError> {
        let names = self.names.lock();
        let own = || self.advertised.iter().chain(&names.resolved).take(MAX_ADDRESSES).copied().collect();
        let addresses: Vec<PeerAddress> = if asked.is_empty() { own() } else { asked };
        if addresses.is_empty() && names.own.is_empty() || addresses.len() > MAX_ADDRESSES {
            return Err(MeshError::Invalid(format!(
                "this node's address is unknown: give 1 to {MAX_ADDRESSES} addresses, or set mesh.advertise"
            )));
        }
        Ok(addresses)
    }

    pub(super) fn invitations(&self) -> Result<Vec<Invitation>, MeshError> {
        let Some(bytes) = self.store.meta().setting(INVITATIONS)? else { return Ok(Vec::new()) };
        let (invitations, flags) = read_with_flags::<Vec<Invitation>>(&bytes)
            .ok_or_else(|| MetaError::Damaged("the invitations can't be read".into()))?;
        Ok(invitations.into_iter().zip(flags).map(|(stored, may_delete)| Invitation { may_delete, ..stored }).collect())
    }

    pub(super) async fn keep(&self, invitations: &[Invitation]) -> Result<(), MeshError> {
        let flags: Vec<bool> = invitations.iter().map(|invitation| invitation.may_delete).collect();
        let bytes =
            postcard::to_allocvec(&(invitations, flags)).map_err(|error| MetaError::Engine(error.to_string()))?;
        Ok(self.store.meta().put_setting(INVITATIONS, bytes).await?)
    }
}

/// Whether a text can be the name of a site, or the name or value of a label.
#[must_use]
pub fn is_word(text: &str) -> bool {
    (1..=MAX_WORD).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/".contains(c))
}

/// Validates a site's name, labels and projects, and returns the extent of its rights.
pub(super) fn check(
    site: &str,
    labels: &BTreeMap<String, String>,
    projects: &[String],
    authority: bool,
) -> Result<Vec<RightExtent>, MeshError> {
    if !is_word(site) {
        return Err(MeshError::Invalid(format!("a site's name must have 1 to {MAX_WORD} letters, digits and -_.:/")));
    }
    if protocol::record_rate::limit_of(labels).is_err() {
        return Err(MeshError::Invalid("the label record-limit takes a whole number, such as 40000000".into()));
    }
    if labels.get(ALLOWANCE_LABEL).is_some_and(|text| parse_allowance(text).is_none()) {
        return Err(MeshError::Invalid(format!("the label {ALLOWANCE_LABEL} takes a size above zero, such as 500MB")));
    }
    if let (_, Some(error)) = crate::SiteLimits::parse(labels) {
        return Err(MeshError::Invalid(error.into()));
    }
    if labels.len() > MAX_LABELS {
        return Err(MeshError::Invalid(format!("a site may have at most {MAX_LABELS} labels")));
    }
    if let Some((name, value)) = labels.iter().find(|(name, value)| !is_word(name) || !is_word(value)) {
        let label = format!("{name:.80}={value:.80}");
        return Err(MeshError::Invalid(format!(
            "{label:?} is not a label: write NAME=VALUE, of 1 to {MAX_WORD} letters, digits and -_.:/ each"
        )));
    }
    if authority && !projects.is_empty() {
        return Err(MeshError::Invalid("an authority holds all projects: omit the list of projects".into()));
    }
    if projects.is_empty() {
        return Ok(vec![RightExtent::Everything]);
    }
    let is_pattern = |text: &String| is_word(text.strip_suffix('*').filter(|rest| !rest.is_empty()).unwrap_or(text));
    if projects.len() > MAX_LABELS {
        return Err(MeshError::Invalid(format!(
            "give at most {MAX_LABELS} projects, each as a name or as a prefix followed by *"
        )));
    }
    if let Some(wrong) = projects.iter().find(|text| !is_pattern(text) || text.contains(char::is_uppercase)) {
        let wrong = format!("{wrong:.80}");
        return Err(MeshError::Invalid(format!(
            "{wrong:?} is not a project name: write a lower-case name, or a prefix followed by *"
        )));
    }
    Ok(projects.iter().map(|pattern| RightExtent::Projects(pattern.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_for_https_is_taken_from_a_url_or_refused() {
        let read = |typed: &str| {
            let labels = normalised([("https.2".to_owned(), typed.to_owned())].into());
            check_hosts(&labels).ok().map(|()| labels["https.2"].clone())
        };
        for typed in ["shop.test", " https://shop.test/ui/ ", "shop.test:5000", "https://shop.test:443"] {
            assert_eq!(read(typed).as_deref(), Some("shop.test"), "{typed}");
        }
        for (typed, host) in
            [("https://[fd00::1]:5000", "fd00::1"), ("fd00::1", "fd00::1"), ("10.0.0.0/8", "10.0.0.0/8")]
        {
            assert_eq!(read(typed).as_deref(), Some(host));
        }
        assert_eq!(["shop_1.test", "10.0.0.0/80", "https://"].map(read), [None, None, None]);
    }

    #[test]
    fn a_wrong_label_or_project_is_named() {
        let checked = |value: &str, project: &str| {
            let labels = BTreeMap::from([("town".to_owned(), value.to_owned())]);
            check("shop", &labels, &[project.to_owned()], false).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(checked("Bonn", "shop*"), Ok(()));
        for (value, project, named) in [("Köln", "a", "town=Köln"), ("a", "Library", "Library"), ("a", "c=d", "c=d")]
        {
            assert!(checked(value, project).unwrap_err().contains(named), "{named}");
        }
    }
}
