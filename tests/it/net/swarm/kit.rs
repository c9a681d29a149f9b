//! Helpers for these tests: images of one layer, a client that reads step by step, and views of a site.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::thread;

use protocol::identity::NodeKey;
use protocol::transfer::uplink_rank;
use serde_json::{Value, json};
use tests::image::digest_of;
use tests::mesh::{site, until_administered};
use tests::net::{Host, Link, Shape, Way};
use tests::web::Web;
use tests::{push, wait};

use crate::net::{Site, agree};
pub(super) use tests::mesh::SOON;
pub(super) use tests::mesh::prune::run;

pub(super) const MIB: usize = 1 << 20;

/// The length of a layer: several ranges, and more than counts as a small blob.
pub(super) const SIZE: usize = 3 * MIB;

/// A link on which a layer takes about a second.
pub(super) fn line() -> Shape {
    Shape::line(24, 10)
}

/// A link on which a layer takes a minute, and which never falls silent.
pub(super) fn trickle() -> Shape {
    Shape { rate: 400_000, ..line() }.with_queue(200)
}

/// A site at which the administrator can push.
pub(super) fn authority(by: &Site, name: &str, host: Host, options: &[&str]) -> Site {
    let site = Site::joined(by, name, host, &[&["--authority"], options].concat());
    until_administered(&site.node);
    site
}

/// Waits until the sites have the same records, see each other, and each has a direct link to each.
pub(super) fn connect(sites: &[&Site]) {
    agree(sites);
    // A dial without the address on the LAN would end in a circuit.
    sites.iter().for_each(|site| site.sees(sites.len()));
    for (at, one) in sites.iter().enumerate() {
        for other in &sites[..at] {
            wait::until(&format!("a link from {} to {}", one.name, other.name), SOON, || {
                let ping = one.node.cli(&["mesh", "ping", &other.name, "--output", "json"]);
                let ping: Value = serde_json::from_str(&ping.stdout()).ok()?;
                (ping["path"] == "quic" || ping["path"] == "tcp").then_some(())
            });
        }
    }
}

/// Labels a site after [`connect`]. A site that joins as metered hears of others only every ten minutes.
pub(super) fn set_metered(authority: &Site, site: &Site) {
    run(&authority.node, &format!("mesh label {} metered=true", site.name));
    agree(&[authority, site]);
}

/// Runs `act`, and returns the bytes that went one way on a link meanwhile.
pub(super) fn carried(link: &Link, way: Way, act: impl FnOnce()) -> usize {
    let before = link.counts(way).bytes;
    act();
    usize::try_from(link.counts(way).bytes - before).unwrap()
}

pub(super) fn flip(file: &File, at: usize) {
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).unwrap();
    file.write_all_at(&[!byte[0]], at as u64).unwrap();
}

/// The one layer of the image `1` of a repository.
pub(super) struct Layer {
    pub(super) repository: String,
    pub(super) bytes: Vec<u8>,
    pub(super) digest: String,
}

impl Layer {
    pub(super) fn new(repository: &str) -> Self {
        Self::ranked(repository, &[])
    }

    /// A layer that docker can unpack.
    pub(super) fn archive(repository: &str) -> Self {
        let (mut header, mut tar) = (tar::Header::new_gnu(), tar::Builder::new(Vec::new()));
        header.set_size(SIZE as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, "cargo", &Self::new("cargo").bytes[..]).unwrap();
        Self::from((repository, tar.into_inner().unwrap()))
    }

    /// A layer for which the sites rank in this order behind an uplink: the first fetches it for the others.
    pub(super) fn ranked(repository: &str, order: &[&Site]) -> Self {
        let key = |it: &&Site| site(&it.node, &it.name).unwrap()["node"].as_str().unwrap().parse().unwrap();
        let (keys, mut bytes): (Vec<NodeKey>, _) = (order.iter().map(key).collect(), vec![0; SIZE]);
        let mut random = blake3::Hasher::new().update(repository.as_bytes()).finalize_xof();
        loop {
            random.fill(&mut bytes);
            let digest = protocol::Digest::sha256(&bytes);
            if keys.iter().rev().is_sorted_by_key(|key| uplink_rank(key, &digest)) {
                return Self { repository: repository.into(), bytes, digest: digest.to_string() };
            }
        }
    }

    pub(super) fn path(&self) -> String {
        format!("/v2/{}/blobs/{}", self.repository, self.digest)
    }

    pub(super) fn config(&self) -> Vec<u8> {
        let rootfs = json!({ "type": "layers", "diff_ids": [self.digest] });
        let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        json!({ "os": "linux", "architecture": architecture, "rootfs": rootfs }).to_string().into_bytes()
    }

    pub(super) fn manifest(&self) -> Vec<u8> {
        push::image_manifest(&self.config(), &[&self.bytes]).to_string().into_bytes()
    }

    /// Pushes the image to a repository of any registry.
    pub(super) fn push(&self, web: &Web, repository: &str) {
        push::blob(web, repository, &self.bytes);
        push::blob(web, repository, &self.config());
        push::manifest(web, repository, "1", &self.manifest()).expect(201);
    }

    /// Pushes the image at a site, and waits until the others serve its manifest.
    pub(super) fn publish(&self, at: &Site, others: &[&Site]) {
        self.push(&at.node.admin(), &self.repository);
        self.await_manifest(others);
    }

    pub(super) fn await_manifest(&self, sites: &[&Site]) {
        let path = format!("/v2/{}/manifests/1", self.repository);
        for site in sites {
            let web = site.node.web();
            wait::until(&format!("{path} at {}", site.name), SOON, || (web.get(&path).status == 200).then_some(()));
        }
    }

    fn stored_path(&self, at: &Site) -> PathBuf {
        let hex = self.digest.trim_start_matches("sha256:");
        at.node.data().join("blobs/sha256").join(&hex[..2]).join(hex)
    }

    /// Whether a site has stored a sound copy.
    pub(super) fn is_at(&self, site: &Site) -> bool {
        std::fs::read(self.stored_path(site)).is_ok_and(|bytes| bytes == self.bytes)
    }

    #[track_caller]
    pub(super) fn await_at(&self, site: &Site) {
        let what = format!("the layer of {} at {}", self.repository, site.name);
        wait::until(&what, SOON, || self.is_at(site).then_some(()));
    }

    /// Opens a site's copy for writing, whether it is arriving or stored.
    pub(super) fn file(&self, at: &Site) -> File {
        let uploads = std::fs::read_dir(at.node.data().join("uploads")).unwrap().flatten().map(|entry| entry.path());
        let open = |path: PathBuf| {
            let (file, mut head) = (File::options().read(true).write(true).open(path).ok()?, [0; 64]);
            (file.read_exact_at(&mut head, 0).is_ok() && self.bytes.starts_with(&head)).then_some(file)
        };
        uploads.chain([self.stored_path(at)]).find_map(open).expect("the site has a copy")
    }

    /// A site's downloads of the layer, the newest first, as an authority gets them.
    pub(super) fn transfers(&self, authority: &Site, at: &Site) -> Value {
        let target = format!("/api/v2.0/mesh/node/transfers?digest={}", self.digest);
        authority.node.admin().send("GET", &target, &[("Portolan-Site", &at.name)], b"").json()["transfers"].clone()
    }

    /// Pulls the layer with one request.
    #[track_caller]
    pub(super) fn pull(&self, at: &Site) {
        Pull::start(at, self).finish().unwrap_or_else(|why| panic!("{} at {}: {why}", self.repository, at.name));
    }

    pub(super) fn pull_at_once(&self, sites: &[&Site]) {
        thread::scope(|scope| sites.iter().for_each(|site| drop(scope.spawn(|| self.pull(site)))));
    }

    /// Reads a small range near the end at a site behind a slowed link, and checks that the layer was not waited for.
    #[track_caller]
    pub(super) fn read_ahead(&self, at: &Site, link: &Link) {
        let (first, last) = (SIZE - 200_000, SIZE - 199_000);
        link.shape(Shape { rate: 1_000_000, ..line() });
        let moved = carried(link, Way::Down, || {
            let part = at.node.web().send("GET", &self.path(), &[("Range", &format!("bytes={first}-{last}"))], b"");
            assert!(part.expect(206).body == self.bytes[first..=last]);
        });
        assert!(moved < first && !self.is_at(at), "the range was answered after {moved} bytes");
        link.shape(line());
        self.pull(at);
    }
}

/// One request of a client. It panics at the first wrong byte, and at an error without an explanation.
pub(super) struct Pull<'a> {
    layer: &'a Layer,
    body: Result<Box<dyn Read + Send>, String>,
    at: usize,
}

impl<'a> Pull<'a> {
    /// Returns once the site has a source, or has given up.
    pub(super) fn start(at: &Site, layer: &'a Layer) -> Self {
        let (status, body) = at.node.web().open(&layer.path());
        if status == 200 {
            return Self { layer, body: Ok(body), at: 0 };
        }
        let error: Value = serde_json::from_reader(body).unwrap();
        let message = error["errors"][0]["message"].as_str().unwrap();
        assert!(message.len() > 10, "{error}");
        Self { layer, body: Err(format!("{status}: {message}")), at: 0 }
    }

    pub(super) fn read_to(&mut self, end: usize) -> Result<(), String> {
        let (body, mut buffer) = (self.body.as_mut().map_err(|why| why.clone())?, vec![0; 64 * 1024]);
        while self.at < end {
            let len = body.read(&mut buffer).map_err(|why| format!("broke off at byte {}: {why}", self.at))?;
            assert!(len > 0, "a body of {} bytes ended without an error", self.at);
            assert!(self.layer.bytes[self.at..].starts_with(&buffer[..len]), "wrong bytes after byte {}", self.at);
            self.at += len;
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<(), String> {
        self.read_to(self.layer.bytes.len())
    }
}

impl From<(&str, Vec<u8>)> for Layer {
    fn from((repository, bytes): (&str, Vec<u8>)) -> Self {
        Self { repository: repository.into(), digest: digest_of(&bytes), bytes }
    }
}
