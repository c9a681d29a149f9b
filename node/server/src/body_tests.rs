//! Tests of request and response bodies, and the file in memory that other tests use too.

use super::*;

/// A file in memory; `cold` parts say they would block.
#[derive(Debug)]
pub(crate) struct MemoryFile {
    pub(crate) bytes: Vec<u8>,
    pub(crate) cold: bool,
}

impl File for MemoryFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let rest = self.bytes.get(usize::try_from(offset).unwrap()..).unwrap_or_default();
        let n = rest.len().min(buf.len());
        buf[..n].copy_from_slice(&rest[..n]);
        Ok(n)
    }
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.cold { Err(io::ErrorKind::WouldBlock.into()) } else { self.read_at(buf, offset) }
    }
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes.len() as u64)
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn pattern(len: usize) -> Vec<u8> {
    (0..len).map(|n| (n % 251) as u8).collect()
}

fn whole(bytes: &[u8]) -> Vec<Chunk> {
    vec![Chunk::Part(ByteRange { start: 0, end: bytes.len() as u64 - 1 })]
}

#[test]
fn who_trickles_is_told_from_who_is_slow() {
    let mut body = Receiving::new(Source::Memory(Bytes::new()), Duration::from_secs(60));
    let wait = Duration::from_secs(59);
    assert!(!body.trickles(wait, 1), "the first pause is allowed");
    assert!(body.trickles(wait, 1), "a byte now and then is not");
    assert!((0..1000).all(|_| !body.trickles(Duration::from_secs(1), 1100)), "slow is no fault");
    assert!((0..1000).all(|_| !body.trickles(Duration::ZERO, 1)), "only waiting counts");
    assert!(!body.trickles(wait, 1 << 17), "a pause that is made up for");
}

#[tokio::test]
async fn hot_and_cold_files_arrive_whole() {
    let bytes = pattern(BLOCK * 3 + 17);
    for cold in [false, true] {
        let file = Arc::new(MemoryFile { bytes: bytes.clone(), cold });
        let body = Body::file(file, whole(&bytes), &Blocks::default(), &TaskScope::new());
        assert_eq!(body.len(), bytes.len() as u64);
        assert_eq!(body.collect().await.unwrap().to_bytes(), bytes, "cold {cold}");
    }
}

#[tokio::test]
async fn who_reads_slowly_keeps_nobody_from_the_disk() {
    let (bytes, blocks, scope) = (pattern(BLOCK * 3), Blocks::default(), TaskScope::new());
    let cold = || Arc::new(MemoryFile { bytes: bytes.clone(), cold: true });
    let mut slow = Vec::new();
    for _ in 0..16 {
        let mut body = Body::file(cold(), whole(&bytes), &blocks, &scope);
        // One block is taken, and with that the next one begun.
        body.frame().await.unwrap().unwrap();
        slow.push(body);
    }
    let quick = Body::file(cold(), whole(&bytes), &blocks, &scope).collect();
    let quick = tokio::time::timeout(Duration::from_secs(60), quick).await.expect("it has its turns");
    assert_eq!(quick.unwrap().to_bytes(), bytes);
}

#[tokio::test]
async fn text_and_parts_keep_their_order() {
    let bytes = pattern(1000);
    for cold in [false, true] {
        let pieces = vec![
            Chunk::Text("<".into()),
            Chunk::Part(ByteRange { start: 10, end: 19 }),
            Chunk::Text("|".into()),
            Chunk::Part(ByteRange { start: 500, end: 500 }),
            Chunk::Text(">".into()),
        ];
        let file = Arc::new(MemoryFile { bytes: bytes.clone(), cold });
        let body = Body::file(file, pieces, &Blocks::default(), &TaskScope::new());
        assert_eq!(body.len(), 14);
        let want = [b"<", &bytes[10..20], b"|", &bytes[500..501], b">"].concat();
        assert_eq!(body.collect().await.unwrap().to_bytes(), want, "cold {cold}");
    }
}

#[tokio::test]
async fn a_file_that_is_too_short_breaks_the_body() {
    for cold in [false, true] {
        let file = Arc::new(MemoryFile { bytes: pattern(100), cold });
        let pieces = vec![Chunk::Part(ByteRange { start: 0, end: 199 })];
        let body = Body::file(file, pieces, &Blocks::default(), &TaskScope::new());
        assert!(matches!(body.collect().await, Err(BodyError::Read(_))), "cold {cold}");
    }
}

#[tokio::test]
async fn a_request_body_is_bounded() {
    let body = |len| Receiving::new(Source::Memory(pattern(len).into()), Duration::from_secs(1));
    assert_eq!(body(10).collect_short(10, "x").await.unwrap().len(), 10);
    assert_eq!(body(11).collect_short(10, "x").await.unwrap_err().status(), http::StatusCode::PAYLOAD_TOO_LARGE);
    assert!(body(0).collect_short(10, "x").await.unwrap().is_empty());
}
