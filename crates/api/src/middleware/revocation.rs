//! Ends requests and streamed responses whose credential is revoked, disabled or expires while they are open.
//!
//! A read, an upload and a streamed response are interrupted. A write whose body has arrived is not: it may
//! have been proposed, and a 401 would tell the client that nothing happened. A lease calls
//! [`Credential::check`] itself between proposals, and `?wait=` uses `Credential::while_valid`.
//!
//! A request that ends within `CHECK_INTERVAL` is not checked again.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::dev::{Payload, ServiceRequest, ServiceResponse};
use actix_web::error::PayloadError;
use actix_web::http::header::CONTENT_TYPE;
use actix_web::web::{Bytes, Data};
use actix_web::{Error, HttpMessage as _, HttpRequest};
use escapement_security::{Principal, Role, TokenError};
use futures::future::LocalBoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};

use super::entry::Shared;

/// How often the credential of an open request is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The token or API key with which a request was authenticated.
#[derive(Clone)]
pub struct Credential {
    shared: Data<Shared>,
    token: Rc<str>,
    /// The grants that its holder had.
    grants: Vec<Role>,
}

impl Credential {
    /// Watches this token.
    pub fn new(shared: &Data<Shared>, token: &str) -> Self {
        Self { shared: shared.clone(), token: token.into(), grants: Vec::new() }
    }

    /// Makes it end when its holder loses a grant.
    pub(crate) fn held_by(self, principal: &Principal) -> Self {
        Self {
            grants: principal.roles.iter().filter(|role| matches!(role, Role::Granted(_))).cloned().collect(),
            ..self
        }
    }

    /// Checks that it is still valid.
    pub fn check(&self) -> Result<(), TokenError> {
        self.shared.admission.check_again(&self.token)
    }

    /// Checks that it is still valid, and that its holder has lost no grant.
    async fn check_with_grants(&self) -> Result<(), TokenError> {
        Box::pin(self.shared.admission.check_again_on_shards(&self.token, &self.grants)).await
    }

    /// Resolves when it is no longer valid.
    async fn invalidated(self) -> TokenError {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check_with_grants().await {
                return error;
            }
        }
    }

    /// Waits for a value on behalf of a request; `None` if its credential or a grant has ended meanwhile.
    pub(crate) async fn while_valid<T>(request: &HttpRequest, waiting: impl Future<Output = T>) -> Option<T> {
        let credential = request.extensions().get::<Self>()?.clone();
        let value = tokio::select! {
            biased;
            value = waiting => value,
            // `supervise` interrupts a read, with the reason.
            _ = credential.clone().invalidated(), if !request.method().is_safe() => return None,
        };
        credential.check_with_grants().await.ok().map(|()| value)
    }

    /// Serves a request for as long as the credential is valid; `refusal` replaces a response that is
    /// interrupted.
    pub async fn supervise(
        self,
        mut request: ServiceRequest,
        serve: impl AsyncFnOnce(ServiceRequest) -> Result<ServiceResponse, Error>,
        refusal: impl FnOnce(TokenError) -> Error,
    ) -> Result<ServiceResponse, Error> {
        request.extensions_mut().insert(self.clone());
        let response = if request.method().is_safe() {
            let head = request.request().clone();
            tokio::select! {
                biased;
                response = serve(request) => response?,
                error = self.clone().invalidated() => return Ok(ServiceResponse::from_err(refusal(error), head)),
            }
        } else {
            let interruption = self.supervise_upload(&mut request);
            let response = serve(request).await?;
            match interruption.get() {
                Some(error) => return Ok(response.error_response(refusal(error))),
                None => response,
            }
        };
        Ok(response.map_body(|head, body| {
            if body.size() != BodySize::Stream {
                return body;
            }
            let is_event_stream =
                head.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream");
            BoxBody::new(SupervisedBody {
                body,
                invalidated: Some(self.invalidated().boxed_local()),
                is_event_stream,
            })
        }))
    }

    /// Makes the body of a request fail if the credential ends while the handler waits for it. The cell then
    /// holds the reason.
    fn supervise_upload(&self, request: &mut ServiceRequest) -> Rc<Cell<Option<TokenError>>> {
        let interruption = Rc::new(Cell::new(None));
        let mut payload = request.take_payload();
        let reason = interruption.clone();
        let mut invalidated = self.clone().invalidated().boxed_local().fuse();
        let supervised = stream::poll_fn(move |context| {
            if let Poll::Ready(chunk) = payload.poll_next_unpin(context) {
                return Poll::Ready(chunk);
            }
            reason.set(Some(ready!(invalidated.poll_unpin(context))));
            Poll::Ready(Some(Err(PayloadError::Incomplete(None))))
        });
        request.set_payload(Payload::from(supervised.boxed_local()));
        interruption
    }
}

/// A streamed response that ends with its credential.
struct SupervisedBody {
    body: BoxBody,
    /// `None` once it has resolved.
    invalidated: Option<LocalBoxFuture<'static, TokenError>>,
    is_event_stream: bool,
}

impl MessageBody for SupervisedBody {
    type Error = Box<dyn std::error::Error>;

    fn size(&self) -> BodySize {
        BodySize::Stream
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let Some(invalidated) = &mut self.invalidated else { return Poll::Ready(None) };
        // The credential comes first, or a body that always has data would never be checked.
        let Poll::Ready(error) = invalidated.poll_unpin(context) else {
            return Pin::new(&mut self.body).poll_next(context);
        };
        self.invalidated = None;
        tracing::info!(%error, "closed a streamed response: its credential is no longer valid");
        // A client of an event stream reconnects and gets the reason. A download must not look complete.
        Poll::Ready(if self.is_event_stream { None } else { Some(Err(error.into())) })
    }
}
