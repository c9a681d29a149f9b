//! The codec of layer deltas rebuilds the output of real encoders bit for bit, and survives damaged input.

use std::io::{Cursor, Seek, Write};
use std::process::Command;

use delta::{DeltaError, Limits};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use tests::tools;

const LIMITS: Limits = Limits { scratch_bytes: 64 << 20, unpacked_bytes: 32 << 20, output_bytes: 32 << 20 };
const PROGRAMS: [&str; 3] = ["gzip", "pigz", "go-gzip"];
const ENCODERS: [&str; 5] = ["gzip", "pigz", "go-gzip docker", "go-gzip crane", "go-gzip buildah"];
/// No compression, stored blocks, blocks without matches, runs only, flushes, a comment in the header, other levels.
const ODD_ENCODERS: [&str; 8] =
    ["cat", "pigz -0", "pigz -H", "pigz -U", "pigz -i -b 32", "pigz -C comment", "gzip -1 --rsyncable", "gzip -9"];

fn compress(encoder: &str, content: &[u8]) -> Vec<u8> {
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(content).and_then(|()| input.rewind()).unwrap();
    let mut words = encoder.split(' ');
    let output = Command::new(tools::require(words.next().unwrap())).args(words).stdin(input).output().unwrap();
    assert!(output.status.success(), "{encoder}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn encode(mut base: &[u8], mut layer: &[u8], limits: Limits) -> Result<Vec<u8>, DeltaError> {
    let mut recipe = Vec::new();
    delta::encode(&mut base, &mut layer, &mut Cursor::new(Vec::new()), &mut recipe, limits).map(|()| recipe)
}

fn decode(mut base: &[u8], mut recipe: &[u8], limits: Limits) -> Result<Vec<u8>, DeltaError> {
    let mut layer = Vec::new();
    delta::decode(&mut base, &mut recipe, &mut Cursor::new(Vec::new()), &mut layer, limits).map(|()| layer)
}

/// Returns the recipe, once it has rebuilt the layer.
fn round_trip(base: &[u8], layer: &[u8]) -> Vec<u8> {
    let recipe = encode(base, layer, LIMITS).unwrap();
    assert!(decode(base, &recipe, LIMITS).unwrap() == layer, "the rebuilt layer differs");
    recipe
}

/// Noise, zeros or text, as the seed decides.
fn content(seed: u8, len: usize) -> Vec<u8> {
    let mut noise = vec![0; len];
    blake3::Hasher::new().update(&[seed]).finalize_xof().fill(&mut noise);
    let words: Vec<_> = include_str!("../../LICENSE").split_inclusive(' ').filter(|word| word.len() > 1).collect();
    match seed % 8 {
        0 => noise,
        1 => vec![0; len],
        _ => noise.iter().flat_map(|&byte| words[usize::from(byte) + usize::from(seed)].bytes()).take(len).collect(),
    }
}

/// A tar of files, each given by its seed and size. Most names are too long for a plain header.
fn archive(files: &[(u8, usize)], time: u64) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for &(seed, len) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(len as u64);
        header.set_mtime(time);
        archive
            .append_data(&mut header, format!("lib/{}.py", "n".repeat(seed.into())), &content(seed, len)[..])
            .unwrap();
    }
    archive.into_inner().unwrap()
}

fn files(most_bytes: usize) -> impl Strategy<Value = Vec<(u8, usize)>> {
    vec((any::<u8>(), prop_oneof![Just(0), 0..600_usize, 0..most_bytes]), 1..6)
}

#[test]
fn an_upgrade_moves_a_small_part_of_a_layer_of_several_segments() {
    tools::need(&PROGRAMS);
    let mut files: Vec<_> = (0..=255).map(|seed| (seed, 20_000)).collect();
    let old = archive(&files, 1);
    files[7].1 += 3000;
    files.rotate_left(100);
    let new = archive(&files, 2);
    for encoder in ENCODERS.into_iter().chain(["cat"]) {
        let (base, layer) = (compress(encoder, &old), compress(encoder, &new));
        let recipe = round_trip(&base, &layer);
        assert!(recipe.len() < layer.len() / 20, "{encoder}: {} of {} bytes", recipe.len(), layer.len());
    }
}

#[test]
fn sparse_files_are_rebuilt_in_each_tar_format() {
    let folder = tempfile::tempdir().unwrap();
    let mut file = std::fs::File::create(folder.path().join("sparse")).unwrap();
    for format in ["gnu", "oldgnu", "pax"] {
        let [base, layer] = [2, 3].map(|seed| {
            file.seek_relative(1 << 20).and_then(|()| file.write_all(&content(seed, 5000))).unwrap();
            compress(&format!("tar -czS --format={format} -C {} .", folder.path().display()), &[])
        });
        round_trip(&base, &layer);
    }
}

#[test]
fn a_layer_may_end_at_the_end_of_a_segment_or_be_mere_framing() {
    let base = archive(&[(2, 100)], 1);
    let mut full = base.clone();
    full.resize(4 << 20, 0);
    for layer in [compress("gzip", &full), full, compress("gzip", &[]).repeat(20_000)] {
        round_trip(&base, &layer);
    }
}

#[test]
fn other_formats_and_each_limit_are_refused() {
    let base = compress("gzip", &archive(&[(2, 1000)], 1));
    for other in [&b"\x28\xb5\x2f\xfd zstd"[..], &content(0, 5000), &[]] {
        assert!(matches!(encode(&base, other, LIMITS), Err(DeltaError::Unsupported(_))));
        assert!(matches!(encode(other, &base, LIMITS), Err(DeltaError::Unsupported(_))));
    }
    let layer = compress("gzip", &archive(&[(3, 100_000)], 1));
    let recipe = round_trip(&base, &layer);
    for limits in [
        Limits { scratch_bytes: 1000, ..LIMITS },
        Limits { unpacked_bytes: 50_000, ..LIMITS },
        Limits { output_bytes: 1000, ..LIMITS },
    ] {
        assert!(matches!(encode(&base, &layer, limits), Err(DeltaError::Limit(_))), "{limits:?}");
        assert!(matches!(decode(&base, &recipe, limits), Err(DeltaError::Limit(_))), "{limits:?}");
    }
}

#[test]
fn any_encoder_is_rebuilt_with_several_members_and_bytes_after_the_end() {
    tools::need(&PROGRAMS);
    let encoders = [&ENCODERS[..], &ODD_ENCODERS].concat();
    for encoder in &encoders {
        proptest!(ProptestConfig::with_cases(8), |(
            (shared, removed, added) in (files(90_000), files(9000), files(90_000)),
            base_encoder in prop_oneof![Just(*encoder), select(encoders.clone())],
            members in 1..4_usize,
            tail in prop_oneof![Just(vec![]), Just(vec![0; 1024]), vec(any::<u8>(), 1..40)],
        )| {
            let base = compress(base_encoder, &archive(&[&removed[..], &shared].concat(), 1));
            let new = archive(&[shared, added].concat(), 2);
            let members = new.chunks(new.len().div_ceil(members)).map(|member| compress(encoder, member));
            round_trip(&base, &members.chain([tail]).collect::<Vec<_>>().concat());
        });
    }
}

#[test]
fn a_damaged_layer_is_rebuilt_or_refused_and_a_cut_recipe_is_refused() {
    let [base, layer] = [3, 4].map(|seed| compress("gzip", &archive(&[(2, 3000), (seed, 500)], seed.into())));
    proptest!(|(at: Index, flip in 1..=u8::MAX)| {
        let mut damaged = layer.clone();
        *at.get_mut(&mut damaged) ^= flip;
        if let Ok(recipe) = encode(&base, &damaged, LIMITS) {
            prop_assert!(decode(&base, &recipe, LIMITS).unwrap() == damaged);
            prop_assert!(decode(&base, &recipe[..at.index(recipe.len())], LIMITS).is_err());
        }
    });
}

/// Sites of different versions exchange recipes. If this fails, the format has changed and needs a new version.
#[test]
fn a_recipe_of_version_1_is_still_read() {
    let base = include_bytes!("../fuzz/corpus/layer/base");
    let rebuilt = decode(base, include_bytes!("../fuzz/corpus/recipe/buildah"), LIMITS).unwrap();
    assert!(rebuilt == include_bytes!("../fuzz/corpus/layer/buildah"));
}

#[test]
fn a_file_that_the_base_has_many_times_is_found() {
    let [base, layer] = [1, 2].map(|time| archive(&[(8, 40_000); 20], time));
    assert!(round_trip(&base, &layer).len() < 4_000);
}
