//! Text formatting of objections and signatures.

use api_types::security::{CheckedSignature, PullObjection, PullOutcome, SignatureStatus};
use model::is_hidden;
use protocol::pull_gate::{CountedFindings, GateObjection};
use protocol::record::governed::TrustPurpose;
use protocol::{Digest, Timestamp};
use signatures::SignatureFormat;

use crate::evaluate::{Cause, Objection};
use crate::evidence::Attachment;
use crate::facts::{GuardedRepository, ManifestFacts};
use crate::rules::{AppliedGate, GateOrigin, ProjectRules};
use crate::signatures::{Check, CheckedEnvelope, Statement};

const UNVERIFIED_ATTESTATION: &str = "an attestation, which is no signature, and is not verified";

/// Sanitizes text from scanners, certificates and administrators for a client's terminal.
fn plain(text: &str) -> String {
    text.chars().take(1200).map(|c| if is_hidden(c) { ' ' } else { c }).collect()
}

/// Formats a time to the minute.
fn moment(at: Timestamp) -> String {
    format!("{} UTC", api_types::time(at).to_string().chars().take(16).collect::<String>().replace('T', " "))
}

const fn format_name(format: SignatureFormat) -> &'static str {
    match format {
        SignatureFormat::Cosign => "cosign",
        SignatureFormat::Notation => "notation",
    }
}

fn findings(CountedFindings { example, count }: &CountedFindings) -> String {
    let severity = example.severity.as_str();
    if example.id.is_empty() {
        return format!("{count} findings, the worst {severity}");
    }
    let fix = if example.fixed.is_empty() { "no fix yet".to_owned() } else { format!("fixed in {}", example.fixed) };
    let more = if *count > 1 { format!(", and {} more", count - 1) } else { String::new() };
    format!("{} ({severity}) in {} {}, {fix}{more}", example.id, example.package, example.version)
}

fn envelope_words(
    rules: &ProjectRules,
    envelope: &CheckedEnvelope,
    now: Timestamp,
) -> (SignatureStatus, Option<String>, String) {
    let words = envelope.checks.iter().filter_map(|(signer, check)| {
        let entry = &rules.signers.get(*signer)?.entry;
        let (status, detail) = match check {
            Check::Rejected(why) if envelope.is_attestation() => {
                (SignatureStatus::Unchecked, format!("{UNVERIFIED_ATTESTATION}: {why}"))
            }
            Check::Rejected(why) => (SignatureStatus::Rejected, why.to_string()),
            Check::Valid { .. } if entry.revoked => (SignatureStatus::Rejected, "its signer is revoked".to_owned()),
            Check::Valid { until: Some(until), .. } if *until <= now => {
                (SignatureStatus::Rejected, format!("it expired at {}", moment(*until)))
            }
            Check::Valid { signed_by, .. } => {
                let (status, purpose, what) = match envelope.statement.as_ref()? {
                    Statement::Signature => {
                        (SignatureStatus::Valid, Some(TrustPurpose::Image), "signature of an image")
                    }
                    Statement::Verdict(_) => (SignatureStatus::Attestation, Some(TrustPurpose::Verdict), "scan result"),
                    Statement::Vex(_) => (SignatureStatus::Attestation, Some(TrustPurpose::Vex), "VEX statement"),
                    Statement::Other(kind) => (SignatureStatus::Attestation, None, kind.as_str()),
                };
                match (status, purpose.is_none_or(|purpose| entry.purposes.contains(&purpose))) {
                    (SignatureStatus::Valid, true) => (status, format!("signed by {signed_by}")),
                    (SignatureStatus::Valid, false) => {
                        (SignatureStatus::Rejected, "its signer is not trusted for images".to_owned())
                    }
                    (_, true) => (status, format!("an attestation ({what}), which is no signature")),
                    (_, false) => (status, format!("an attestation ({what}) by a signer that is not trusted for that")),
                }
            }
        };
        // A failed check only shows that this signer was tried.
        let signer = matches!(check, Check::Valid { .. }).then(|| entry.name.clone());
        Some((status, signer, plain(&detail)))
    });
    words.min_by_key(|(status, signer, _)| (*status as u8, signer.is_none())).unwrap_or_else(|| {
        let detail = if envelope.is_attestation() {
            UNVERIFIED_ATTESTATION
        } else {
            "no trusted signer matches it, or it is a large attestation"
        };
        (SignatureStatus::Unchecked, None, detail.to_owned())
    })
}

/// The signatures and attestations of an image.
pub(super) fn signatures(rules: &ProjectRules, attachments: &[Attachment], now: Timestamp) -> Vec<CheckedSignature> {
    let mut all = Vec::new();
    for attachment in attachments {
        let blank = CheckedSignature {
            manifest: attachment.manifest.to_string(),
            subject: attachment.subject.to_string(),
            ..CheckedSignature::default()
        };
        let Some(checked) = &attachment.checked else {
            let detail = "it has not arrived at this site".to_owned();
            all.push(CheckedSignature { status: SignatureStatus::Pending, detail, ..blank });
            continue;
        };
        all.extend(checked.envelopes.iter().map(|envelope| {
            let (status, trust_entry, detail) = envelope_words(rules, envelope, now);
            CheckedSignature {
                format: format_name(envelope.format).to_owned(),
                status,
                trust_entry,
                detail,
                ..blank.clone()
            }
        }));
    }
    all.sort_by_key(|signature| signature.status as u8);
    all
}

fn unsigned(rules: &ProjectRules, applied: &AppliedGate, facts: &ManifestFacts, now: Timestamp) -> String {
    let wanted = if let GateOrigin::ContentTrust(format) = applied.origin {
        // Pipelines written for Harbor match "not signed by cosign".
        format!("the image is not signed by {0}: it has no trusted {0} signature", format_name(format))
    } else {
        format!(
            "it is not signed by {}",
            applied.gate.signed.iter().map(String::as_str).collect::<Vec<_>>().join(" or ")
        )
    };
    let mut attached = signatures(rules, &facts.attachments, now);
    attached.retain(|signature| !signature.detail.starts_with(UNVERIFIED_ATTESTATION));
    attached.sort_by_key(|signature| signature.status != SignatureStatus::Rejected);
    match attached.first() {
        None => wanted,
        Some(CheckedSignature { status: SignatureStatus::Valid, trust_entry: Some(other), .. }) => {
            format!("{wanted}, but by {other}")
        }
        Some(CheckedSignature { status: SignatureStatus::Attestation, .. }) => {
            format!("{wanted} (an attestation is no signature)")
        }
        Some(signature) => format!("{wanted} (a signature does not count: {})", signature.detail),
    }
}

/// Returns a hint on who may make an exception, and how.
fn exception(at: &GuardedRepository, applied: &AppliedGate, what: &str) -> String {
    let project = &at.rules.project;
    let (who, floor) = if applied.is_floor() {
        ("a system administrator".to_owned(), " --mesh-wide")
    } else {
        (format!("an administrator of {project}"), "")
    };
    format!(
        "{who} can make an exception: portolan exception create NAME --project {project} --repository {} {what}{floor} \
         --expires-in 30d --reason TEXT",
        at.repository.path()
    )
}

/// Returns the reason for a digest's denial and the remedy; `None` if it is not denied.
pub(super) fn denial(rules: &ProjectRules, digest: &Digest) -> Option<(String, String)> {
    let message = format!("{digest} is blocked: {}", plain(rules.denied.get(digest)?));
    Some((message, format!("a system administrator must unblock it: portolan artifact unblock {digest}")))
}

/// Formats an objection to a manifest with these facts, or to one of its platforms.
pub(super) fn objection(
    at: &GuardedRepository,
    facts: &ManifestFacts,
    objection: &Objection,
    now: Timestamp,
) -> PullObjection {
    let (rules, image) = (&*at.rules, objection.image);
    let applied = objection.gate(rules);
    let except = |what: String| applied.map(|applied| exception(at, applied, &what)).unwrap_or_default();
    let except_image = |rule: &str| except(format!("--rule {rule} --digest {image}"));
    let update = |found: &CountedFindings| match found.example.id.as_str() {
        "" => "update the image".to_owned(),
        id => format!("update the image, or {}", except(format!("--cve {id}"))),
    };
    let mut cve = None;
    let (rule, message, advice) = match &objection.cause {
        Cause::Denied(digest) => {
            let (message, advice) = denial(rules, digest).unwrap_or_default();
            ("denied", message, advice)
        }
        Cause::Unverified(_) => {
            let advice = "trust its signer: portolan signer create".to_owned();
            ("unverified", "a signature is attached, but no trusted signer exists to verify it".to_owned(), advice)
        }
        Cause::Gate(_, GateObjection::Unreadable) => {
            ("unreadable", "the gate has a rule of a newer version".to_owned(), "upgrade this site".to_owned())
        }
        Cause::Gate(_, GateObjection::Unsigned) => {
            let message = applied.map(|applied| unsigned(rules, applied, facts, now)).unwrap_or_default();
            ("unsigned", message, format!("sign it, or {}", except_image("unsigned")))
        }
        Cause::Gate(_, GateObjection::Unscanned) => {
            let advice = format!("scan it (portolan scan {}@{image}), or {}", at.repository, except_image("unscanned"));
            // Anonymous callers read this too, and do not learn the names of sites.
            let is_narrowed = applied.is_some_and(|applied| !applied.gate.scanned_at.is_empty());
            let place = if is_narrowed { " at a site that the gate names in scanned_at" } else { "" };
            ("unscanned", format!("it has not been scanned{place}"), advice)
        }
        Cause::Gate(_, GateObjection::Unscannable(why)) => {
            ("unscanned", format!("it can't be scanned: {why}"), except_image("unscanned"))
        }
        Cause::Gate(_, GateObjection::Unjudged(gap)) => {
            let advice = format!("remove the cause and scan it again, or {}", except_image("unscanned"));
            ("unjudged", format!("it could not be fully judged: {}", gap.reason), advice)
        }
        Cause::Gate(_, GateObjection::Outdated(database)) => {
            let message = format!("its scan used a vulnerability database of {}, which is too old", moment(*database));
            ("outdated", message, format!("update the scanner's database, or {}", except_image("unscanned")))
        }
        Cause::Gate(_, GateObjection::Vulnerable(found)) => {
            cve = Some(found.example.id.clone());
            ("vulnerable", format!("it has {}", findings(found)), update(found))
        }
        Cause::Gate(_, GateObjection::InGrace(found, ends)) => {
            cve = Some(found.example.id.clone());
            ("grace", format!("it has {}; the grace ends at {}", findings(found), moment(*ends)), update(found))
        }
    };
    let is_of_platform = facts.children.contains(&image) && !matches!(objection.cause, Cause::Denied(_));
    let message = if is_of_platform { format!("{message} (in its platform {image})") } else { message };
    PullObjection {
        gate: applied.map(|applied| applied.gate.name.clone()).unwrap_or_default(),
        floor: applied.is_some_and(AppliedGate::is_floor),
        rule: rule.to_owned(),
        outcome: if objection.refuses { PullOutcome::Refused } else { PullOutcome::Warned },
        message: plain(&message),
        advice: plain(&advice),
        cve: cve.filter(|id| !id.is_empty()),
    }
}
