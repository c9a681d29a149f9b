//! Lists the built files of the web console (`node/ui/dist`), which `console` embeds. Node is not needed for that.

use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs};

const DIST: &str = "../ui/dist";

fn main() -> Result<(), Box<dyn Error>> {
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
    Ok(fs::write(PathBuf::from(env::var("OUT_DIR")?).join("console_files.rs"), format!("&[\n{list}]\n"))?)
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
