//! The one parser of PEM. It accepts any line ends, or none, and names a block that it can't use.
//!
//! The parser of rustls skips a line that it does not recognise, and so loses a certificate of a chain that was joined
//! without a line end.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::config::text;

/// The largest file. A system's whole bundle of roots has a quarter of a MiB.
const MAX_FILE: u64 = 4 << 20;

/// The most characters of a label in an error.
const MAX_LABEL: usize = 40;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The label endings of blocks that share a file with certificates, and hold none.
const BESIDE_CERTIFICATES: [&str; 5] = ["PRIVATE KEY", "PUBLIC KEY", "PARAMETERS", "X509 CRL", "CERTIFICATE REQUEST"];

/// The reason why a PEM text can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// The text has no certificate.
    #[error("it holds no certificate in PEM; a binary file needs `openssl x509 -inform der`")]
    NoCertificate,
    /// The text has no private key.
    #[error("it holds no private key in PEM")]
    NoKey,
    /// The first line of a block is missing or mistyped.
    #[error("PEM block {0} has no line that starts with -----BEGIN: copy it again")]
    NoBegin(usize),
    /// A block can't be used.
    #[error("PEM block {number} ({label:?}) {problem}")]
    Block {
        /// The position of the block, from 1.
        number: usize,
        /// The label of the block.
        label: String,
        /// The problem and its remedy.
        problem: &'static str,
    },
}

impl From<PemError> for io::Error {
    fn from(error: PemError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// One block of a PEM text.
pub struct Block<'a> {
    /// The words after `BEGIN`, such as `CERTIFICATE`.
    pub label: &'a str,
    number: usize,
    /// The text after the label, up to the next block.
    rest: &'a str,
}

impl Block<'_> {
    /// The content; `None` if the block is truncated or is not base64.
    #[must_use]
    pub fn der(&self) -> Option<Vec<u8>> {
        let (body, _) = self.rest.split_once(END)?;
        // A key copied out of JSON or an environment variable has its line ends spelled out.
        let body: String = body.replace("\\r", "").replace("\\n", "").split_whitespace().collect();
        let body = body.trim_end_matches('=');
        BASE64_STANDARD_NO_PAD.decode(body).or_else(|_| BASE64_URL_SAFE_NO_PAD.decode(body)).ok()
    }

    /// Whether the block holds a private key, of any form.
    #[must_use]
    pub fn is_private_key(&self) -> bool {
        self.label.contains("PRIVATE KEY")
    }

    fn content(&self) -> Result<Vec<u8>, PemError> {
        self.der().ok_or_else(|| self.error("is damaged or cut off: copy it again, with its BEGIN and END lines"))
    }

    fn error(&self, problem: &'static str) -> PemError {
        PemError::Block { number: self.number, label: self.label.chars().take(MAX_LABEL).collect(), problem }
    }
}

/// Returns the blocks in `text`, and ignores the text around them.
pub fn blocks(text: &str) -> impl Iterator<Item = Block<'_>> {
    text.split(BEGIN).enumerate().skip(1).map(|(number, block)| {
        let (label, rest) = block.split_once("-----").unwrap_or_default();
        Block { label, number, rest }
    })
}

/// Reads the text of a PEM file.
///
/// # Errors
/// The file can't be read, or is too large.
pub fn read(path: &Path) -> io::Result<String> {
    text::read_lossy(path, MAX_FILE)
}

/// Reads a file of certificates, and returns a [`clean_copy`].
///
/// # Errors
/// Those of [`read`] and of [`certificates`].
pub fn read_certificates(path: &Path) -> io::Result<String> {
    Ok(clean_copy(read(path)?.as_bytes())?)
}

/// Returns only the certificates of a text, in the form that every program reads.
///
/// # Errors
/// Those of [`certificates`].
pub fn clean_copy(pem: &[u8]) -> Result<String, PemError> {
    Ok(certificates(pem)?.iter().map(|der| encode_certificate(der)).collect())
}

/// Returns all certificates of a text, in their order.
///
/// # Errors
/// There is none, or a block that may hold one can't be used.
pub fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let text = without_comments(pem);
    let mut ended_blocks = text.split_inclusive(END).filter(|piece| piece.ends_with(END));
    if let Some(index) = ended_blocks.position(|block| !block.contains(BEGIN)) {
        return Err(PemError::NoBegin(index + 1));
    }
    let mut found = Vec::new();
    for block in blocks(&text) {
        if block.label == "CERTIFICATE" {
            found.push(block.content()?.into());
        } else if !BESIDE_CERTIFICATES.iter().any(|ending| block.label.ends_with(ending)) {
            return Err(block.error("is not a plain certificate: convert it with `openssl x509` or `openssl pkcs7`"));
        }
    }
    if found.is_empty() { Err(PemError::NoCertificate) } else { Ok(found) }
}

/// Returns the certificates of a bundle of roots. Other programs share it, so it may have blocks that only they can use.
#[must_use]
pub fn usable_certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    let text = without_comments(pem);
    let certificates = blocks(&text).filter(|block| block.label == "CERTIFICATE");
    certificates.filter_map(|block| block.der()).map(CertificateDer::from).collect()
}

/// Returns the first private key of a text.
///
/// # Errors
/// There is none, or it can't be used.
pub fn private_key(pem: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    let text = without_comments(pem);
    let block = blocks(&text).find(Block::is_private_key).ok_or(PemError::NoKey)?;
    if block.label.starts_with("ENCRYPTED") || block.rest.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(block.error("has a passphrase: remove that with `openssl pkey`"));
    }
    match block.label {
        "PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs8(block.content()?.into())),
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(block.content()?.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(block.content()?.into())),
        _ => Err(block.error("is not a key for TLS: give one in PKCS #8")),
    }
}

/// Encodes a certificate as PEM.
#[must_use]
pub fn encode_certificate(der: &[u8]) -> String {
    // These 48 bytes fill a line of 64 characters.
    let lines: String = der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
    format!("{BEGIN}CERTIFICATE-----\n{lines}{END}CERTIFICATE-----\n")
}

/// Decodes the text, and drops the lines that start with `#`, so that a block that was commented out does not count.
fn without_comments(pem: &[u8]) -> String {
    text::decode_lossy(pem).split_inclusive(['\n', '\r']).filter(|line| !line.trim_start().starts_with('#')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(label: &str) -> String {
        format!("-----BEGIN {label}-----\nAQID\n-----END {label}-----\n")
    }

    #[test]
    fn a_chain_is_read_whole_however_it_was_saved() {
        let leaf = encode_certificate(&[1; 100]);
        let issuer = encode_certificate(&[2; 50]);
        let chain = format!("{leaf}{issuer}");
        let commented_out: String = leaf.lines().map(|line| format!("# {line}\n")).collect();
        let saved: [Vec<u8>; 9] = [
            chain.clone().into(),
            format!("{}{issuer}", leaf.trim_end()).into(),
            format!("\u{feff}{leaf}\u{feff}{issuer}").into(),
            format!("\u{feff}{chain}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
            chain.replace('\n', "\r\n").into(),
            chain.replace('\n', " ").into(),
            [b"subject=M\xfcller\n", chain.as_bytes()].concat(),
            format!("{commented_out}{chain}").into(),
            format!("{}{leaf}{}{issuer}", block("EC PARAMETERS"), block("EC PRIVATE KEY")).into(),
        ];
        for (index, bytes) in saved.iter().enumerate() {
            assert_eq!(clean_copy(bytes).as_ref(), Ok(&chain), "form {index}");
            assert_eq!(Ok(usable_certificates(bytes)), certificates(chain.as_bytes()), "form {index}");
        }
    }

    #[test]
    fn a_block_that_may_hold_a_certificate_is_never_skipped() {
        let good = block("CERTIFICATE");
        for (second, cause) in [
            (good.replace("AQID", "A?ID"), "PEM block 2 (\"CERTIFICATE\") is damaged"),
            (good.replace("-----END CERTIFICATE-----", ""), "PEM block 2 (\"CERTIFICATE\") is damaged"),
            (good.replace("-----BEGIN", "----BEGIN"), "PEM block 2 has no line"),
            (block("TRUSTED CERTIFICATE"), "PEM block 2 (\"TRUSTED CERTIFICATE\") is not a plain certificate"),
            (block("PKCS7"), "PEM block 2 (\"PKCS7\") is not a plain certificate"),
        ] {
            let error = certificates(format!("{good}{second}{good}").as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(cause), "{error}");
        }
        assert_eq!(certificates(b"\x30\x82\x01\x00"), Err(PemError::NoCertificate));
    }

    #[test]
    fn a_key_is_found_beside_certificates_and_an_unusable_one_is_named() {
        let key = |text: String| private_key(format!("{}{text}", block("CERTIFICATE").trim_end()).as_bytes());
        assert!(matches!(key(block("PRIVATE KEY")), Ok(PrivateKeyDer::Pkcs8(_))));
        assert!(matches!(key(block("RSA PRIVATE KEY")), Ok(PrivateKeyDer::Pkcs1(_))));
        assert!(matches!(key(block("EC PRIVATE KEY")), Ok(PrivateKeyDer::Sec1(_))));
        for (text, cause) in [
            (block("ENCRYPTED PRIVATE KEY"), "has a passphrase"),
            (block("RSA PRIVATE KEY").replace("AQID", "Proc-Type: 4,ENCRYPTED\n\nAQID"), "has a passphrase"),
            (block("OPENSSH PRIVATE KEY"), "is not a key for TLS"),
            (block("PUBLIC KEY"), "holds no private key"),
        ] {
            assert!(key(text).unwrap_err().to_string().contains(cause), "{cause}");
        }
    }
}
