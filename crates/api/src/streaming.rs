//! Reads the bodies that carry files piece by piece, so that a request holds about 1 MiB of memory whatever its size.

use std::convert::Infallible;
use std::pin::Pin;

use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderMap};
use actix_web::web::{Bytes, BytesMut};
use escapement_formats::json::ValidationError;
use futures::channel::mpsc;
use futures::stream::Fuse;
use futures::{FutureExt as _, StreamExt as _};
use multer::{Field, Multipart};
use tokio::time::{Sleep, sleep};

use crate::problem::Problem;
use crate::request::BODY_TIMEOUT;
use crate::router::BODY_BYTES_MAX;

/// The size that a request announces for its body.
pub(crate) fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// The boundary of a request whose body is a multipart form.
pub fn form_boundary(headers: &HeaderMap) -> Option<String> {
    multer::parse_boundary(headers.get(CONTENT_TYPE)?.to_str().ok()?).ok()
}

/// A body of which each MiB must arrive in the time of a whole ordinary body. A client cannot hold its reserved quota by
/// sending a byte now and then.
pub struct StreamedBody {
    payload: Fuse<Payload>,
    announced: Option<u64>,
    received: u64,
    bytes_max: u64,
    too_large: Problem,
    /// Ends the wait for the current MiB.
    deadline: Option<Pin<Box<Sleep>>>,
    /// Repeated by every later read.
    failure: Option<Problem>,
}

impl StreamedBody {
    /// `too_large` names the limit to the sender of more than `bytes_max`.
    pub fn new(headers: &HeaderMap, payload: Payload, bytes_max: usize, too_large: &str) -> Self {
        let too_large = Problem::too_large(too_large);
        let announced = content_length(headers);
        let bytes_max = bytes_max as u64;
        let failure = announced.is_some_and(|bytes| bytes > bytes_max).then(|| too_large.clone());
        Self {
            payload: payload.fuse(),
            announced,
            received: 0,
            bytes_max,
            too_large,
            deadline: None,
            failure,
        }
    }

    /// The next piece, or `None` at the end.
    ///
    /// # Errors
    /// The body is too large, too slow or incomplete.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Problem> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let deadline = self.deadline.get_or_insert_with(|| Box::pin(sleep(BODY_TIMEOUT)));
        let next = tokio::select! {
            biased;
            next = self.payload.next() => next.transpose().map_err(|_| StatusCode::BAD_REQUEST),
            () = deadline => Err(StatusCode::REQUEST_TIMEOUT),
        };
        let next = next.map_err(|status| self.fail(Problem::of_status(status, &HeaderMap::new())))?;

        let before = self.received;
        self.received += next.as_ref().map_or(0, Bytes::len) as u64;
        if self.received > self.bytes_max {
            return Err(self.fail(self.too_large.clone()));
        }
        if before / BODY_BYTES_MAX as u64 != self.received / BODY_BYTES_MAX as u64 {
            self.deadline = None;
        }
        Ok(next)
    }

    /// Reads the rest. Many clients read no response until they have sent everything.
    ///
    /// # Errors
    /// As [`Self::chunk`].
    pub async fn discard(&mut self) -> Result<(), Problem> {
        while self.chunk().await?.is_some() {}
        Ok(())
    }

    fn fail(&mut self, problem: Problem) -> Problem {
        self.failure.insert(problem).clone()
    }
}

/// The headers of one part of a form.
#[derive(Debug)]
pub struct PartHead {
    /// The name of its field.
    pub name: String,
    /// The name of its file, if it is one.
    pub file_name: Option<String>,
}

/// A multipart form. The parser takes whatever its input offers, so it gets a chunk only when it cannot go on without one.
pub struct StreamedForm {
    body: StreamedBody,
    input: mpsc::UnboundedSender<Bytes>,
    parser: Multipart<'static>,
    part: Option<Field<'static>>,
    /// The bytes that the parser has got since it last returned something.
    unparsed: usize,
    /// The bytes of content that were returned.
    parsed: u64,
}

fn malformed(reason: impl std::fmt::Display) -> Problem {
    let detail = format!("cannot read the form: {reason}");
    Problem::invalid(vec![ValidationError { pointer: String::new(), detail }])
}

impl StreamedForm {
    /// Reads a body as a form.
    pub fn new(body: StreamedBody, boundary: String) -> Self {
        let (input, chunks) = mpsc::unbounded();
        let parser = Multipart::new(chunks.map(Ok::<Bytes, Infallible>), boundary);
        Self { body, input, parser, part: None, unparsed: 0, parsed: 0 }
    }

    /// An upper bound of the content that is still to be read.
    pub fn bytes_left(&self) -> u64 {
        self.body.announced.unwrap_or(self.body.bytes_max).saturating_sub(self.parsed)
    }

    /// Goes to the next part.
    ///
    /// # Errors
    /// The form is malformed, or those of [`StreamedBody::chunk`].
    pub async fn next_part(&mut self) -> Result<Option<PartHead>, Problem> {
        while self.chunk().await?.is_some() {}
        self.part = None;
        self.part = loop {
            match self.parser.next_field().now_or_never() {
                Some(part) => break part.map_err(malformed)?,
                None => self.feed().await?,
            }
        };
        self.unparsed = 0;
        Ok(self.part.as_ref().map(|part| PartHead {
            name: part.name().unwrap_or_default().to_owned(),
            file_name: part.file_name().map(str::to_owned),
        }))
    }

    /// The next piece of the current part, or `None` at its end.
    ///
    /// # Errors
    /// As [`Self::next_part`].
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Problem> {
        while let Some(part) = &mut self.part {
            let Some(chunk) = part.chunk().now_or_never() else {
                self.feed().await?;
                continue;
            };
            let chunk = chunk.map_err(malformed)?;
            self.unparsed = 0;
            self.parsed += chunk.as_ref().map_or(0, Bytes::len) as u64;
            return Ok(chunk);
        }
        Ok(None)
    }

    /// The whole current part, or `None` if it has more than `bytes_max`.
    ///
    /// # Errors
    /// As [`Self::next_part`].
    pub async fn content(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Problem> {
        let mut content = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            if content.len() + chunk.len() > bytes_max {
                return Ok(None);
            }
            content.extend_from_slice(&chunk);
        }
        Ok(Some(content.freeze()))
    }

    /// As [`StreamedBody::discard`].
    ///
    /// # Errors
    /// As [`StreamedBody::chunk`].
    pub async fn discard(&mut self) -> Result<(), Problem> {
        self.body.discard().await
    }

    async fn feed(&mut self) -> Result<(), Problem> {
        if self.unparsed > BODY_BYTES_MAX {
            return Err(malformed("a boundary is missing, or the headers of a part are too long"));
        }
        if self.input.is_closed() {
            return Err(malformed("it is incomplete"));
        }
        match self.body.chunk().await? {
            Some(chunk) => {
                self.unparsed += chunk.len();
                // The parser has the receiver, and lives as long as this.
                let _ = self.input.unbounded_send(chunk);
            }
            None => self.input.close_channel(),
        }
        Ok(())
    }
}
