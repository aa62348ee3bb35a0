//! The routes that agents call: joining, the heartbeat, samples, and the inputs of steps.
//!
//! Invariant: an agent's key is refused with 401 only if an up-to-date state does not know it, because the agent
//! then stops for good.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

use actix_web::http::header::ContentType;
use actix_web::web::Data;
use actix_web::{HttpMessage as _, HttpRequest, HttpResponse};
use escapement_base::codec::{self, CodecError};
use escapement_base::collecting::CollectTree as _;
use escapement_domain::hosts::AgentRejection;
use escapement_domain::hosts::protocol::{MESSAGE_BYTES_MAX, SyncRequest};
use escapement_domain::messages::response::Rejection;
use escapement_executor::InputArtifact;
use escapement_formats::json::ValidationError;
use escapement_responses::problem::Subcode;
use escapement_security::TokenError;
use escapement_security::agent_credentials::AgentKey;
use escapement_service::ServiceError;
use escapement_service::workers::agents::gateway::{AuthenticatedAgent, JoinRequest, is_unknown_agent};
use futures::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;
use utoipa::ToSchema;

use crate::middleware::entry::Shared;
use crate::openapi::parameters::ExecutionInPath;
use crate::problem::Problem;
use crate::request::{Content, HandlerResult, Report};

/// How long the response to a download waits for the file. An agent gives a node 30 seconds.
const FIRST_CHUNK_WAIT: Duration = Duration::from_secs(25);

/// The path of the heartbeat.
pub(crate) const SYNC_PATH: &str = "/api/agent/sync";
/// The path of an agent's samples.
pub(crate) const SAMPLES_PATH: &str = "/api/agent/samples";
const UNKNOWN_KEY: &str =
    "the cluster does not know this agent key: the agent was revoked, or has never joined";

/// A registered agent.
#[derive(Serialize, ToSchema)]
pub(crate) struct JoinedAgent {
    /// The tenant of its join token.
    tenant: String,
    /// Its name.
    name: String,
}

/// An artifact of an earlier step.
#[derive(Serialize, ToSchema)]
pub(crate) struct AgentInput {
    /// Its path below `ESCAPEMENT_ARTIFACTS`.
    path: String,
    /// Whether it is executable.
    executable: bool,
    /// Whether the program starts without it if it is unavailable.
    optional: bool,
}

/// The artifacts of earlier steps.
#[derive(Serialize, ToSchema)]
pub(crate) struct AgentInputs {
    /// The files.
    items: Vec<AgentInput>,
    /// Always null.
    #[schema(required = true)]
    next_cursor: Option<String>,
    /// The targets of the symbolic links, by path.
    links: BTreeMap<String, String>,
}

/// Identifies the agent of a request, before its body is read. Agents are exempt from `requests_per_second`.
pub(crate) async fn authenticate(request: &HttpRequest, shared: &Shared) -> Result<(), Problem> {
    let refused =
        |detail: &str| shared.admission.refuse_with(request, Problem::unauthenticated(detail.into()));
    let key = AgentKey::parse(shared.admission.bearer_token(request)?);
    let key = key.ok_or_else(|| refused("only an agent key is accepted here"))?;
    match shared.service.agent_service().authenticate(&key).await {
        Ok(agent) => {
            request.extensions_mut().insert(agent);
            Ok(())
        }
        Err(error) if is_unknown_agent(&error) && shared.service.agent_service().has_revoked(&key) => {
            Err(refused(UNKNOWN_KEY))
        }
        Err(error) if is_unknown_agent(&error) => {
            Err(shared.admission.refuse_with(request, Problem::foreign_agent()))
        }
        Err(error) => Err(error.into()),
    }
}

fn agent_of(request: &HttpRequest) -> Result<AuthenticatedAgent, Problem> {
    Ok(request.extensions().get::<AuthenticatedAgent>().cloned().ok_or(TokenError::Missing)?)
}

/// Registers an agent. The join token in the body is the credential. Repeating the request changes nothing.
#[utoipa::path(
    post, path = "/api/agent/join", operation_id = "join_agent", tag = "agents",
    request_body = JoinRequest,
    responses(
        (status = 200, description = "The agent", body = JoinedAgent),
        (status = 401, description = "The join token is unknown, has expired, is used up or was revoked"),
        (status = 409, description = "Another agent has the name"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn join(
    report: Report,
    request: HttpRequest,
    shared: Data<Shared>,
    body: Content,
) -> HandlerResult {
    let call = &report.call;
    call.parameters()?.finish()?;
    let join = JoinRequest::read(call.required_content(&body)?).map_err(Problem::invalid)?;
    match call.service.agent_service().join(&join, call.correlation_id()).await {
        Ok(tenant) => Ok(HttpResponse::Ok().json(JoinedAgent { tenant, name: join.name })),
        Err(ServiceError::Rejected(Rejection::Agent(reason @ AgentRejection::NoSuchToken, _))) => {
            Err(shared.admission.refuse_with(&request, Problem::unauthenticated(reason.to_string())))
        }
        Err(error) => Err(error.into()),
    }
}

/// Sends an agent's heartbeat, output and results, and waits up to 20 seconds for attempts. It requires an agent
/// key. Both bodies are in Escapement's internal encoding.
#[utoipa::path(
    post, path = "/api/agent/sync", operation_id = "sync_agent", tag = "agents",
    request_body(content = Vec<u8>, content_type = "application/octet-stream"),
    responses(
        (status = 200, description = "The attempts that the agent holds", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 401, description = "The cluster does not know the agent key"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn sync(request: HttpRequest, shared: Data<Shared>, body: Content) -> HandlerResult {
    let agent = agent_of(&request)?;
    let decoded = codec::decode::<SyncRequest, MESSAGE_BYTES_MAX>("agent's request", body.bytes());
    // The request may be held for long.
    drop(body);
    let message = decoded.map_err(|error| {
        let problem =
            Problem::invalid(vec![ValidationError { pointer: String::new(), detail: error.to_string() }]);
        match error {
            CodecError::UnknownVersion { .. } => problem.with_subcode(Subcode::UnknownFormat),
            _ => problem,
        }
    })?;
    match shared.service.agent_service().sync_as(&agent, message).await {
        Ok(response) => {
            Ok(HttpResponse::Ok().content_type(ContentType::octet_stream()).body(codec::encode(&response)))
        }
        Err(error) if is_unknown_agent(&error) => Err(Problem::unauthenticated(UNKNOWN_KEY.into())),
        Err(error) => Err(error.into()),
    }
}

/// The response to a sample.
#[derive(Serialize, ToSchema)]
pub(crate) struct SampleReceipt {
    /// The time until the next sample is wanted.
    interval_ms: u64,
}

/// Reports the load of an agent's host, and what its programs use. It requires an agent key. The body is internal.
#[utoipa::path(
    post, path = "/api/agent/samples", operation_id = "report_agent_sample", tag = "agents",
    request_body = Object,
    responses(
        (status = 200, description = "The sample is kept in this node's memory", body = SampleReceipt),
        (status = 401, description = "The cluster does not know the agent key"),
        (status = 422, description = "Validation failed"),
    )
)]
pub(crate) async fn samples(request: HttpRequest, shared: Data<Shared>, body: Content) -> HandlerResult {
    let agent = agent_of(&request)?;
    let sample = serde_json::from_slice(body.bytes()).map_err(|error| {
        Problem::invalid(vec![ValidationError { pointer: String::new(), detail: error.to_string() }])
    })?;
    let interval = shared.service.agent_service().record_sample(agent.id().clone(), sample)?;
    let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
    Ok(HttpResponse::Ok().json(SampleReceipt { interval_ms }))
}

async fn inputs_of(report: &Report, request: &HttpRequest) -> Result<Vec<InputArtifact>, Problem> {
    let call = &report.call;
    call.parameters()?.finish()?;
    let agent = agent_of(request)?;
    Ok(call.service.agent_service().inputs(&agent, call.execution()?).await?)
}

/// Lists the artifacts of earlier steps that an attempt takes as inputs. It requires the key of the agent that holds
/// the attempt.
#[utoipa::path(
    get, path = "/api/agent/inputs/{id}", operation_id = "list_agent_inputs", tag = "agents",
    params(ExecutionInPath),
    responses(
        (status = 200, description = "All inputs", body = AgentInputs),
        (status = 404, description = "The agent does not hold the execution"),
    )
)]
pub(crate) async fn list_inputs(report: Report, request: HttpRequest) -> HandlerResult {
    let describe = |input: InputArtifact| AgentInput {
        path: input.path,
        executable: input.executable,
        optional: input.is_optional,
    };
    let inputs = inputs_of(&report, &request).await?;
    let links =
        inputs.iter().filter_map(|input| Some((input.path.clone(), input.link.clone()?))).collect_tree();
    let items = inputs.into_iter().filter(|input| input.link.is_none()).map(describe).collect();
    Ok(HttpResponse::Ok().json(AgentInputs { items, next_cursor: None, links }))
}

/// Downloads an input of an attempt. It requires the key of the agent that holds the attempt. If the content does not
/// match the digest in the log, the response is aborted before its last bytes.
#[utoipa::path(
    get, path = "/api/agent/inputs/{id}/{number}", operation_id = "download_agent_input", tag = "agents",
    params(ExecutionInPath, ("number" = u32, Path, description = "The input's position in the list, from 0")),
    responses(
        (status = 200, description = "The file", body = Vec<u8>, content_type = "application/octet-stream"),
        (status = 404, description = "The agent does not hold the execution, or there is no such input"),
    )
)]
pub(crate) async fn download_input(report: Report, request: HttpRequest) -> HandlerResult {
    let inputs = inputs_of(&report, &request).await?;
    let input = report.call.segment("number").parse().ok().and_then(|number| inputs.into_iter().nth(number));
    let InputArtifact { path, content, .. } =
        input.ok_or_else(|| Problem::not_found("there is no such input"))?;

    // Only a response that has not begun can say why a file is lost.
    let mut content = content.peekable();
    if let Ok(Some(Err(error))) = tokio::time::timeout(FIRST_CHUNK_WAIT, Pin::new(&mut content).peek()).await
    {
        return Err(Problem::not_found(error.clone()));
    }
    let content = content.map_err(move |error| {
        tracing::warn!(path, error, "aborted an agent's download of an artifact");
        std::io::Error::other(error)
    });
    Ok(HttpResponse::Ok().content_type(ContentType::octet_stream()).streaming(content))
}
