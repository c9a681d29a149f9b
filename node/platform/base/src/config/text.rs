//! Text files as people save them: UTF-8 with or without a mark at its beginning, UTF-16 with one, lines ended either way.
//!
//! The one place that reads them. Another encoding is refused, never guessed.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::Encoding;

/// The message for bytes that are no text.
const UNKNOWN: &str = "its text is not UTF-8: save it as UTF-8";

/// The text of a file of at most `most` bytes, with lines that end as everywhere here.
///
/// # Errors
/// It can't be read, is larger, or is no text.
pub fn read(path: &Path, most: u64) -> io::Result<String> {
    read_from(File::open(path)?, most)
}

/// The same, of anything that is read.
///
/// # Errors
/// As [`read`].
pub fn read_from(from: impl Read, most: u64) -> io::Result<String> {
    decode(&bounded(from, most)?)
}

/// Like [`read`], with the decoding of [`decode_lossy`].
///
/// # Errors
/// It can't be read, or is larger.
pub fn read_lossy(path: &Path, most: u64) -> io::Result<String> {
    Ok(decode_lossy(&bounded(File::open(path)?, most)?))
}

fn bounded(from: impl Read, most: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(most.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > most {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("it has more than {most} bytes")));
    }
    Ok(bytes)
}

/// Like [`decode`], but replaces bytes that are no text. It suits formats such as PEM, whose content is ASCII and whose
/// comments may be in any code page.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned())
}

/// The text in these bytes.
///
/// # Errors
/// They are neither UTF-8 nor marked as UTF-16.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((encoding_rs::UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    // UTF-16 without its mark passes for UTF-8 with a zero beside each letter.
    let text = text.filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, refusal(bytes, encoding)))?;
    Ok(if text.contains('\r') { text.replace("\r\n", "\n") } else { text.into_owned() })
}

/// The message for refused bytes, with the line of the first one that is not UTF-8.
fn refusal(bytes: &[u8], encoding: &'static Encoding) -> String {
    let wrong = bytes.split(|byte| *byte == b'\n').position(|line| std::str::from_utf8(line).is_err());
    match wrong.filter(|_| encoding == encoding_rs::UTF_8) {
        Some(at) => format!("line {}: {UNKNOWN}", at + 1),
        None => UNKNOWN.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, of: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(of).collect()
    }

    #[test]
    fn text_is_read_however_it_was_saved_and_never_guessed() {
        let text = "a = \"Größe\"\r\nb = 1\r\n";
        let marked = format!("\u{feff}{text}");
        let saved = [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).unwrap(), "a = \"Größe\"\nb = 1\n");
        }
        let unmarked = utf16("a = 1", u16::to_le_bytes);
        for other in [b"Gr\xf6\xdfe".as_slice(), &unmarked, b"\xff\xfea"] {
            assert!(decode(other).unwrap_err().to_string().ends_with("save it as UTF-8"), "{other:?}");
        }
        assert_eq!(read_from("four".as_bytes(), 4).unwrap(), "four");
        assert!(read_from("five!".as_bytes(), 4).is_err());
    }

    #[test]
    fn a_code_page_is_refused_with_its_line() {
        assert!(decode(b"site\r\nM\xfcller\r\n").unwrap_err().to_string().starts_with("line 2: "));
    }
}
