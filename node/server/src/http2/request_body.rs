//! The request bodies of an HTTP/2 connection. They tell its [windows](super::windows) how much is read and unread.

use std::collections::HashMap;
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, Waker};

use base::cost::Mutex;
use bytes::Bytes;
use h2::{FlowControl, RecvStream, StreamId};

use super::windows::STREAM_WINDOW;
use crate::body::Source;

/// The open bodies of one connection. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenBodies(Arc<Mutex<BodyTable>>);

#[derive(Debug, Default)]
pub(super) struct BodyTable {
    streams: HashMap<StreamId, FlowControl>,
    /// The number of bodies that are authorised uploads.
    pub(super) uploads: usize,
    /// The bytes that were read from such bodies.
    pub(super) uploaded: u64,
    /// The connection's window.
    pub(super) window: u32,
    /// The connection's waker, while it waits for unread bytes to go.
    paused: Option<Waker>,
}

impl BodyTable {
    /// Whether more bytes wait for their handlers than the streams' first windows allow, or than the connection's does.
    pub(super) fn is_full(&self) -> bool {
        let unread: usize = self.streams.values().map(FlowControl::used_capacity).sum();
        unread > (self.streams.len() * STREAM_WINDOW as usize).min(self.window as usize)
    }

    /// Waits until the connection may be read.
    pub(super) fn poll_room(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.is_full() {
            self.paused = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    fn resume(&mut self) {
        if let Some(connection) = self.paused.take() {
            connection.wake();
        }
    }
}

impl OpenBodies {
    pub(super) fn lock(&self) -> MutexGuard<'_, BodyTable> {
        self.0.lock()
    }

    /// Returns the body of a new stream.
    pub(super) fn open(&self, mut stream: RecvStream) -> Source {
        if stream.is_end_stream() {
            return Source::Memory(Bytes::new());
        }
        self.lock().streams.insert(stream.stream_id(), stream.flow_control().clone());
        Source::Http2(RequestBody { stream, bodies: self.clone(), is_upload: false })
    }
}

/// The body of a request over HTTP/2.
#[derive(Debug)]
pub struct RequestBody {
    stream: RecvStream,
    bodies: OpenBodies,
    is_upload: bool,
}

impl RequestBody {
    /// Lets the connection's windows grow until this body is dropped.
    pub(crate) fn mark_authorised(&mut self) {
        if !self.is_upload {
            self.is_upload = true;
            self.bodies.lock().uploads += 1;
        }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.stream.is_end_stream()
    }

    /// Returns the next bytes, and lets the client send as many more. Trailers are ignored.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, h2::Error> {
        let Some(data) = self.stream.data().await.transpose()? else { return Ok(None) };
        self.stream.flow_control().release_capacity(data.len())?;
        let mut bodies = self.bodies.lock();
        if self.is_upload {
            bodies.uploaded += data.len() as u64;
        }
        bodies.resume();
        Ok(Some(data))
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let mut bodies = self.bodies.lock();
        bodies.streams.remove(&self.stream.stream_id());
        bodies.uploads -= usize::from(self.is_upload);
        bodies.resume();
    }
}
