//! Prepares the committed files that the node embeds: the built web console and the OpenAPI document.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use flate2::Compression;
use flate2::read::GzEncoder;

const DIST: &str = "../ui/dist";
const OPENAPI: &str = "../../docs/reference/openapi.json";

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    compress_openapi(&out)?;
    list_console(&out)
}

fn compress_openapi(out: &Path) -> io::Result<()> {
    println!("cargo::rerun-if-changed={OPENAPI}");
    let compact: String = fs::read_to_string(OPENAPI)?.lines().map(str::trim_start).collect();
    let mut compressed = GzEncoder::new(compact.as_bytes(), Compression::default());
    io::copy(&mut compressed, &mut fs::File::create(out.join("openapi.json.gz"))?).map(drop)
}

fn list_console(out: &Path) -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={DIST}");
    let mut names = vec!["index.html.gz".to_owned()];
    let assets = format!("{DIST}/assets");
    for entry in fs::read_dir(&assets).map_err(|error| format!("node/rest/{assets}: {error}"))? {
        names.push(format!("assets/{}", entry?.file_name().to_string_lossy()));
    }
    names.sort();
    let mut list = String::new();
    for name in names {
        let refused = || format!("node/rest/{DIST}/{name} is not a compressed HTML, JavaScript, CSS or SVG file");
        let served = name.strip_suffix(".gz").ok_or_else(refused)?;
        let media_type = media_type(served).ok_or_else(refused)?;
        let file = format!("/{DIST}/{name}");
        writeln!(
            list,
            "({served:?}, {media_type:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))),"
        )?;
    }
    Ok(fs::write(out.join("console_files.rs"), format!("&[\n{list}]\n"))?)
}

fn media_type(name: &str) -> Option<&'static str> {
    match name.rsplit_once('.')?.1 {
        "html" => Some("text/html; charset=utf-8"),
        "js" => Some("text/javascript; charset=utf-8"),
        "css" => Some("text/css; charset=utf-8"),
        "svg" => Some("image/svg+xml"),
        _ => None,
    }
}
