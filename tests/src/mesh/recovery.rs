//! Damage to the metadata.

use std::fs;
use std::path::Path;

use crate::mesh::APP;

type Damage = fn(&Path);

fn rewrite(file: &Path, change: fn(&mut Vec<u8>)) {
    let mut bytes = fs::read(file).unwrap();
    change(&mut bytes);
    fs::write(file, bytes).unwrap();
}

/// The ways to damage a file of metadata, with their names.
pub const DAMAGES: [(&str, Damage); 5] = [
    ("missing", |file| fs::remove_file(file).unwrap()),
    ("empty", |file| rewrite(file, Vec::clear)),
    ("cut-short", |file| rewrite(file, |bytes| bytes.truncate(10_000))),
    ("no-header", |file| rewrite(file, |bytes| bytes[..4096].fill(0))),
    ("zeroed-pages", |file| {
        rewrite(file, |bytes| {
            let pages = bytes.chunks_mut(4096).filter(|page| page.windows(APP.len()).any(|it| it == APP.as_bytes()));
            pages.for_each(|page| page.fill(0));
        })
    }),
];
