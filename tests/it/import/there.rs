//! A scripted server, for behaviour that no real registry or only Harbor has.

use std::io::Write as _;
use std::sync::{Arc, Mutex};

use tests::server::{Request, Server};

/// A response. With `cut`, the connection closes after that many bytes of the body.
#[derive(Clone, Debug, Default)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: Vec<u8>,
    pub(super) cut: Option<usize>,
}

impl Answer {
    pub(super) fn new(status: u16, headers: &[(&str, &str)], body: impl Into<Vec<u8>>) -> Self {
        let headers = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Self { status, headers, body: body.into(), cut: None }
    }

    pub(super) fn json(body: &serde_json::Value) -> Self {
        Self::new(200, &[("Content-Type", "application/json")], body.to_string())
    }
}

pub(super) struct There {
    server: Server,
    asked: Arc<Mutex<Vec<Request>>>,
}

impl There {
    pub(super) fn new(play: impl Fn(&Request) -> Answer + Send + 'static) -> Self {
        let (asked, play) = (Arc::new(Mutex::new(Vec::new())), Mutex::new(play));
        let noted = Arc::clone(&asked);
        let server = Server::start(move |mut stream| {
            let (request, mut response) = (Request::read(&stream)?, Vec::new());
            noted.lock().unwrap().push(request.clone());
            let Answer { status, headers, body, cut } = play.lock().unwrap()(&request);
            let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            request.respond(&mut response, status, &headers, &body)?;
            let lost = cut.filter(|_| request.method != "HEAD").map_or(0, |cut| body.len() - cut);
            stream.write_all(&response[..response.len() - lost])
        });
        Self { server, asked }
    }

    pub(super) fn url(&self) -> String {
        self.server.url()
    }

    pub(super) fn asked(&self) -> Vec<Request> {
        self.asked.lock().unwrap().clone()
    }
}
