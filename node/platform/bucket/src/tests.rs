//! The three clouds' clients against canned answers, without a socket. `tests/it` has the real server.

use base::cost::Mutex;
use base::os::RealDisk;
use base::os::scratch::Scratch;
use base::os::stepped::Stepped;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use protocol::io::FileSystem;

use super::*;

const S3: &str = "AWS_ACCESS_KEY_ID=id\n AWS_SECRET_ACCESS_KEY=pa55 AWS_ENDPOINT_URL=https://s3.test";

/// In place of a status: the request fails after a long wait.
const STALL: u16 = 0;

/// Gives its answers in order, and records the requests. Every object has ten bytes.
#[derive(Clone, Debug, Default)]
struct Canned {
    clock: Stepped,
    answers: Arc<Mutex<Vec<(u16, &'static str)>>>,
    requests: Arc<Mutex<Vec<HttpRequest>>>,
}

#[async_trait::async_trait]
impl HttpService for Canned {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.requests.lock().push(request);
        let (status, body) = self.answers.lock().remove(0);
        if status == STALL {
            self.clock.step(Duration::from_secs(20));
            return Err(HttpError::new_boxed(HttpErrorKind::Request, "stalled".into()));
        }
        let mut answer = http::Response::builder().status(status).header("etag", "\"1\"").header("content-length", 10);
        if status == 206 {
            answer = answer.header("content-range", format!("bytes {}-9/10", 10 - body.len()));
        }
        Ok(answer.body(body.to_owned().into()).unwrap())
    }
}

impl Canned {
    fn retrying(&self) -> retry::Retrying<Self> {
        retry::Retrying { transport: self.clone(), clock: Arc::new(self.clock.clone()) }
    }
}

fn open(url: &str, variables: &str, answers: &[(u16, &'static str)]) -> Result<(Bucket, Canned), BucketError> {
    let (url, server) = (url.parse::<BucketUrl>().unwrap(), Canned::default());
    server.answers.lock().extend(answers);
    let variables = variables.split(' ').filter_map(|pair| pair.split_once('='));
    let variables = Variables::of(url.cloud, variables.map(|(name, value)| (name.into(), value.into())))?;
    let backend = Backend::open(&url, &variables, server.retrying())?;
    Ok((Bucket::new(url, backend, Arc::new(Health::new(Arc::new(Stepped::default()))), TaskScope::new()), server))
}

fn file_with(bytes: &[u8]) -> Arc<dyn protocol::io::File> {
    let dir = Scratch::new();
    std::fs::write(dir.path("file"), bytes).unwrap();
    RealDisk.open(&dir.path("file"), protocol::io::Access::Read).unwrap()
}

#[tokio::test]
async fn each_cloud_takes_the_variables_of_its_tools() {
    let plain = format!("{S3} AWS_ENDPOINT_URL_S3=http://other.test:9000 AWS_SESSION_TOKEN=");
    let azure = "AZURE_STORAGE_ACCOUNT=me AZURE_STORAGE_KEY=cGE1NQ== AZURE_STORAGE_ENDPOINT=https://az.test";
    let joined = "AZURE_STORAGE_CONNECTION_STRING=AccountName=me;AccountKey=cGE1NQ==;BlobEndpoint=https://az.test/me";
    let national = "AZURE_STORAGE_CONNECTION_STRING=AccountName=me;AccountKey=cGE1NQ==;EndpointSuffix=az.test\n";
    for (url, variables, target, login) in [
        ("s3://b/p/q", S3, "https://s3.test/b/p/q/x", "AWS4-HMAC-SHA256 Credential=id/"),
        ("s3://b", &plain, "http://other.test:9000/b/x", "AWS4-HMAC-SHA256 Credential=id/"),
        ("gs://b/p", "GOOGLE_BEARER_TOKEN=t GOOGLE_BASE_URL=https://gs.test", "https://gs.test/b/p%2Fx", "Bearer t"),
        ("az://b/p", azure, "https://az.test/b/p/x", "SharedKey me:"),
        ("az://b", national, "https://me.blob.az.test/b/x", "SharedKey me:"),
        ("az://b/p", joined, "https://az.test/me/b/p/x", "SharedKey me:"),
    ] {
        let (bucket, server) = open(url, variables, &[(200, "")]).unwrap();
        bucket.put("x", "x".into()).await.unwrap();
        let request = server.requests.lock().remove(0);
        assert_eq!(request.uri(), target);
        assert!(request.headers()["authorization"].to_str().unwrap().starts_with(login), "{url}");
        assert_eq!(bucket.status().plain_http, target.starts_with("http:"));
    }
}

#[test]
fn a_wrong_variable_is_named_without_its_value() {
    for wrong in
        ["AWS_ENDPOINT_URL=s3.test:9000", "AWS_ENDPOINT_URL=https://a:pa55@s3.test", "AWS_SESSION_TOKEN=pa55\nx"]
    {
        let error = open("s3://b", &format!("{S3} {wrong}"), &[]).unwrap_err().to_string();
        assert!(error.contains(wrong.split('=').next().unwrap()) && !error.contains("pa55"), "{error}");
    }
}

#[tokio::test]
async fn an_error_has_status_and_code_and_only_an_absent_object_is_not_found() {
    for (status, body, error) in [
        (404, "<Error><Code>NoSuchKey</Code></Error>", BucketError::NotFound("x".into())),
        (
            404,
            "<Error><Code>NoSuchBucket</Code></Error>",
            BucketError::Unavailable("404 Not Found (NoSuchBucket)".into()),
        ),
        (
            403,
            "<Code>InvalidToken</Code><Token>pa55</Token>",
            BucketError::Denied("403 Forbidden (InvalidToken)".into()),
        ),
        (400, "pa55", BucketError::Unavailable("400 Bad Request".into())),
    ] {
        let (bucket, _) = open("s3://b", S3, &[(503, ""), (status, body)]).unwrap();
        assert_eq!(bucket.get("x", 10).await.unwrap_err(), error);
        assert_eq!(bucket.status().failure.is_none(), matches!(error, BucketError::NotFound(_)));
    }
}

#[tokio::test]
async fn a_download_that_ends_early_is_resumed_for_the_same_version() {
    let answers = [(200, "0123"), (206, "456789"), (200, ""), (206, "0123456789"), (200, ""), (400, ""), (200, "")];
    let (bucket, server) = open("s3://b", S3, &answers).unwrap();
    assert_eq!(bucket.get("x", 10).await.unwrap(), "0123456789");
    let second = server.requests.lock().remove(1);
    assert!(second.headers()["range"] == "bytes=4-9" && second.headers()["if-match"] == "\"1\"");
    assert_eq!(bucket.get("x", 10).await.unwrap(), "0123456789", "also before its first byte");
    assert!(matches!(bucket.get("x", 10).await, Err(BucketError::Unavailable(_))));
    assert!(matches!(bucket.get("x", 9).await, Err(BucketError::Invalid(_))));
}

#[tokio::test]
async fn a_failed_upload_is_aborted_and_only_a_write_ends_the_failure() {
    let begun = "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>";
    let answers = [(200, begun), (200, ""), (200, ""), (400, ""), (204, ""), (200, "0123456789"), (200, "")];
    let ((bucket, server), len) = (open("s3://b", S3, &answers).unwrap(), upload::PART + 1);
    bucket.put_file("x", file_with(&vec![0; len as usize]), len).await.unwrap_err();
    base::os::until::until("the abort", || server.requests.lock().len() == 5).await;
    assert_eq!(server.requests.lock()[4].method(), "DELETE");
    assert_eq!(bucket.0.budget.available_permits(), upload::BUDGET as usize);
    bucket.get("x", 10).await.unwrap();
    assert!(bucket.status().failure.is_some());
    bucket.put("x", "x".into()).await.unwrap();
    assert!(bucket.status().failure.is_none());
}

#[tokio::test]
async fn files_of_any_length_arrive_whole() {
    let (bucket, part) = (Bucket::in_memory(Arc::new(Stepped::default())), upload::PART as usize);
    let bytes = b"1234567".repeat(part / 3);
    let file = file_with(&bytes);
    for len in [0, 1, part, part + 1, 2 * part, bytes.len()] {
        bucket.put_file("x", Arc::clone(&file), len as u64).await.unwrap();
        assert!(bucket.get("x", u64::MAX).await.unwrap() == bytes[..len], "{len}");
    }
    assert!(matches!(bucket.put_file("y", file, bytes.len() as u64 + 1).await, Err(BucketError::Disk(_))));
    assert_eq!(bucket.head("y").await, Ok(None));
}

#[tokio::test]
async fn stalled_reads_and_timed_out_writes_are_repeated() {
    let (stall, timeout, done) = ((STALL, ""), (400, "<Code>RequestTimeout</Code>"), (200, ""));
    for (method, answers, expected) in [
        ("GET", vec![stall, done], Some(200)),
        ("HEAD", vec![stall, stall], None),
        ("PUT", vec![stall], None),
        ("PUT", vec![timeout, timeout, done], Some(200)),
        ("PUT", vec![timeout; 3], Some(400)),
        ("PUT", vec![(400, "<Code>InvalidPart</Code>")], Some(400)),
    ] {
        let (_, server) = open("s3://b", S3, &answers).unwrap();
        let request = http::Request::builder().method(method).body(Bytes::new().into()).unwrap();
        let status = server.retrying().call(request).await.ok().map(|response| response.status().as_u16());
        assert_eq!((status, server.requests.lock().len()), (expected, answers.len()), "{method} {answers:?}");
    }
}
