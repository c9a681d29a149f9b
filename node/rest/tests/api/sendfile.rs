//! Blobs that are real files arrive whole, whichever of their parts the kernel sends.

use std::fs;
use std::sync::Arc;

use base::os::RealClock;
use rustix::fs::{Advice, fadvise};
use server::body::BLOCK;
use storage::blobs::files::blob_path;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Answer, Edge};
use crate::pattern;

#[tokio::test]
async fn requests_sent_ahead_get_their_own_bytes_in_order_from_the_cache_or_the_disk() {
    let edge = Edge::on_disk(Arc::new(RealClock::new())).await;
    let (mut requests, mut wanted, mut files) = (String::new(), Vec::new(), Vec::new());
    for size in [1, 16 * 1024 - 1, 16 * 1024, 65_536, 65_537, BLOCK, BLOCK + 1, 13 * BLOCK + 20_000] {
        let bytes = pattern(size);
        let digest = edge.push_blob("open/app", &bytes).await;
        files.push(fs::File::open(blob_path(&edge.dir.path("blobs"), &digest)).unwrap());
        for (method, from) in [("GET", 0), ("HEAD", 0), ("GET", size / 3)] {
            let range = if from > 0 { format!("Range: bytes={from}-\r\n") } else { String::new() };
            requests += &format!("{method} /v2/open/app/blobs/{digest} HTTP/1.1\r\nHost: x\r\n{range}\r\n");
            wanted.push(if method == "GET" { bytes[from..].to_vec() } else { Vec::new() });
        }
    }
    requests += "GET /livez HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    for evicted_from in [None, Some(3 * BLOCK as u64), Some(0)] {
        if let Some(from) = evicted_from {
            files.iter().for_each(|file| fadvise(file, from, None, Advice::DontNeed).unwrap());
        }
        let (mut stream, mut all) = (edge.connect().await, Vec::new());
        stream.write_all(requests.as_bytes()).await.unwrap();
        stream.read_to_end(&mut all).await.unwrap();
        let mut rest = &all[..];
        for (number, body) in wanted.iter().enumerate() {
            let head = rest.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
            assert!([200, 206].contains(&Answer::read(&rest[..head]).status));
            assert!(rest[head..].starts_with(body), "answer {number}, evicted from {evicted_from:?}");
            rest = &rest[head + body.len()..];
        }
        assert_eq!(Answer::read(rest).status, 200);
    }
}

#[tokio::test]
async fn several_ranges_have_their_text_between_them_and_a_truncated_file_breaks_the_answer() {
    let edge = Edge::on_disk(Arc::new(RealClock::new())).await;
    let bytes = pattern(4 * BLOCK);
    let digest = edge.push_blob("open/app", &bytes).await;
    let target = format!("/v2/open/app/blobs/{digest}");
    let answer = edge.send("GET", &target, "Range: bytes=10-29999,100000-899999\r\n", b"").await;
    let mut rest = &answer.body[..];
    for part in [&bytes[10..30_000], &bytes[100_000..900_000]] {
        let head = rest.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
        assert!(rest[head..].starts_with(part));
        rest = &rest[head + part.len()..];
    }
    assert!(rest.starts_with(b"\r\n--") && rest.ends_with(b"--\r\n"));

    // The node has the file open, and assumes its old length.
    let file = fs::File::options().write(true).open(blob_path(&edge.dir.path("blobs"), &digest)).unwrap();
    file.set_len(2 * BLOCK as u64 + 5).unwrap();
    let answer = edge.send("GET", &target, "", b"").await;
    assert!(answer.body.len() < bytes.len() && bytes.starts_with(&answer.body));
}
