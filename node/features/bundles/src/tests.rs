//! Tests of the reader with damaged input, and of the site inventory.

use proptest::prelude::*;
use protocol::identity::NodeSecret;
use protocol::record::{
    HybridTime, Incarnation, Position, Record, RecordDraft, RecordId, RecordKey, RecordKind, ScopeId,
};
use protocol::{Algorithm, Digest, canonical};

use super::format::{BLOCK, NamedKey, Part, Statement, padding};
use super::inventory::Inventory;
use super::{format, *};
use crate::reader::BundleCheck;

fn bundle() -> Vec<u8> {
    let secret = NodeSecret::from_seed([1; 32]);
    let contents: [&[u8]; 5] = [b"records", b"inventory", b"index", b"", &[7; 512]];
    let statement = Statement {
        format: format::FORMAT,
        reads: format::FORMAT,
        mesh: "mesh".into(),
        exporter: NamedKey { site: "hq".into(), key: secret.key() },
        receiver: None,
        sequence: 1,
        incremental: false,
        created: 1000,
        image_count: 0,
        record_count: 0,
        records: vec![Part::of(contents[0])],
        inventory: Part::of(contents[1]),
        index: Part::of(contents[2]),
        manifests: Vec::new(),
        cached: Vec::new(),
        caught_up: None,
        deltas: Vec::new(),
        blobs: vec![Part::of(contents[3]), Part { digest: Digest::of(Algorithm::Sha512, contents[4]), size: 512 }],
    };
    let text = serde_json::to_vec(&statement).unwrap();
    let mut file = format::head(&secret.sign(&blake3::derive_key(format::CONTEXT, &text)).0, &text);
    for (entry, content) in statement.entries().zip(contents) {
        file.extend([entry.header(), content.to_vec(), vec![0; padding(entry.part.size)]].concat());
    }
    [file, vec![0; 2 * BLOCK]].concat()
}

fn check(file: &[u8], piece: usize) -> Result<BundleReport, BundleRefusal> {
    let mut check = BundleCheck::default();
    file.chunks(piece).try_for_each(|piece| check.feed(Bytes::copy_from_slice(piece)))?;
    check.finish()
}

#[test]
fn a_bundle_is_a_tar_whose_headers_stay_the_same_between_versions() {
    let file = bundle();
    let mut archive = tar::Archive::new(&file[..]);
    let last = archive.entries().unwrap().last().unwrap().unwrap();
    assert_eq!(last.path_bytes().len(), "blobs/sha512/".len() + 128);
    assert_eq!(
        Digest::sha256(&file[..BLOCK]).hex(),
        "ccc3f2be2bf80c4a4079f4d91bcebed1cf840b39da00f76cccf72214e096facb"
    );
}

proptest! {
    #[test]
    fn any_changed_or_missing_byte_is_refused(at: prop::sample::Index, bits in 1..=255_u8, piece in 1..3000_usize) {
        let mut file = bundle();
        prop_assert_eq!(check(&file, piece).unwrap().bytes, file.len() as u64);
        let at = at.index(file.len());
        prop_assert_eq!(check(&file[..at], piece), Err(BundleRefusal::Truncated(at as u64)));
        file[at] ^= bits;
        prop_assert!(check(&file, piece).is_err());
    }
}

fn record(seq: u64, actor: &str) -> Record {
    let draft = RecordDraft {
        scope: ScopeId([1; 32]),
        time: HybridTime(seq),
        kind: RecordKind::MANIFEST,
        key: RecordKey::single(),
        value: None,
        position: Position { incarnation: Incarnation(1), seq },
        grant: RecordId::NONE,
        actor,
        prev: Vec::new(),
    };
    draft.sign(&NodeSecret::from_seed([1; 32])).unwrap()
}

#[test]
fn a_stock_lists_exactly_its_records_in_few_bytes_and_notices_a_fork() {
    let records: Vec<_> = (1..=1500).map(|seq| record(seq, "ann")).collect();
    let (mut theirs, mut ours, has) = (Inventory::default(), Inventory::default(), |at: usize| at % 400 != 7);
    for at in (0..1500).map(|n| n * 7 % 1500).filter(|at| has(*at)) {
        theirs.add(&records[at]);
        ours.add(&if at == 1400 { record(1401, "a copy of the machine") } else { records[at].clone() });
    }
    assert!(records.iter().enumerate().all(|(at, record)| theirs.lists(record) == has(at)));
    assert!(canonical::encode(&theirs).len() < 150);
    theirs.forget_forks(&ours);
    assert!(theirs.lists(&records[100]) && !theirs.lists(&records[1400]));
}
