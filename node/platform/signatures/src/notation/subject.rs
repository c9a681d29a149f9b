//! The certificate subject that a trust entry requires, as in `trustedIdentities` of notation's trust policy.

use std::fmt;

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::{BmpString, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc3280, rfc4519};
use x509_cert::der::{Tag, Tagged as _};
use x509_cert::name::Name;

use crate::SignerError;
use crate::outcome::printable;

const ATTRIBUTES: [(&str, ObjectIdentifier); 14] = [
    ("C", rfc4519::C),
    ("ST", rfc4519::ST),
    ("O", rfc4519::O),
    ("S", rfc4519::ST),
    ("OU", rfc4519::OU),
    ("CN", rfc4519::CN),
    ("L", rfc4519::L),
    ("STREET", rfc4519::STREET),
    ("POSTALCODE", rfc4519::POSTAL_CODE),
    ("SERIALNUMBER", rfc4519::SERIAL_NUMBER),
    ("DC", rfc4519::DC),
    ("UID", rfc4519::UID),
    ("E", rfc3280::EMAIL_ADDRESS),
    ("EMAILADDRESS", rfc3280::EMAIL_ADDRESS),
];
/// The number of leading attributes that are required.
const REQUIRED: usize = 3;

/// Attributes that a certificate's subject must have, in any order and among others. `*` requires none.
#[derive(Debug)]
pub(super) struct Subject {
    text: String,
    attributes: Vec<(ObjectIdentifier, String)>,
}

impl Subject {
    pub(super) fn parse(text: &str) -> Result<Self, SignerError> {
        let text = text.strip_prefix("x509.subject:").unwrap_or(text).trim();
        match text {
            "" => return Err(SignerError::NoSubject),
            "*" => return Ok(Self { text: "any subject".to_owned(), attributes: Vec::new() }),
            _ => {}
        }
        let wrong = |reason: String| SignerError::Subject(printable(&reason));
        let mut attributes: Vec<(ObjectIdentifier, String)> = Vec::new();
        for part in split(text) {
            let (name, value) =
                part.split_once('=').ok_or_else(|| wrong(format!("has a part \"{part}\" without =")))?;
            let name = name.trim();
            let known = ATTRIBUTES.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
            let oid = known.ok_or_else(|| wrong(format!("has the unknown attribute {name}")))?.1;
            if attributes.iter().any(|(earlier, _)| *earlier == oid) {
                return Err(wrong(format!("names {name} twice")));
            }
            attributes.push((oid, unescape(value).ok_or_else(|| wrong(format!("has no readable value for {name}")))?));
        }
        match ATTRIBUTES.iter().take(REQUIRED).find(|(_, oid)| attributes.iter().all(|(given, _)| given != oid)) {
            Some((name, _)) => Err(wrong(format!("lacks {name}; notation requires C, ST and O"))),
            None => Ok(Self { text: text.to_owned(), attributes }),
        }
    }

    /// Whether each required attribute occurs in `name` once, with exactly that value.
    pub(super) fn matches(&self, name: &Name) -> bool {
        self.attributes.iter().all(|(oid, wanted)| {
            let mut found = name.0.iter().flat_map(|part| part.0.iter()).filter(|attribute| attribute.oid == *oid);
            found.next().and_then(text_of).is_some_and(|value| value == *wanted) && found.next().is_none()
        })
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn text_of(attribute: &AttributeTypeAndValue) -> Option<String> {
    let (tag, bytes) = (attribute.value.tag(), attribute.value.value());
    if tag == Tag::BmpString {
        return BmpString::from_ucs2(bytes).ok().map(|text| text.chars().collect());
    }
    let is_text = [Tag::Utf8String, Tag::PrintableString, Tag::Ia5String, Tag::TeletexString].contains(&tag);
    String::from_utf8(bytes.to_vec()).ok().filter(|_| is_text)
}

/// Splits at unescaped commas.
fn split(text: &str) -> impl Iterator<Item = &str> {
    let mut escaped = false;
    text.split(move |c| {
        let separates = c == ',' && !escaped;
        escaped = c == '\\' && !escaped;
        separates
    })
}

/// A value without the spaces around it and with the escapes of RFC 4514 resolved; `None` if it is empty or broken.
fn unescape(value: &str) -> Option<String> {
    let (mut bytes, mut significant) = (Vec::new(), 0);
    let mut rest = value.trim_start().bytes();
    while let Some(byte) = rest.next() {
        if byte == b'\\' {
            let next = rest.next()?;
            bytes.push(match char::from(next).to_digit(16) {
                Some(high) => u8::try_from(high * 16 + char::from(rest.next()?).to_digit(16)?).ok()?,
                None => next,
            });
        } else {
            bytes.push(byte);
        }
        if byte != b' ' {
            significant = bytes.len();
        }
    }
    bytes.truncate(significant);
    String::from_utf8(bytes).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_matches_a_name_that_has_all_its_attributes() {
        let name: Name = r"CN=release,OU=a,OU=b,O=Müller\, Inc.,ST=WA,C=US".parse().unwrap();
        for (subject, expected) in [
            ("*", true),
            (r"C=US, ST=WA, O=Müller\, Inc.", true),
            (r"x509.subject: cn = release , O=M\c3\bcller\2C Inc., S=WA, C=US", true),
            (r"C=US, ST=WA, O=Müller\, Inc., CN=releas", false),
            (r"C=US, ST=WA, O=Müller\, Inc., CN=Release", false),
            (r"CN=release\ , C=US, ST=WA, O=Müller\, Inc.", false),
            (r"C=US, ST=WA, O=Müller\, Inc., CN=*", false),
            (r"C=US, ST=WA, O=Müller\, Inc., L=Seattle", false),
            (r"C=US, ST=WA, O=Müller\, Inc., OU=a", false),
            ("C=US, ST=WA, O=Müller", false),
        ] {
            assert_eq!(Subject::parse(subject).unwrap().matches(&name), expected, "{subject}");
        }
    }
}
