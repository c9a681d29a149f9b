//! Versions of one layer, for tests of deltas.

use std::process::Command;

/// The number of files, and the bytes of each.
const FILES: usize = 48;
const FILE: usize = 64 << 10;

/// A tar of 3 MiB that can't be compressed. All its files have a new time in each version, and one in `every` new bytes.
pub fn tar(seed: &str, version: u64, every: usize) -> Vec<u8> {
    let (mut archive, mut content) = (tar::Builder::new(Vec::new()), vec![0; FILE]);
    for file in 1..=FILES {
        let edition = if file % every == 0 { version } else { 0 };
        blake3::Hasher::new().update(format!("{seed} {file} {edition}").as_bytes()).finalize_xof().fill(&mut content);
        let mut header = tar::Header::new_gnu();
        header.set_size(FILE as u64);
        header.set_mtime(version);
        archive.append_data(&mut header, format!("{seed}/{file}"), &content[..]).expect("a tar in memory");
    }
    archive.into_inner().expect("a tar in memory")
}

/// The same as gzip, with one new file.
pub fn layer(seed: &str, version: u64) -> Vec<u8> {
    compress("gzip", "-nc", &tar(seed, version, 40))
}

/// Text as zstd of about 1 MiB. Each version has a longer beginning, so no two have a compressed block in common.
pub fn zstd_layer(seed: &str, version: u64) -> Vec<u8> {
    let words = Vec::from_iter(include_str!("../../LICENSE").split_whitespace().filter(|word| word.len() > 3));
    let mut choices = vec![0; 700_000];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut choices);
    let text = Vec::from_iter(choices.iter().map(|choice| words[usize::from(*choice)])).join(" ");
    compress("zstd", "-c", ("0123456789".repeat(version as usize) + &text).as_bytes())
}

fn compress(program: &str, options: &str, content: &[u8]) -> Vec<u8> {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, content).expect("room for the content");
    Command::new(crate::tools::require(program)).arg(options).arg(file.path()).output().expect("a compressor").stdout
}
