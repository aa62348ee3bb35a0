//! Handlers that list, drain, label and revoke agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix_web::HttpResponse;
use escapement_actors::host_samples::HostSample;
use escapement_base::collecting::CollectTree as _;
use escapement_responses::List;
use escapement_responses::agents::Agent;
use escapement_service::Caller;
use escapement_service::workers::agents::AgentView;
use escapement_service::workers::agents::input::{WantedAgentLabels, WantedDrain, agent_labels, drain_terms};

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

fn agent_response(call: &Call, caller: &Caller, view: AgentView) -> Agent {
    let terms = call.service.agent_service().drain_terms(caller, &view.name);
    let problems = call.service.agent_service().problems(caller, &view.name);
    Agent {
        problems: problems.into_iter().map(|it| (it.kind.to_owned(), it.detail)).collect_tree(),
        drained_until: terms.until.map(|until| until.to_string()),
        drain_reason: terms.reason.map(|reason| reason.to_string()),
        ..view.into()
    }
}

fn with_sample(mut agent: Agent, samples: &BTreeMap<Arc<str>, HostSample>) -> Agent {
    if let Some(sample) = samples.get(agent.name.as_str()) {
        agent.load = sample.load;
        agent.memory_free_bytes = sample.memory_free;
        agent.disk_free_bytes = sample.disk_free;
    }
    agent
}

/// Lists agents, and the nodes that are hosts, by name.
#[utoipa::path(
    get, path = "/api/agents", operation_id = "list_agents", tag = "agents",
    params(Paging, ReadConsistency),
    responses((status = 200, description = "A page of results", body = List<Agent>))
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let page = Listing::new("agents", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let agents = call.service.agent_service().agents(&caller).await?;
    let samples = call.service.agent_service().samples(&caller).await;
    let page = page.of(agents, |agent| agent.name.to_string());
    Ok(HttpResponse::Ok().json(page.map(|view| with_sample(agent_response(&call, &caller, view), &samples))))
}

/// Returns an agent, or a node that is a host.
#[utoipa::path(
    get, path = "/api/agents/{name}", operation_id = "get_agent", tag = "agents",
    params(("name" = String, Path, description = "The agent's name"), ReadConsistency),
    responses(
        (status = 200, description = "The agent", body = Agent),
        (status = 404, description = "Not found"),
    )
)]
pub(crate) async fn get(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let view = call.service.agent_service().agent(&caller, call.segment("name")).await?;
    let samples = call.service.agent_service().samples(&caller).await;
    Ok(HttpResponse::Ok().json(with_sample(agent_response(&call, &caller, view), &samples)))
}

/// Drains an agent: it finishes its current attempts and takes no new ones.
#[utoipa::path(
    post, path = "/api/agents/{name}/drain", operation_id = "drain_agent", tag = "agents",
    request_body(content = Option<WantedDrain>, description = "The end time and the reason"),
    params(("name" = String, Path, description = "The agent's name"), IdempotencyKey),
    responses(
        (status = 200, description = "The agent", body = Agent),
        (status = 404, description = "Not found"),
        (status = 422, description = "Validation failed, or the host is a node"),
    )
)]
pub(crate) async fn drain(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.content(&body)?;
    let terms = drain_terms(node, call.service.now()).map_err(Problem::invalid)?;
    let caller = call.writer(node)?;
    let view = call.service.agent_service().drain_with_terms(&caller, call.segment("name"), terms).await?;
    Ok(HttpResponse::Ok().json(agent_response(&call, &caller, view)))
}

/// Lets a drained agent take attempts again.
#[utoipa::path(
    post, path = "/api/agents/{name}/undrain", operation_id = "undrain_agent", tag = "agents",
    params(("name" = String, Path, description = "The agent's name"), IdempotencyKey),
    responses(
        (status = 200, description = "The agent", body = Agent),
        (status = 404, description = "Not found"),
        (status = 422, description = "The host is a node"),
    )
)]
pub(crate) async fn undrain(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let view = call.service.agent_service().drain_agent(&caller, call.segment("name"), false).await?;
    Ok(HttpResponse::Ok().json(agent_response(&call, &caller, view)))
}

/// Replaces an agent's labels. They decide which tasks, and so which secrets, it receives.
#[utoipa::path(
    put, path = "/api/agents/{name}/labels", operation_id = "label_agent", tag = "agents",
    params(("name" = String, Path, description = "The agent's name"), IdempotencyKey),
    request_body = WantedAgentLabels,
    responses(
        (status = 200, description = "The agent", body = Agent),
        (status = 404, description = "Not found"),
        (status = 422, description = "Validation failed, or the host is a node"),
    )
)]
pub(crate) async fn label(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let labels = agent_labels(node).map_err(Problem::invalid)?;
    let caller = call.writer(Some(node))?;
    let view = call.service.agent_service().label_agent(&caller, call.segment("name"), labels).await?;
    Ok(HttpResponse::Ok().json(agent_response(&call, &caller, view)))
}

/// Revokes an agent's key. Its name is free again once it holds no attempt.
#[utoipa::path(
    delete, path = "/api/agents/{name}", operation_id = "revoke_agent", tag = "agents",
    params(("name" = String, Path, description = "The agent's name"), IdempotencyKey),
    responses(
        (status = 204, description = "Revoked"),
        (status = 404, description = "Not found"),
        (status = 422, description = "The host is a node"),
    )
)]
pub(crate) async fn revoke(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    call.service.agent_service().revoke_agent(&call.writer(None)?, call.segment("name")).await?;
    Ok(HttpResponse::NoContent().finish())
}
