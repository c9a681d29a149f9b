//! The spans of exchanges. One that belongs to a trace has a mark and the trace's context before its head.

use bytes::Bytes;
use spans::{Span, SpanKind, TraceContext};

use super::{Link, MAX_HEAD};

/// No head begins with these bytes.
const MARK: &[u8] = b"\0trace";
const PREFIX_BYTES: usize = MARK.len() + TraceContext::BYTES;

/// The most letters of a head that name its span.
const MAX_NAME: usize = 24;

impl Link {
    /// Starts the span of one end of an exchange, if that belongs to a trace.
    pub(crate) fn span(&self, parent: &TraceContext, kind: SpanKind, head: &[u8]) -> Span {
        if parent.is_empty() {
            return Span::default();
        }
        let letters = head.iter().take(MAX_NAME).take_while(|byte| matches!(byte, b'a'..=b'z' | b'-'));
        let mut span = Span::start(parent, kind, format!("mesh {}", head[..letters.count()].escape_ascii()));
        span.peer(&self.peer());
        span.text("portolan.link", format!("{:?}", self.path()).to_lowercase());
        if let Some(address) = self.remote() {
            span.text("network.peer.address", address.ip());
        }
        span
    }
}

/// The first frame of an exchange.
pub(super) fn first_frame(context: Option<Vec<u8>>, head: &[u8]) -> Bytes {
    match context.filter(|_| PREFIX_BYTES + head.len() <= MAX_HEAD) {
        Some(context) => [MARK, &context, head].concat().into(),
        None => Bytes::copy_from_slice(head),
    }
}

/// Splits a first frame into its context and its head.
pub(super) fn split(frame: Bytes) -> (TraceContext, Bytes) {
    if frame.starts_with(MARK) && frame.len() > PREFIX_BYTES {
        (TraceContext::from_bytes(&frame[MARK.len()..PREFIX_BYTES]), frame.slice(PREFIX_BYTES..))
    } else {
        (TraceContext::default(), frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_sent_only_if_it_fits_beside_the_head() {
        let context = || Some(vec![1; TraceContext::BYTES]);
        for (context, head, added) in
            [(context(), &b"range"[..], PREFIX_BYTES), (context(), &[7; MAX_HEAD], 0), (None, b"\0trace, cut short", 0)]
        {
            let frame = first_frame(context, head);
            assert_eq!(frame.len(), head.len() + added);
            assert_eq!(split(frame).1, head);
        }
    }
}
