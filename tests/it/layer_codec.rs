//! The codec of layer deltas rebuilds the output of real encoders bit for bit, and survives damaged input.

use std::io::{Cursor, Read, Seek, Write};
use std::process::Command;

use delta::{Compression, DeltaError, Format, Limits, Sketch, tokens};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use tests::tools;

const LIMITS: Limits = Limits { scratch_bytes: 64 << 20, unpacked_bytes: 36 << 20, output_bytes: 32 << 20 };
const PROGRAMS: [&str; 3] = ["gzip", "pigz", "go-gzip"];
const ENCODERS: [&str; 5] = ["gzip", "pigz", "go-gzip docker", "go-gzip crane", "go-gzip buildah"];
/// No compression, stored blocks, blocks without matches, runs only, flushes, a comment in the header, other levels.
const ODD_ENCODERS: [&str; 8] =
    ["cat", "pigz -0", "pigz -H", "pigz -U", "pigz -i -b 32", "pigz -C comment", "gzip -1 --rsyncable", "gzip -9"];
/// Layers of the corpus, each with a recipe of the same name.
const ZSTD_SEEDS: [&str; 4] = ["zstd-libzstd", "zstd-skopeo", "zstd-chunked", "zstd-small-blocks"];

fn compress(encoder: &str, content: &[u8]) -> Vec<u8> {
    let mut input = tempfile::tempfile().unwrap();
    input.write_all(content).and_then(|()| input.rewind()).unwrap();
    let mut words = encoder.split(' ');
    let output = Command::new(tools::require(words.next().unwrap())).args(words).stdin(input).output().unwrap();
    assert!(output.status.success(), "{encoder}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

fn readers<'a>(bases: &[&'a [u8]]) -> Vec<Box<dyn Read + 'a>> {
    bases.iter().map(|base| Box::new(*base) as Box<dyn Read>).collect()
}

fn encode(format: Format, bases: &[&[u8]], mut layer: &[u8], limits: Limits) -> Result<Vec<u8>, DeltaError> {
    let mut recipe = Vec::new();
    delta::encode(format, readers(bases), &mut layer, &mut Cursor::new(Vec::new()), &mut recipe, limits)
        .map(|()| recipe)
}

fn decode(format: Format, bases: &[&[u8]], mut recipe: &[u8], limits: Limits) -> Result<Vec<u8>, DeltaError> {
    let mut layer = Vec::new();
    delta::decode(format, readers(bases), &mut recipe, &mut Cursor::new(Vec::new()), &mut layer, limits).map(|()| layer)
}

fn from_tokens(base: &[u8], mut recipe: &[u8]) -> Result<Vec<u8>, DeltaError> {
    let mut layer = Vec::new();
    tokens::decode(&mut Cursor::new(base), &mut recipe, &mut layer, LIMITS.output_bytes).map(|()| layer)
}

/// Returns the token recipe, once it has rebuilt the layer.
fn token_round_trip(base: &[u8], layer: &[u8]) -> Result<Vec<u8>, DeltaError> {
    let mut recipe = Vec::new();
    let compression = Compression::of(layer).ok_or(DeltaError::Unsupported("no compression"))?;
    tokens::encode(compression, &mut Cursor::new(base), &mut { layer }, &mut recipe, LIMITS.output_bytes)?;
    assert!(from_tokens(base, &recipe).unwrap() == layer, "the layer from tokens differs");
    Ok(recipe)
}

/// Returns the content recipe, once it has rebuilt the layer. A token recipe has to do so too, if there is one.
fn round_trip(bases: &[&[u8]], layer: &[u8]) -> Vec<u8> {
    let tokens = bases.first().map(|base| token_round_trip(base, layer));
    assert!(matches!(tokens, None | Some(Ok(_) | Err(DeltaError::Unsupported(_)))), "{tokens:?}");
    let recipe = encode(Format::V2, bases, layer, LIMITS).unwrap();
    assert!(decode(Format::V2, bases, &recipe, LIMITS).unwrap() == layer, "the rebuilt layer differs");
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
        let recipe = round_trip(&[&base], &layer);
        assert!(recipe.len() < layer.len() / 20, "{encoder}: {} of {} bytes", recipe.len(), layer.len());
        let tokens = token_round_trip(&base, &layer).map(|recipe| recipe.len() * 100 / layer.len());
        assert!(encoder == "cat" || tokens.as_ref().is_ok_and(|percent| *percent < 25), "{encoder}: {tokens:?}");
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
        round_trip(&[&base], &layer);
    }
}

#[test]
fn a_layer_may_end_at_the_end_of_a_segment_or_be_mere_framing() {
    let base = archive(&[(2, 100)], 1);
    let mut full = base.clone();
    full.resize(4 << 20, 0);
    for layer in [compress("gzip", &full), full, compress("gzip", &[]).repeat(20_000)] {
        round_trip(&[&base], &layer);
    }
}

#[test]
fn each_limit_is_enforced() {
    let base = compress("gzip", &archive(&[(2, 1000)], 1));
    let layer = compress("gzip", &archive(&[(3, 100_000)], 1));
    let recipe = round_trip(&[&base], &layer);
    for limits in [
        Limits { scratch_bytes: 1000, ..LIMITS },
        Limits { unpacked_bytes: 50_000, ..LIMITS },
        Limits { output_bytes: 1000, ..LIMITS },
    ] {
        assert!(matches!(encode(Format::V2, &[&base], &layer, limits), Err(DeltaError::Limit(_))), "{limits:?}");
        assert!(matches!(decode(Format::V2, &[&base], &recipe, limits), Err(DeltaError::Limit(_))), "{limits:?}");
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
            round_trip(&[&base], &members.chain([tail]).collect::<Vec<_>>().concat());
        });
    }
}

#[test]
fn padding_after_a_layer_or_its_base_keeps_the_token_recipe() {
    let [base, layer] = [1, 2].map(|time| compress("gzip", &archive(&[(2, 90_000)], time)));
    for (after_base, after_layer) in [(0, 1), (0, 3000), (3000, 0), (512, 512)] {
        let pad = |blob: &[u8], len| [blob, &vec![0; len]].concat();
        let recipe = token_round_trip(&pad(&base, after_base), &pad(&layer, after_layer)).unwrap();
        assert!(recipe.len() < layer.len() / 4, "{after_base} {after_layer}: {}", recipe.len());
    }
}

#[test]
fn a_damaged_layer_is_rebuilt_or_refused_and_a_cut_recipe_is_refused() {
    let [base, layer] = [3, 4].map(|seed| compress("gzip", &archive(&[(2, 3000), (seed, 500)], seed.into())));
    proptest!(|(at: Index, flip in 1..=u8::MAX)| {
        let mut damaged = layer.clone();
        *at.get_mut(&mut damaged) ^= flip;
        if let Ok(mut recipe) = token_round_trip(&base, &damaged) {
            prop_assert!(from_tokens(&base, &recipe[..at.index(recipe.len())]).is_err());
            drop(from_tokens(&damaged, &recipe));
            *at.get_mut(&mut recipe) ^= flip;
            drop(from_tokens(&base, &recipe));
        }
        if let Ok(recipe) = encode(Format::V2, &[&base], &damaged, LIMITS) {
            prop_assert!(decode(Format::V2, &[&base], &recipe, LIMITS).unwrap() == damaged);
            prop_assert!(decode(Format::V2, &[&base], &recipe[..at.index(recipe.len())], LIMITS).is_err());
        }
    });
}

fn seed(kind: &str, name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/fuzz/corpus/{kind}/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Sites of different versions exchange recipes. If this fails, the format has changed and needs a new version.
#[test]
fn recipes_of_each_version_are_still_read() {
    for (format, name) in [(Format::V1, "buildah"), (Format::V2, "streams")] {
        let (base, layer) = (seed("layer", "base"), seed("layer", name));
        for recipe in [seed("recipe", name), encode(format, &[&base], &layer, LIMITS).unwrap()] {
            assert!(decode(format, &[&base], &recipe, LIMITS).unwrap() == layer, "{name}");
        }
    }
    assert!(from_tokens(&seed("layer", "base"), &seed("recipe", "tokens")).unwrap() == seed("layer", "gzip"));
    for name in ZSTD_SEEDS {
        assert!(
            from_tokens(&seed("layer", "zstd-base"), &seed("recipe", name)).unwrap() == seed("layer", name),
            "{name}"
        );
    }
}

#[test]
fn a_file_that_the_base_has_many_times_is_found() {
    let [base, layer] = [1, 2].map(|time| archive(&[(8, 40_000); 20], time));
    assert!(round_trip(&[&base], &layer).len() < 4_000);
}

/// A deflate stream behind each header that announces one.
fn inner_streams(content: &[u8]) -> [(&'static str, Vec<u8>); 5] {
    let gzip = compress("gzip -n", content);
    let behind = |header: &[u8]| [&[7; 40], header, &gzip[10..]].concat();
    [
        ("zip", [&[7], &compress("pigz --zip", content)[..]].concat()),
        ("gzip", behind(&gzip[..10])),
        (".zdebug", behind(b"ZLIB\0\0\0\0\0\x03\x0d\x40\x78\x01")),
        ("ELF32", behind(&[[1, 200_000, 4].map(u32::to_le_bytes).as_flattened(), b"\x78\x9c"].concat())),
        ("ELF64", behind(&[[1, 200_000, 8].map(u64::to_le_bytes).as_flattened(), b"\x78\x9c"].concat())),
    ]
}

#[test]
fn each_kind_of_content_moves_only_its_changes() {
    tools::need(&PROGRAMS);
    let (noise, text) = (content(0, 400_000), content(2, 200_000));
    let mut relinked = noise.clone();
    relinked[8..].chunks_exact_mut(48).for_each(|code| code[0] = code[0].wrapping_add(16));
    let disk = |used: &[u8]| compress("gzip", &[used, &vec![0; 9 << 20]].concat());
    let mut cases = vec![
        ("raw", noise.clone(), [b"a longer header", &noise[..]].concat()),
        ("shifted addresses", noise.clone(), relinked),
        ("empty disk", disk(&noise), disk(&noise[4096..])),
    ];
    let streams = inner_streams(&text).into_iter().zip(inner_streams(&text[5000..]));
    cases.extend(streams.map(|((name, old), (_, new))| (name, compress("gzip", &old), compress("gzip", &new))));
    for (name, base, layer) in cases {
        let recipe = round_trip(&[&base], &layer);
        assert!(recipe.len() < layer.len() / 25, "{name}: {} of {} bytes", recipe.len(), layer.len());
    }
    assert!(delta::is_compressible(&text) && !delta::is_compressible(&noise));
    assert!(round_trip(&[], &text).len() < text.len() / 2);
}

#[test]
fn inner_stream_crosses_segments_at_any_bit_and_may_be_damaged_or_huge() {
    let text = [content(2, 30_000), content(0, 70_000), content(3, 9000)].concat();
    let [old, new] = [&text[..], &text[99..]].map(|text| compress("gzip -n", text));
    let base = [&[7], &old[..]].concat();
    proptest!(ProptestConfig::with_cases(24), |(before in prop_oneof![0..120_usize, 0..new.len()], damage: Option<Index>)| {
        let mut stream = new.clone();
        damage.iter().for_each(|at| *at.get_mut(&mut stream) ^= 0x55);
        let recipe = round_trip(&[&base], &[vec![0; (4 << 20) - before], stream].concat());
        prop_assert!(damage.is_some() || recipe.len() < 3000, "{} bytes", recipe.len());
    });
    let bomb = [&[7], &compress("gzip -1", &vec![0; 40 << 20])[..]].concat();
    round_trip(&[&bomb[..bomb.len() - 999]], &bomb);
}

#[test]
fn sketches_find_the_bases_of_merged_and_split_layers() {
    let layer = |seeds: &[u8]| archive(&Vec::from_iter(seeds.iter().map(|seed| (seed * 8, 50_000))), 1);
    let held = [layer(&[1, 2]), layer(&[3]), layer(&[4, 5, 6, 7, 8, 9, 10, 11, 12]), layer(&[1, 13])];
    for (files, expected) in [(&[1, 2, 3][..], &[0, 1][..]), (&[7], &[2]), (&[13, 1], &[3])] {
        let (new, sketch) = (layer(files), |mut blob: &[u8]| Sketch::of(&mut blob, LIMITS).unwrap());
        let cover = sketch(&new).cover(&held.each_ref().map(|it| (sketch(it), it.len() as f64 / new.len() as f64)), 8);
        assert!(cover.bases == expected && cover.share > 0.95, "{files:?}: {cover:?}");
        assert!(round_trip(&Vec::from_iter(expected.iter().map(|at| &held[*at][..])), &new).len() < 1500);
    }
}

/// Compresses with libzstd's command, or through `skopeo` with klauspost's library.
fn compress_zstd(encoder: &str, tar: &[u8]) -> Vec<u8> {
    if encoder != "skopeo" {
        return compress(encoder, tar);
    }
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("tar"), tar).unwrap();
    let mut skopeo = Command::new(tools::require("skopeo"));
    skopeo.args(["--insecure-policy", "copy", "--dest-compress", "--dest-compress-format", "zstd"]);
    let output = skopeo.args(["tarball:tar", "oci:image:1"]).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{encoder}: {}", String::from_utf8_lossy(&output.stderr));
    let blobs = std::fs::read_dir(folder.path().join("image/blobs/sha256")).unwrap();
    let mut blobs = blobs.map(|blob| std::fs::read(blob.unwrap().path()).unwrap());
    blobs.find(|blob| Compression::of(blob) == Some(Compression::Zstd)).unwrap()
}

#[test]
fn a_zstd_patch_moves_a_small_part_of_a_layer_of_several_segments() {
    tools::need(&["zstd", "skopeo"]);
    let mut files: Vec<_> = (0..=255).map(|seed| (seed, 16_000)).collect();
    let old = archive(&files, 1);
    files[7].1 += 3000;
    let new = archive(&files, 2);
    for encoder in ["zstd", "skopeo"] {
        let [base, layer] = [&old, &new].map(|tar| compress_zstd(encoder, tar));
        let recipe = token_round_trip(&base, &layer).unwrap();
        assert!(recipe.len() < layer.len() * 12 / 100, "{encoder}: {} of {} bytes", recipe.len(), layer.len());
    }
}

#[test]
fn any_zstd_encoder_is_rebuilt_with_several_frames_and_bytes_between_and_after_them() {
    let encoders = ["zstd --fast=5 --no-check", "zstd -1 --no-compress-literals", "zstd -7 --zstd=wlog=10", "zstd -6"];
    let skippable = |payload: &[u8]| [b"\x5e\x2a\x4d\x18", &(payload.len() as u32).to_le_bytes(), payload].concat();
    for encoder in encoders {
        proptest!(ProptestConfig::with_cases(6), |(
            (shared, removed, added) in (files(300_000), files(9000), files(90_000)),
            frames in 1..4_usize,
            between in prop_oneof![Just(vec![]), vec(any::<u8>(), 0..40).prop_map(|payload| skippable(&payload))],
            tail in prop_oneof![Just(vec![]), Just(vec![0; 1024]), vec(any::<u8>(), 1..40)],
        )| {
            let base = compress(encoder, &archive(&[&removed[..], &shared].concat(), 1));
            let new = archive(&[shared, added].concat(), 2);
            let frames = new.chunks(new.len().div_ceil(frames)).flat_map(|part| [between.clone(), compress(encoder, part)]);
            let layer = frames.chain([tail]).collect::<Vec<_>>().concat();
            token_round_trip(&base, &layer).unwrap();
            token_round_trip(&layer, &base).unwrap();
        });
    }
}

/// A window of 1 KiB makes blocks as small.
#[test]
fn a_zstd_page_is_read_with_the_tables_of_blocks_that_are_not_copied() {
    // All lines are alike, so only the first block has a table of literals, and many repeat those of sequences.
    let line = |number: u32| format!("{:.24} is a name\n", blake3::hash(&number.to_le_bytes()).to_hex().as_str());
    let text = String::from_iter((0..12_000).map(line));
    for encoder in ["zstd -1 --zstd=wlog=10", "zstd -7 --zstd=wlog=10"] {
        let [whole, end] = [0, 300 << 10].map(|start| compress(encoder, &text.as_bytes()[start..]));
        let recipe = token_round_trip(&whole, &end).unwrap();
        assert!(recipe.len() < end.len() / 4, "{encoder}: {} of {} bytes", recipe.len(), end.len());
    }
}

#[test]
fn a_damaged_zstd_layer_is_rebuilt_or_refused_and_a_damaged_recipe_ends() {
    let base = seed("layer", "zstd-base");
    for name in ZSTD_SEEDS {
        let intact = [seed("layer", name), seed("recipe", name)];
        proptest!(ProptestConfig::with_cases(128), |(flips in vec((any::<Index>(), 1..=u8::MAX), 1..3))| {
            let [layer, recipe] = intact.clone().map(|mut bytes| {
                flips.iter().for_each(|(at, flip)| *at.get_mut(&mut bytes) ^= flip);
                bytes
            });
            drop(token_round_trip(&base, &layer));
            drop(token_round_trip(&layer, &intact[0]));
            drop(from_tokens(&base, &recipe));
            drop(from_tokens(&layer, &intact[1]));
            prop_assert!(from_tokens(&base, &intact[1][..flips[0].0.index(intact[1].len())]).is_err());
        });
    }
}

#[test]
fn zstd_with_far_more_tokens_than_bytes_is_refused_as_a_layer_and_as_a_base() {
    // A compressed block of five bytes has 131,072 literals that repeat one byte, and no sequence.
    let block = [0x2c, 0, 0, 0x0d, 0, 0x20, b'x', 0];
    let frame = |blocks| [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38][..], &block.repeat(blocks), &[1, 0, 0]].concat();
    token_round_trip(&frame(1), &frame(6)).unwrap();
    for [base, layer] in [[1, 100], [100, 1]] {
        assert!(matches!(token_round_trip(&frame(base), &frame(layer)), Err(DeltaError::Limit(_))), "{base} {layer}");
    }
}

#[test]
fn a_few_new_zstd_tokens_do_not_walk_through_the_base() {
    let frame = |blocks: &[u8]| [&[0x28, 0xb5, 0x2f, 0xfd, 0, 0x38][..], blocks, &[1, 0, 0]].concat();
    // A raw block and an RLE block have 128 KiB of content each, and an empty block has none.
    let raw_block = [&[0, 0, 0x10][..], &content(0, 128 << 10)].concat();
    let rle_block = [2, 0, 0x10, b'x'];
    let empty_block = [0; 3];
    let layer = frame(&rle_block.repeat(8));
    for blocks in [raw_block.repeat(8), empty_block.repeat(350_000)] {
        let mut base = Cursor::new(frame(&blocks));
        let mut recipe = Vec::new();
        tokens::encode(Compression::Zstd, &mut base, &mut &layer[..], &mut recipe, LIMITS.output_bytes).unwrap();
        // The position is the end of the last page that was loaded after the base was indexed.
        assert!(base.position() < blocks.len() as u64 / 4, "the base was read up to {}", base.position());
        assert!(from_tokens(base.get_ref(), &recipe).unwrap() == layer, "the layer from tokens differs");
    }
}

#[test]
fn the_sketch_of_zstd_finds_the_zstd_blob_with_its_content() {
    let tar = |seeds: &[u8]| archive(&Vec::from_iter(seeds.iter().map(|seed| (*seed, 50_000))), 1);
    let sketch = |blob: Vec<u8>| Sketch::of_zstd(&mut &blob[..], LIMITS).unwrap();
    let held = [compress("gzip", &tar(&[2, 8])), compress("zstd", &tar(&[16])), compress("zstd -9", &tar(&[24, 2, 8]))];
    let held = held.map(|blob| (sketch(blob), 1.0));
    let cover = sketch(compress("zstd", &tar(&[2, 8]))).cover(&held, 1);
    assert!(held[0].0.is_empty() && cover.bases == [2] && cover.share > 0.95, "{cover:?}");
}
