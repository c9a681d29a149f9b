//! The first peers that a joined node contacts: its inviter, and other sites it learned of. They are stored as text in
//! `identity/seeds`: a line for each site with its key, addresses and names, and one for each grant that proves the
//! other sites.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use mesh::endpoint::PeerAddress;
use mesh::join::FallbackSites;
use protocol::broadcast::EncodedRecord;
use protocol::canonical;
use protocol::identity::NodeKey;
use site::HostName;
use site::invitation::InvitationToken;

/// The prefix of a grant's line. A site's line begins with its key.
const GRANT: &str = "grant";

/// Formats the seeds: the inviter, then the others.
pub(super) fn text(token: &InvitationToken, others: &FallbackSites) -> String {
    let line = |(site, addresses): (&NodeKey, &Vec<PeerAddress>)| {
        let names = token.names.iter().filter(|_| *site == token.inviter).map(ToString::to_string);
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).chain(names).collect();
        format!("{site} {}\n", addresses.join(" "))
    };
    let sites = others.sites.iter().filter(|(site, _)| *site != token.inviter).map(|(site, at)| (site, at));
    let sites = std::iter::once((&token.inviter, &token.addresses)).chain(sites).map(line);
    let grants = others.grants.iter().map(|grant| format!("{GRANT} {}\n", BASE64.encode(canonical::encode(grant))));
    sites.chain(grants).collect()
}

/// Parses the output of [`text`]. Unreadable lines are skipped, because any seed is enough to find the mesh.
pub(super) fn read(text: &str) -> FallbackSites {
    let mut others = FallbackSites::default();
    for (first, rest) in text.lines().filter_map(|line| line.split_once(' ')) {
        if first == GRANT {
            let bytes = BASE64.decode(rest).unwrap_or_default();
            others.grants.extend(canonical::decode::<EncodedRecord>(&bytes));
        } else if let Ok(site) = first.parse() {
            others.sites.push((site, rest.split(' ').filter_map(|address| address.parse().ok()).collect()));
        }
    }
    others
}

/// The DNS names in the output of [`text`].
pub(super) fn names(text: &str) -> Vec<(NodeKey, Vec<HostName>)> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.filter_map(|(site, rest)| Some((site.parse().ok()?, HostName::among(rest.split(' '))))).collect()
}

#[cfg(test)]
mod tests {
    use mesh::join::InvitationSecret;
    use protocol::Timestamp;

    use super::*;

    #[test]
    fn what_was_told_is_read_again_the_inviter_first() {
        let at = |port: u16| vec![format!("quic:10.0.0.1:{port}").parse().unwrap()];
        let token = InvitationToken {
            root: NodeKey([1; 32]),
            inviter: NodeKey([2; 32]),
            addresses: at(1),
            names: HostName::among(["tcp:hub:443"]),
            secret: InvitationSecret([3; 32]),
            expires: Timestamp(5000),
        };
        let grant = EncodedRecord { record: vec![7; 40], value: Some(vec![8; 9]) };
        let others =
            FallbackSites { grants: vec![grant], sites: vec![(NodeKey([4; 32]), at(4)), (token.inviter, at(9))] };
        let text = text(&token, &others);
        assert_eq!(names(&text), [(token.inviter, token.names.clone()), (NodeKey([4; 32]), Vec::new())]);
        let sites = vec![(token.inviter, at(1)), (NodeKey([4; 32]), at(4))];
        assert_eq!(read(&text), FallbackSites { sites, ..others });
        assert_eq!(read(&format!("{text}grant !\nnobody\nno key\n")), read(&text));
    }
}
