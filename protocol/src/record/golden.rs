//! The bytes of every kind of value. Signatures cover them: never change a row, only add rows.

use super::governed::*;
use super::value::*;
use super::{FormatLevel, GrantAction, Incarnation, OfKind, Position, RecordId, RecordKind, ScopeId};
use crate::cut::{Cut, RecordName};
use crate::identity::NodeKey;
use crate::trust::*;
use crate::{Algorithm, ContentRoot, Digest, Timestamp};

const NODE: NodeKey = NodeKey([0xaa; 32]);
const RECORD: RecordId = RecordId([0xbb; 32]);
const SCOPE: ScopeId = ScopeId([0xcc; 32]);
const TIMES: (Timestamp, Timestamp) = (Timestamp(5), Timestamp(300));

type Row = (RecordKind, Value, Vec<u8>);

/// Decodes a row: `0a` is a byte, `0a*32` repeats it, `'text` is a length followed by that text.
pub(super) fn bytes(words: &str) -> Vec<u8> {
    let word = |word: &str| match word.strip_prefix('\'') {
        Some(text) => [&[text.len() as u8], text.as_bytes()].concat(),
        None => {
            let (byte, times) = word.split_once('*').unwrap_or((word, "1"));
            vec![u8::from_str_radix(byte, 16).unwrap(); times.parse().unwrap()]
        }
    };
    words.split_whitespace().flat_map(word).collect()
}

fn row<T: OfKind>(kind: u16, value: T, words: &str) -> Row {
    assert_eq!(T::KIND.0, kind);
    (T::KIND, value.into_value(), bytes(words))
}

fn digest(algorithm: Algorithm) -> Digest {
    let text = match algorithm {
        Algorithm::Sha256 => format!("sha256:{}", "dd".repeat(32)),
        Algorithm::Sha512 => format!("sha512:{}", "ee".repeat(64)),
    };
    text.parse().unwrap()
}

fn of_trust() -> Vec<Row> {
    use GrantAction::{Administer, Delete, Hold, Issue, Observe, Push, Scan, Tag};
    let mut rights = [Hold, Push, Tag, Delete, Observe, Scan, Administer, Issue]
        .map(|action| GrantRight { action, over: RightExtent::Everything });
    (rights[0].over, rights[1].over) = (RightExtent::Projects("p".into()), RightExtent::Scope(SCOPE));
    let grant = Grant {
        node: NODE,
        site: "shop".into(),
        labels: [("k".into(), "v".into())].into(),
        rights: rights.into(),
        ids: IdBlock { first: 1, count: 2 },
        not_before: TIMES.0,
        not_after: TIMES.1,
        serial: 3,
        epoch: 0,
        any_rank: false,
    };
    let last = || vec![Position { incarnation: Incarnation(8), seq: 9 }];
    let scopes = [(SCOPE, EndorsementLists { by: NODE, list: 1, count: 2, digest: [3; 32] })].into();
    let stolen = RevocationVerdict::Compromised(Compromise { since: TIMES.0, scopes, endorsers: vec![NODE] });
    let target = Target::Node(NODE);
    let terms = Some(VerdictTerms { from: Some(SCOPE), until: None, replaces: vec![RECORD] });
    let names = |times: &[u64]| times.iter().map(|time| RecordName { time: Timestamp(*time), id: [0xbb; 8] }).collect();
    vec![
        row(
            1,
            grant.clone(),
            "aa*32 'shop 01 'k 'v 08 00 01 'p 01 02 cc*32 02 00 03 00 04 00 05 00 06 00 07 00 01 02 05 ac 02 03",
        ),
        row(
            1,
            Grant { rights: Vec::new(), epoch: 7, any_rank: true, ..grant.clone() },
            "aa*32 'shop 01 'k 'v 00 01 02 05 ac 02 03 03 01 07 05 01 01",
        ),
        row(1, Grant { rights: Vec::new(), epoch: 7, ..grant }, "aa*32 'shop 01 'k 'v 00 01 02 05 ac 02 03 03 01 07"),
        row(2, Revocation::new(target, RevocationVerdict::Retired { farewell: Some(RECORD) }), "00 aa*32 00 01 bb*32"),
        row(
            2,
            Revocation::new(Target::Grant(RECORD), RevocationVerdict::Narrowed { last: last() }),
            "01 bb*32 01 01 08 09",
        ),
        row(2, Revocation::new(target, stolen.clone()), "00 aa*32 02 05 01 cc*32 aa*32 01 02 03*32 01 aa*32"),
        row(
            2,
            Revocation { target, verdict: stolen.clone(), terms: terms.clone(), any_rank: true },
            "00 aa*32 02 05 01 cc*32 aa*32 01 02 03*32 01 aa*32 03 44 01 01 cc*32 00 01 bb*32 05 01 01",
        ),
        row(
            2,
            Revocation { target, verdict: stolen, terms, any_rank: false },
            "00 aa*32 02 05 01 cc*32 aa*32 01 02 03*32 01 aa*32 03 44 01 01 cc*32 00 01 bb*32",
        ),
        row(3, Endorsement { node: NODE, list: 7, records: vec![RECORD] }, "aa*32 07 01 bb*32"),
        row(4, Suspension { node: NODE, lifted: true, last: last() }, "aa*32 01 01 08 09"),
        row(5, Departure { last: last() }, "01 08 09"),
        row(
            6,
            Cut { written: TIMES.1, drop: names(&[5, 7]), anchors: names(&[6]) },
            "ac 02 02 05 bb*8 02 bb*8 01 06 bb*8",
        ),
        row(7, LevelStatement { serial: 4, reads: FormatLevel(3), wrote: FormatLevel(2) }, "04 03 02"),
        row(8, ActsReceipt { seen: [(NODE, last())].into() }, "02 24 01 aa*32 01 08 09"),
        row(
            9,
            Renewal { not_after: TIMES.0, labels: [("k".into(), (2, "v".into()))].into(), record_limit: 7 },
            "03 01 05 05 06 01 'k 02 'v 07 01 07",
        ),
        row(
            15,
            SealedCa { recipient: NODE, ca: [3; 32], until: TIMES.1, former_until: Some(TIMES.0), sealed: vec![7] },
            "aa*32 03*32 ac 02 01 05 01 07",
        ),
        row(13, Rules { version: 2 }, "02"),
    ]
}

fn of_content() -> Vec<Row> {
    let project = |life| ProjectValue { name: "app".parse().unwrap(), nonce: [6; 16], life };
    let plain = ProjectSettings::new(TIMES.0, true, false);
    let full = ProjectSettings {
        mode: TagMode::Home("hub".into()),
        epoch: 2,
        reopens: Some(RECORD),
        id: 7,
        owner: "ann".into(),
        updated: TIMES.1,
        metadata: [("k".into(), "v".into())].into(),
        ..plain.clone()
    };
    let (digest, long) = (digest(Algorithm::Sha256), digest(Algorithm::Sha512));
    let pushed = ManifestValue {
        withdrawn: false,
        source_pushed: None,
        restored: None,
        media_type: "a/b".parse().unwrap(),
        size: 9,
        root: ContentRoot([3; 32]),
        children: vec![digest],
        subject: Some(long),
        blobs: vec![BlobClaim { digest, size: 8, root: Some(ContentRoot([4; 32])) }],
    };
    vec![
        row(20, project(ProjectLife::Open(plain)), "'app 06*16 00 01 00 05 00 00 00 00 00 05 00"),
        row(20, project(ProjectLife::Open(full)), "'app 06*16 00 01 00 05 01 'hub 02 01 bb*32 07 'ann ac 02 01 'k 'v"),
        row(20, project(ProjectLife::Closed { seen: 2, fingerprint: [3; 32] }), "'app 06*16 01 02 03*32"),
        row(24, pushed.clone(), "'a/b 09 03*32 01 21 01 dd*32 01 41 02 ee*64 01 21 01 dd*32 08 01 04*32"),
        row(25, TagValue::new(Some(digest), 2, true), "01 21 01 dd*32 02 01"),
        row(25, TagValue::new(None, 2, false), "00 02 00"),
        row(
            25,
            TagValue {
                line: crate::tag_line::TagLine { good: vec![digest], withdrawn: vec![(digest, Timestamp(5))] },
                guarded: true,
                withdrawn: true,
                ..TagValue::new(Some(digest), 2, true)
            },
            "01 21 01 dd*32 02 01 02 01 01 04 01 01 06 47 01 21 01 dd*32 01 21 01 dd*32 05",
        ),
        row(
            25,
            TagValue { guarded: true, withdrawn: true, ..TagValue::new(None, 2, true) },
            "00 02 01 02 01 01 04 01 01",
        ),
        row(
            25,
            TagValue {
                deletion: Some(crate::deletion::DeletionMark { id: 7, is_part: true, repository: Some(TIMES.0) }),
                restored: Some(TIMES.0),
                line: crate::tag_line::TagLine { good: vec![digest], withdrawn: vec![] },
                guarded: true,
                withdrawn: true,
                ..TagValue::new(None, 2, false)
            },
            "00 02 00 02 01 01 04 01 01 06 24 01 21 01 dd*32 00 08 05 01 07 01 01 05 0a 02 01 05",
        ),
        row(
            24,
            ManifestValue { children: vec![], subject: None, blobs: vec![], withdrawn: true, ..pushed.clone() }
                .restoring(TIMES.0),
            "'a/b 09 03*32 00 00 00 02 01 01 04 02 01 05 06 03 01 05 00",
        ),
        row(
            24,
            ManifestValue { children: vec![], subject: None, blobs: vec![], withdrawn: true, ..pushed.clone() },
            "'a/b 09 03*32 00 00 00 02 01 01",
        ),
        row(
            24,
            ManifestValue { subject: None, blobs: vec![], withdrawn: true, source_pushed: Some(TIMES.0), ..pushed },
            "'a/b 09 03*32 01 21 01 dd*32 00 00 02 01 01 04 02 01 05",
        ),
        row(26, Denial { denied: false, reason: "why".into() }, "00 'why"),
        row(30, Policy { rules: 2, repository: Some("p/a".parse().unwrap()), body: vec![9] }, "02 01 'p/a 01 09"),
        row(32, ObservedTag { digest, at: TIMES.0 }, "21 01 dd*32 05"),
    ]
}

fn of_accounts() -> Vec<Row> {
    let (id, (created, updated)) = (7, TIMES);
    let user = User {
        id,
        generation: 2,
        administrator: true,
        disabled: false,
        email: "e".into(),
        real_name: "r".into(),
        comment: "c".into(),
        created,
        updated,
        verifier: None,
        outside: None,
        ignore_pulls: false,
    };
    let robot = Robot {
        id,
        generation: 2,
        permissions: vec!["p".into()],
        disabled: false,
        expires: Some(Timestamp(9)),
        days: Some(8),
        secret: [3; 32],
        description: "d".into(),
        creator: "c".into(),
        created,
        updated,
        ignore_pulls: false,
    };
    let role = CustomRole { id, permissions: ["p".into()].into(), description: "d".into(), created, updated };
    vec![
        row(11, user.clone(), "07 02 01 00 'e 'r 'c 05 ac 02"),
        row(11, User { verifier: Some([3; 32]), ..user }, "07 02 01 00 'e 'r 'c 05 ac 02 03*32"),
        row(
            12,
            Group { id, origin: 2, dn: "dn".into(), members: [9].into(), created, updated, outside: None },
            "07 02 'dn 01 09 05 ac 02",
        ),
        row(21, Member { id, roles: [2].into(), created, updated }, "07 01 02 05 ac 02"),
        row(22, robot.clone(), "07 02 01 'p 00 01 09 01 08 03*32 'd 'c 05 ac 02"),
        row(22, Robot { ignore_pulls: true, ..robot }, "07 02 01 'p 00 01 09 01 08 03*32 'd 'c 05 ac 02 02 01 01"),
        row(23, role, "07 01 'p 'd 05 ac 02"),
        row(36, AccountDetails { created, texts: [("email".into(), "e".into())].into() }, "05 01 'email 'e"),
        row(37, RobotRights { robot: id, created, permissions: ["p".into()].into() }, "07 05 01 'p"),
    ]
}

fn of_settings() -> Vec<Row> {
    let (id, (created, updated)) = (7, TIMES);
    let label = Label { id, name: "n".into(), description: "d".into(), color: "c".into(), created, updated };
    let upstream = |private, open| Upstream {
        id,
        name: "n".into(),
        kind: "k".into(),
        url: "u".into(),
        description: "d".into(),
        insecure: true,
        certificates: "c".into(),
        realms: ["r".into()].into(),
        private,
        open,
        limits: UpstreamLimits { connections: Some(2), requests: Some(3), bytes: Some(4) },
        fetched_by: Default::default(),
        publishes_all: false,
        mirror_of: String::new(),
        created,
        updated,
    };
    let webhook = Webhook {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        url: "a://b/c".into(),
        format: WebhookFormat::Slack,
        event_types: ["e".to_owned()].into(),
        insecure: true,
        disabled: true,
        site: "s".into(),
        origin: "o".into(),
        created,
        updated,
        author: String::new(),
    };
    vec![
        row(
            34,
            Webhook { author: "u7".into(), ..webhook.clone() },
            "02 01 07 04 02 'n 06 02 'd 09 08 'a://b/c 0b 01 02 0d 03 01 'e 0e 01 01 11 01 01 13 02 's 15 02 'o \
             16 01 05 18 02 ac 02 1a 03 'u7",
        ),
        row(
            34,
            webhook,
            "02 01 07 04 02 'n 06 02 'd 09 08 'a://b/c 0b 01 02 0d 03 01 'e 0e 01 01 11 01 01 13 02 's 15 02 'o \
             16 01 05 18 02 ac 02",
        ),
        row(14, SettingValue { value: "true".into() }, "'true"),
        row(27, Quota { bytes: Some(9), updated }, "01 09 ac 02"),
        row(28, label, "07 'n 'd 'c 05 ac 02"),
        row(31, upstream(false, true), "07 'n 'k 'u 'd 01 'c 01 'r 00 01 01 02 01 03 01 04 05 ac 02"),
        row(
            31,
            Upstream { fetched_by: ["s".into()].into(), ..upstream(false, true) },
            "07 'n 'k 'u 'd 01 'c 01 'r 00 01 01 02 01 03 01 04 05 ac 02 02 03 01 's",
        ),
        row(
            31,
            Upstream {
                fetched_by: ["s".into()].into(),
                publishes_all: true,
                mirror_of: "m".into(),
                ..upstream(false, true)
            },
            "07 'n 'k 'u 'd 01 'c 01 'r 00 01 01 02 01 03 01 04 05 ac 02 02 03 01 's 04 01 01 06 02 'm",
        ),
        row(31, upstream(true, false), "07 'n 'k 'u 'd 01 'c 01 'r 01 00 01 02 01 03 01 04 05 ac 02"),
        row(35, LabelAssignment { at: created }, "05"),
    ]
}

fn of_placement() -> Vec<Row> {
    let ((created, updated), set) = (TIMES, |one: &str| [one.to_owned()].into());
    let policy = PlacementPolicy {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        disabled: true,
        projects: set("p"),
        repositories: set("r"),
        tags: set("t"),
        except_tags: set("e"),
        versions: "v".into(),
        untagged: true,
        labels: set("l"),
        media_types: set("m"),
        platforms: set("o"),
        pushed_within: 2,
        pulled_within: 3,
        newest: 4,
        sites: set("s"),
        min_copies: 5,
        allowed_regions: set("a"),
        mode: PlacementMode::Scheduled,
        schedule: "c".into(),
        windows: set("w"),
        time_zone: "z".into(),
        priority: -1,
        rate: 6,
        monthly_bytes: 8,
        prune: true,
        created,
        updated,
        unreadable: true,
        preheat: false,
    };
    let words = "02 01 07 04 02 'n 06 02 'd 09 01 01 0b 03 01 'p 0d 03 01 'r 0f 03 01 't 11 03 01 'e 13 02 'v 15 01 01 \
         17 03 01 'l 19 03 01 'm 1b 03 01 'o 1d 01 02 1f 01 03 21 01 04 23 03 01 's 25 01 05 27 03 01 'a 29 01 02 \
         2b 02 'c 2d 03 01 'w 2f 02 'z 30 01 01 33 01 06 35 01 08 36 01 01 38 01 05 3a 02 ac 02 3d 01 01";
    let preheat = PlacementPolicy { preheat: true, ..policy.clone() };
    vec![row(43, policy, words), row(43, preheat, &format!("{words} 3e 01 01"))]
}

fn of_external() -> Vec<Row> {
    let (created, updated) = TIMES;
    let rule = ReplicationRule {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        disabled: true,
        upstream: 2,
        pulls: true,
        site: "s".into(),
        filters: vec![RuleFilter { kind: RuleFilterKind::Tag, values: vec!["v".into()], excludes: Some(true) }],
        trigger: RuleTrigger::EventBased,
        cron: "c".into(),
        namespace: "m".into(),
        replaced: -1,
        overrides: true,
        deletes: true,
        speed: 3,
        in_chunks: true,
        single_active: true,
        created,
        updated,
        versions: "x".into(),
        newest: 3,
        platforms: ["p".to_owned()].into(),
    };
    vec![row(
        44,
        rule,
        "02 01 07 04 02 'n 06 02 'd 09 01 01 0b 01 02 0d 01 01 0f 02 's 11 07 01 01 01 'v 01 01 13 01 02 15 02 'c \
         17 02 'm 19 01 01 1a 01 01 1c 01 01 1f 01 06 20 01 01 22 01 01 24 01 05 26 02 ac 02 \
         29 02 'x 2b 01 03 2d 03 01 'p",
    )]
}

fn of_sources() -> Vec<Row> {
    let ((created, updated), set) = (TIMES, |one: &str| [one.to_owned()].into());
    let key = ExternalGroupKey([4; 16]);
    let external = Some(ExternalAccount {
        source: SourceId::Ldap(3),
        subject: "s".into(),
        login: "l".into(),
        groups: [key].into(),
        administrator: true,
        refused: Some(SourceRefusal::Locked),
        password_mark: 9,
    });
    let group = Group { outside: Some(ExternalGroup { source: SourceId::Oidc(3), key }), ..Group::default() };
    let directory = LdapDirectory {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        disabled: true,
        servers: set("s"),
        referral_servers: set("r"),
        plain: true,
        insecure: true,
        certificates: "c".into(),
        bind_dn: "b".into(),
        base_dn: "p".into(),
        scope: LdapScope::One,
        filter: "f".into(),
        name_attribute: "u".into(),
        id_attribute: "i".into(),
        group_base_dn: "g".into(),
        group_scope: LdapScope::Base,
        group_filter: "h".into(),
        group_name_attribute: "a".into(),
        membership_attribute: "m".into(),
        direct_groups_only: true,
        admin_groups: set("x"),
        refresh: 2,
        timeout: 3,
        created,
        updated,
    };
    vec![
        row(
            11,
            User { outside: external.clone(), ..User::default() },
            "00*9 00*32 00 03 1c 01 00 03 's 'l 01 04*16 01 01 02 09",
        ),
        row(
            11,
            User { outside: external, ignore_pulls: true, ..User::default() },
            "00*9 00*32 00 03 1c 01 00 03 's 'l 01 04*16 01 01 02 09 04 01 01",
        ),
        row(12, group, "00*6 02 13 01 01 03 04*16"),
        row(
            47,
            directory,
            "02 01 07 04 02 'n 06 02 'd 09 01 01 0b 03 01 's 0d 03 01 'r 0e 01 01 10 01 01 12 02 'c 15 02 'b 17 02 'p \
             19 01 01 1b 02 'f 1d 02 'u 1f 02 'i 21 02 'g 23 01 02 25 02 'h 26 02 'a 29 02 'm 2b 01 01 2c 03 01 'x \
             2e 01 02 30 01 03 32 01 05 34 02 ac 02",
        ),
        row(
            48,
            PersonConfirmation { created, person: updated, password: created, users: IdRuns::of(&[3, 4, 9].into()) },
            "03 01 05 05 02 ac 02 07 01 05 09 05 02 03 02 04 01",
        ),
        row(
            48,
            PersonConfirmation { created, person: updated, password: created, users: Default::default() },
            "03 01 05 05 02 ac 02 07 01 05",
        ),
    ]
}

fn of_retention() -> Vec<Row> {
    let ((created, updated), set) = (TIMES, |one: &str| [one.to_owned()].into());
    let selection = TagSelection {
        repositories: set("r"),
        except_repositories: set("x"),
        tags: set("t"),
        except_tags: set("e"),
        versions: "v".into(),
    };
    let immutable =
        ImmutableRule { id: 7, name: "n".into(), disabled: true, selection: selection.clone(), created, updated };
    let retention = RetentionRule {
        id: 7,
        name: "n".into(),
        position: 2,
        disabled: true,
        selection,
        untagged: true,
        labels: set("l"),
        limit: KeepLimit::PulledWithin(3),
        created,
        updated,
        unclear: true,
    };
    vec![
        row(
            45,
            retention,
            "02 01 07 04 02 'n 06 01 02 09 01 01 0b 0e 01 'r 01 'x 01 't 01 'e 'v 0d 01 01 0f 03 01 'l 11 02 04 03 \
             12 01 05 14 02 ac 02 17 01 01",
        ),
        row(46, immutable, "02 01 07 04 02 'n 06 01 01 09 0e 01 'r 01 'x 01 't 01 'e 'v 0a 01 05 0c 02 ac 02"),
    ]
}

fn of_security() -> Vec<Row> {
    let (id, (created, updated), digest) = (7, TIMES, Some(digest(Algorithm::Sha256)));
    let (name, description, set) = (|| "n".to_owned(), || "d".to_owned(), |one: &str| [one.to_owned()].into());
    let entry = TrustEntry {
        id,
        name: name(),
        description: description(),
        kind: TrustKind::X509,
        material: "m".into(),
        identity: "i".into(),
        issuer: "o".into(),
        purposes: [TrustPurpose::Image, TrustPurpose::Verdict, TrustPurpose::Vex].into(),
        revoked: true,
        created,
        updated,
    };
    let gate = PullGate {
        id,
        name: name(),
        description: description(),
        mode: GateMode::Enforce,
        repositories: set("r"),
        signed: set("s"),
        severity: Some(Severity::Critical),
        fixable: true,
        grace: 2,
        allow_unknown: true,
        wait: 3,
        max_age: 4,
        scanned_at: set("a"),
        hold: true,
        bind_pushers: true,
        created,
        updated,
        unreadable: true,
    };
    let exception = GateException {
        id,
        name: name(),
        rule: ExceptedRule::Unscanned,
        cve: "c".into(),
        package: "p".into(),
        repository: "r".into(),
        digest,
        until: Timestamp(9),
        reason: "why".into(),
        floor: true,
        created,
        updated,
    };
    let finding = Finding {
        id: "c".into(),
        package: "p".into(),
        version: "1".into(),
        fixed: "2".into(),
        severity: Severity::High,
        score: 9,
        first_seen: created,
    };
    let verdict = ScanVerdict {
        scanner: name(),
        scanner_version: "1".into(),
        database: created,
        scanned: updated,
        findings: vec![finding],
        omitted: vec![OmittedFindings { severity: Severity::Low, fixable: true, count: 8, first_seen: created }],
        sbom: digest,
        report: digest,
        gaps: vec![ScanGap { reason: "r".into(), is_total: true }],
    };
    let held = HeldTag {
        digest,
        previous: digest,
        pusher: "ci".into(),
        site: "hub".into(),
        pushed: created,
        is_rollback: true,
    };
    let epoch = ScanEpoch {
        site: "hub".into(),
        scanner: name(),
        database: created,
        except: digest.into_iter().collect(),
        stated: updated,
    };
    let adapter = ScannerAdapter {
        id,
        name: name(),
        description: description(),
        url: "u".into(),
        auth: "a".into(),
        skip_certificate_check: true,
        use_internal_address: true,
        disabled: true,
        site: "hub".into(),
        created,
        updated,
    };
    vec![
        row(
            29,
            verdict,
            "02 02 'n 04 02 '1 06 01 05 08 02 ac 02 0b 0c 01 'c 'p '1 '2 04 09 05 0d 05 01 02 01 08 05 0e 23 01 \
             21 01 dd*32 10 23 01 21 01 dd*32 12 04 01 'r 01",
        ),
        row(
            54,
            TagOverride {
                id,
                name: name(),
                repository: "r".into(),
                tag: "t".into(),
                digest,
                sites: "s".into(),
                nodes: [].into(),
                priority: 3,
                hold: true,
                yields: false,
                created,
                updated,
            },
            "02 01 07 04 02 'n 07 02 'r 09 02 't 0b 23 01 21 01 dd*32 0d 02 's 0f 01 03 10 01 01 12 01 05 14 02 ac 02",
        ),
        row(
            54,
            TagOverride {
                id,
                name: name(),
                repository: "r".into(),
                tag: "t".into(),
                digest,
                sites: "s".into(),
                nodes: [("s".into(), NODE)].into(),
                priority: 3,
                hold: true,
                yields: true,
                created,
                updated,
            },
            "02 01 07 04 02 'n 07 02 'r 09 02 't 0b 23 01 21 01 dd*32 0d 02 's 0f 01 03 10 01 01 12 01 05 14 02 ac 02 \
             16 23 01 's aa*32 18 01 01",
        ),
        row(
            33,
            entry,
            "02 01 07 04 02 'n 06 02 'd 09 01 02 0b 02 'm 0d 02 'i 0f 02 'o 11 04 03 00 01 02 13 01 01 14 01 05 \
             16 02 ac 02",
        ),
        row(
            38,
            gate,
            "02 01 07 04 02 'n 06 02 'd 09 01 02 0a 03 01 'r 0d 03 01 's 0f 02 01 05 10 01 01 12 01 02 14 01 01 \
             16 01 03 19 01 04 1b 03 01 'a 1c 01 01 1f 01 01 20 01 05 22 02 ac 02 25 01 01",
        ),
        row(
            39,
            exception,
            "02 01 07 04 02 'n 07 01 02 09 02 'c 0b 02 'p 0d 02 'r 0f 23 01 21 01 dd*32 10 01 09 12 04 'why 14 01 \
             01 16 01 05 18 02 ac 02",
        ),
        row(40, held, "02 23 01 21 01 dd*32 04 23 01 21 01 dd*32 06 03 'ci 08 04 'hub 0a 01 05 0c 01 01"),
        row(41, epoch, "02 04 'hub 04 02 'n 06 01 05 09 23 01 21 01 dd*32 0a 02 ac 02"),
        row(
            42,
            adapter,
            "02 01 07 04 02 'n 06 02 'd 08 02 'u 0a 02 'a 0c 01 01 0e 01 01 11 01 01 13 04 'hub 14 01 05 16 02 ac \
             02",
        ),
    ]
}

fn of_tokens() -> Vec<Row> {
    let ((created, updated), set) = (TIMES, |one: &str| [one.to_owned()].into());
    let provider = OidcProvider {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        disabled: true,
        issuer: "i".into(),
        client_id: "c".into(),
        public_client: true,
        certificates: "p".into(),
        insecure: true,
        scopes: "s".into(),
        user_claim: "u".into(),
        groups_claim: "g".into(),
        group_filter: "f".into(),
        admin_groups: set("a"),
        parameters: set("x"),
        logout: true,
        refresh: 2,
        created,
        updated,
        own_redirect_uri: true,
    };
    let trust = WorkloadTrust {
        id: 7,
        name: "n".into(),
        description: "d".into(),
        disabled: true,
        issuer: "i".into(),
        audience: "a".into(),
        claims: set("c"),
        robot: "r".into(),
        keys: "k".into(),
        certificates: "p".into(),
        created,
        updated,
    };
    let key = AccessKey {
        name: "n".into(),
        owner_created: created,
        secret: [3; 32],
        access: KeyAccess::Push,
        projects: [SCOPE].into(),
        expires: updated,
        created,
    };
    vec![
        row(
            49,
            provider,
            "02 01 07 04 02 'n 06 02 'd 09 01 01 0b 02 'i 0d 02 'c 0e 01 01 10 02 'p 12 01 01 14 02 's 17 02 'u \
             19 02 'g 1b 02 'f 1c 03 01 'a 1f 03 01 'x 20 01 01 22 01 02 24 01 05 26 02 ac 02 28 01 01",
        ),
        row(
            50,
            trust,
            "02 01 07 04 02 'n 06 02 'd 09 01 01 0b 02 'i 0d 02 'a 0f 03 01 'c 11 02 'r 13 02 'k 14 02 'p 16 01 05 \
             18 02 ac 02",
        ),
        row(51, key, "02 02 'n 05 01 05 07 20 03*32 09 01 01 0b 21 01 cc*32 0d 02 ac 02 0e 01 05"),
        row(52, IssuerKeys { issuer: "i".into(), keys: "k".into() }, "03 02 'i 05 02 'k"),
    ]
}

pub(super) fn rows() -> Vec<Row> {
    [
        of_trust(),
        of_content(),
        of_retention(),
        of_accounts(),
        of_sources(),
        of_settings(),
        of_security(),
        of_placement(),
        of_external(),
        of_tokens(),
    ]
    .concat()
}

#[test]
fn every_value_has_its_golden_bytes() {
    for (kind, value, bytes) in rows() {
        assert_eq!(value.encode(), bytes, "{value:?}");
        assert_eq!(Value::read(kind, &bytes), Ok(value));
        for bad in [&bytes[..bytes.len() - 1], &[&bytes[..], b"x"].concat()] {
            assert!(Value::read(kind, bad).is_err(), "{kind}: {bad:?}");
        }
    }
}

#[test]
fn every_kind_has_a_row_that_sets_all_its_numbered_fields() {
    let rows = rows();
    for kind in RecordKind::ALL {
        let is_reserved = matches!(Value::read(*kind, &[]), Ok(Value::Opaque(_)));
        assert!(
            is_reserved || rows.iter().any(|(of, value, _)| of == kind && value.unset_fields() == 0),
            "add a row for {kind}"
        );
    }
}
