//! A registry client on one persistent connection. For nginx, the same calls fetch files and write them to its
//! directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use crate::data::{Blob, Image, MANIFEST};
use crate::http::{Connection, Head};
use crate::server::{REPOSITORY, Server};
use crate::token::path_of;

/// The request sequence of a blob push.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushStyle {
    /// POST, PATCH with the bytes, PUT with the digest: what docker, containerd and skopeo do.
    Streamed,
    /// POST, then PUT with bytes and digest.
    Monolithic,
}

/// One client of one server.
pub(crate) struct Client<'s> {
    server: &'s Server,
    connection: Connection,
}

impl<'s> Client<'s> {
    /// Opens the connection.
    pub(crate) fn connect(server: &'s Server) -> io::Result<Self> {
        Ok(Self { server, connection: Connection::open_with(server.addr, &server.trust)? })
    }

    /// Fetches a blob and discards it, stopping early at `until`. Returns the number of bytes received.
    pub(crate) fn pull_blob(&mut self, blob: &Blob, until: Option<Instant>) -> io::Result<u64> {
        self.get_blob(blob, &[], 200, until)
    }

    /// The same as one range, for a large blob that is pulled again and again. Without a range, Portolan takes the
    /// second download by one address for a sign of damage, and holds it back for a check.
    pub(crate) fn pull_as_range(&mut self, blob: &Blob, until: Option<Instant>) -> io::Result<u64> {
        self.get_blob(blob, &[("Range", "bytes=0-")], 206, until)
    }

    fn get_blob(
        &mut self,
        blob: &Blob,
        headers: &[(&str, &str)],
        status: u16,
        until: Option<Instant>,
    ) -> io::Result<u64> {
        let target = self.server.blob_target(&blob.digest);
        let head = self.request("GET", &target, headers, &[], status)?;
        if head.content_length() != Some(blob.len()) {
            return Err(io::Error::other(format!("{target} has another length than the blob pushed")));
        }
        self.connection.discard(&head, until)
    }

    /// Fetches a manifest and discards it. Returns its length.
    pub(crate) fn pull_manifest(&mut self, reference: &str) -> io::Result<u64> {
        let target = self.server.manifest_target(reference);
        let head = self.request("GET", &target, &[("Accept", MANIFEST)], &[], 200)?;
        self.connection.discard(&head, None)
    }

    /// Pushes a blob; where there is no registry, writes the file.
    pub(crate) fn push_blob(&mut self, blob: &Blob, style: PushStyle) -> io::Result<()> {
        if !self.server.is_registry() {
            return write_file(&self.server.blob_file(&blob.digest), &blob.parts());
        }
        let octets = [("Content-Type", "application/octet-stream")];
        let post = format!("/v2/{REPOSITORY}/blobs/uploads/");
        let mut session = self.accepted("POST", &post, &[], &[])?;
        let mut rest: &[&[u8]] = &blob.parts();
        if style == PushStyle::Streamed {
            session = self.accepted("PATCH", &session, &octets, rest)?;
            rest = &[];
        }
        let separator = if session.contains('?') { '&' } else { '?' };
        let put = format!("{session}{separator}digest={}", blob.digest);
        let head = self.request("PUT", &put, &octets, rest, 201)?;
        self.connection.discard(&head, None).map(drop)
    }

    /// Puts a manifest under `reference`, with further tags in the query (`?tag=`). Returns how many of those the
    /// server reports as set.
    pub(crate) fn push_manifest(&mut self, manifest: &[u8], reference: &str, tags: &[String]) -> io::Result<usize> {
        let mut target = self.server.manifest_target(reference);
        if !self.server.is_registry() {
            return write_file(&self.server.data.join("manifests").join(reference), &[manifest]).map(|()| 0);
        }
        for (index, tag) in tags.iter().enumerate() {
            target.push_str(if index == 0 { "?tag=" } else { "&tag=" });
            target.push_str(tag);
        }
        let head = self.request("PUT", &target, &[("Content-Type", MANIFEST)], &[manifest], 201)?;
        self.connection.discard(&head, None)?;
        Ok(head.headers("oci-tag").count())
    }

    /// Counts the repository's tags, page by page.
    pub(crate) fn count_tags(&mut self) -> io::Result<usize> {
        let mut target = format!("/v2/{REPOSITORY}/tags/list?n=1000");
        let mut count = 0;
        loop {
            let head = self.request("GET", &target, &[], &[], 200)?;
            let page: serde_json::Value = serde_json::from_slice(&self.connection.body(&head, 1024 * 1024)?)?;
            count += page["tags"].as_array().map_or(0, Vec::len);
            let next = head.header("link").and_then(|link| link.strip_prefix('<')?.split_once('>'));
            match next {
                Some((url, _)) => target = path_of(url).to_owned(),
                None => return Ok(count),
            }
        }
    }

    /// Sends a request unchanged, without the server's token, and discards the response body.
    pub(crate) fn ask(&mut self, method: &str, target: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<()> {
        self.ask_in_vain(method, target, headers, body, |status| status / 100 == 2)
    }

    /// The same, for a response that need not be a success.
    pub(crate) fn ask_in_vain(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
        wanted: impl Fn(u16) -> bool,
    ) -> io::Result<()> {
        let parts: &[&[u8]] = if body.is_empty() { &[] } else { &[body] };
        let head = self.connection.request(method, target, headers, parts)?;
        // A response to HEAD has a length but no body.
        if wanted(head.status) {
            return if method == "HEAD" { Ok(()) } else { self.connection.discard(&head, None).map(drop) };
        }
        let said = self.connection.body(&head, 64 * 1024).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        Err(io::Error::other(format!("{method} {target}: status {}: {said}", head.status)))
    }

    /// Sends a step of an upload, expects 202, and returns the next location.
    fn accepted(&mut self, method: &str, target: &str, headers: &[(&str, &str)], body: &[&[u8]]) -> io::Result<String> {
        let head = self.request(method, target, headers, body, 202)?;
        self.connection.discard(&head, None)?;
        let location = head.header("location").ok_or_else(|| io::Error::other("an upload without Location"))?;
        Ok(path_of(location).to_owned())
    }

    fn request(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[&[u8]],
        wanted: u16,
    ) -> io::Result<Head> {
        let token = self.server.bearer.as_ref().map(|bearer| bearer.header()).transpose()?;
        let mut all = headers.to_vec();
        if let Some(token) = &token {
            all.push(("Authorization", token));
        }
        let head = self.connection.request(method, target, &all, body)?;
        if head.status == wanted {
            return Ok(head);
        }
        let said = self.connection.body(&head, 64 * 1024).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        Err(io::Error::other(format!("{method} {target}: status {} in place of {wanted}: {said}", head.status)))
    }
}

/// Pushes an image to any registry that speaks plain HTTP, with `login` among the headers of each request.
pub(crate) fn push_image(
    addr: SocketAddr,
    login: &[(&str, &str)],
    repository: &str,
    tag: &str,
    image: &Image,
) -> io::Result<()> {
    let mut connection = Connection::open(addr)?;
    let mut send = |method: &str, target: &str, kind: &str, body: &[&[u8]]| {
        let head = connection.request(method, target, &[login, &[("Content-Type", kind)]].concat(), body)?;
        connection.body(&head, 64 * 1024)?;
        if head.status / 100 == 2 { Ok(head) } else { Err(io::Error::other(format!("{target}: {}", head.status))) }
    };
    let octets = "application/octet-stream";
    for blob in &image.blobs {
        let head = send("POST", &format!("/v2/{repository}/blobs/uploads/"), octets, &[])?;
        let session = path_of(head.header("location").unwrap_or_default());
        send("PUT", &tests::push::with_query(session, &format!("digest={}", blob.digest)), octets, &blob.parts())?;
    }
    send("PUT", &format!("/v2/{repository}/manifests/{tag}"), MANIFEST, &[&image.manifest]).map(drop)
}

fn write_file(path: &Path, parts: &[&[u8]]) -> io::Result<()> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    let mut file = File::create(path)?;
    parts.iter().try_for_each(|part| file.write_all(part))
}
