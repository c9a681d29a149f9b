//! Verdicts without terms, which meshes of level 1 wrote. No code writes them any more, so they are read from fixed bytes.

use super::thefts::{three_tags, valid};
use super::*;

const WRITTEN: &str = include_str!("without_terms.txt");

impl Mesh {
    /// Adds the lists and revocations that 0.6.0 wrote at this point of a test, in a mesh of level 1.
    fn replay(&mut self, verdict: &str) {
        let before = self.held.len();
        for line in WRITTEN.lines().filter(|line| line.split(' ').next() == Some(verdict)) {
            let [_, author, scope, value] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let (kind, scope) = match scope {
                "revocation" => (RecordKind::REVOCATION, Self::trust_scope()),
                scope => (RecordKind::ENDORSEMENT, ScopeId(from_hex(scope).try_into().unwrap())),
            };
            let value = from_hex(value);
            assert_eq!(kind.level_of(Some(&value)), FormatLevel::FIRST);
            self.write_bytes(author.parse().unwrap(), scope, kind, value, Vec::new());
        }
        assert!(self.held.len() > before, "there is no verdict {verdict}");
    }
}

fn from_hex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

#[test]
fn stored_corrections_keep_their_meaning_and_a_new_verdict_replaces_them() {
    // The stored verdicts, each with the number of valid tags after it. Then the number of tags before the time of a
    // new verdict, and the number that is valid in the end.
    for (stored, since, expected) in [
        (&[("repeated-1", 1), ("repeated-2", 1), ("repeated-3", 1)][..], None, 1),
        (&[("later-1", 0), ("later-2", 2)], None, 2),
        (&[("earlier-1", 3), ("earlier-2", 1), ("earlier-then-repeated", 1)], Some(2), 2),
        (&[("earlier-1", 3), ("earlier-2", 1), ("earlier-then-later", 1)], Some(2), 2),
    ] {
        let (mut mesh, tags, start) = three_tags();
        for &(verdict, expected) in stored {
            mesh.replay(verdict);
            assert_eq!(valid(&mesh.trust(), &tags), expected, "{verdict}");
            assert!(!mesh.is_in(3) && valid(&mesh.trust(), &tags[expected..]) == 0, "{verdict}");
        }
        let predicted = mesh.declare(1, 1, 3, since.map(|tags: u64| start + tags));
        assert_eq!([valid(&mesh.trust(), &tags), valid(&predicted, &tags)], [expected; 2], "{stored:?}");
    }
}

#[test]
fn a_stored_verdict_reaches_only_the_projects_that_it_names_until_it_is_repeated() {
    let (mut mesh, tags, _) = three_tags();
    mesh.tag(4, scope(8));
    mesh.replay("projects");
    let known = mesh.tag(3, scope(8));
    let unknown = mesh.tag(3, scope(9));
    assert!(mesh.evaluate(&known).is_err() && mesh.evaluate(&unknown).is_ok());
    mesh.declare(1, 1, 3, Some(mesh.time() - 2));
    assert!(mesh.evaluate(&unknown).is_err() && valid(&mesh.trust(), &tags) == 3);
}

#[test]
fn a_stored_verdict_of_the_root_ends_what_a_stolen_first_site_did() {
    for (verdict, is_promoted) in [("root-by-equal", false), ("root-by-lower", true)] {
        let mut mesh = Mesh::new();
        mesh.admit(1, 5, everything());
        let honest = [mesh.tag(3, scope(7)), mesh.tag(5, scope(7))];
        mesh.revoke(1, 4, RETIRED);
        mesh.admit(1, 6, everything());
        let evil = mesh.tag(6, scope(7));
        mesh.revoke(1, 3, RevocationVerdict::Narrowed { last: Vec::new() });
        mesh.replay("by-thief");
        assert_eq!(valid(&mesh.trust(), &honest), 0);
        mesh.replay(verdict);
        if is_promoted {
            assert!(mesh.is_in(6), "the lists count only from an authority of the thief's rank");
            mesh.admit(0, 5, everything());
        }
        assert_eq!([1, 3, 4, 5, 6].map(|node| mesh.is_in(node)), [false, true, false, true, false], "{verdict}");
        assert!(valid(&mesh.trust(), &honest) == 2 && mesh.evaluate(&evil).is_err());
    }
}
