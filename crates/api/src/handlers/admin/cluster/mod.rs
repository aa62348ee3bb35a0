//! Handlers for cluster membership and administration.

pub(crate) mod backup;
pub(crate) mod system;

use actix_web::http::header::LOCATION;
use actix_web::{HttpResponse, web};
use escapement_base::identifier::NodeId;
use escapement_responses::cluster::{Cluster, NodeHandover, ReloadedConfiguration};
use escapement_responses::problem::Subcode;
use escapement_responses::secrets::MasterKeyRotation;
use escapement_service::ServiceError;
use escapement_service::admin::cluster::input::{NewNode, Successor, new_node, successor};
use escapement_service::runs::attempt_files::SweepCursor;

use crate::openapi::parameters::IdempotencyKey;
use crate::problem::Problem;
use crate::request::{Call, Content, HandlerResult};

/// Returns the cluster's members and its leader.
#[utoipa::path(
    get, path = "/api/cluster/status", operation_id = "get_cluster_status", tag = "cluster",
    responses((status = 200, description = "The cluster status", body = Cluster))
)]
pub(crate) async fn status(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    parameters.finish()?;
    let ((status, keys), disks) = futures::try_join!(
        call.service.cluster_service().cluster_status_with_keys(&caller),
        call.service.cluster_service().other_disk_use(&caller)
    )?;

    let mut cluster = Cluster::from(status).with_master_keys(&keys);
    for node in &mut cluster.nodes {
        if let Some((disk, used)) = node.disk.as_mut().zip(disks.get(&NodeId(node.id))) {
            disk.workspaces = Some(used.workspaces);
            disk.other = Some(used.other);
        }
    }
    Ok(HttpResponse::Ok().json(cluster))
}

/// Adds a node as a learner, which receives the log but does not vote. Promote it once it has caught up.
#[utoipa::path(
    post, path = "/api/cluster/nodes", tag = "cluster",
    request_body = NewNode,
    responses(
        (status = 201, description = "The node was added", body = Cluster),
        (status = 409, description = "The node may not join, or is unreachable"),
    )
)]
pub(crate) async fn add_node(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.required_content(&body)?;
    let caller = call.writer(Some(node))?;
    let (id, api, peer) = new_node(node).map_err(Problem::invalid)?;
    let status = call.service.cluster_service().add_node(&caller, NodeId(id), api, peer).await?;
    let location = format!("/api/cluster/nodes/{id}");
    Ok(HttpResponse::Created().insert_header((LOCATION, location)).json(Cluster::from(status)))
}

/// Promotes a learner to a voter.
#[utoipa::path(
    post, path = "/api/cluster/nodes/{id}/promote", tag = "cluster",
    params(("id" = u64, Path, description = "The node ID")),
    responses(
        (status = 200, description = "The node is a voter", body = Cluster),
        (status = 409, description = "The node is lagging or does not have the full event history yet, or another membership change is in progress"),
    )
)]
pub(crate) async fn promote_node(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let status = call.service.cluster_service().promote_node(&caller, NodeId(call.node()?)).await?;
    Ok(HttpResponse::Ok().json(Cluster::from(status)))
}

/// Drains a node: it finishes its current work and accepts no more. The node stays drained across leader
/// changes and restarts until it is undrained. Draining is idempotent, and a leader remains the leader.
#[utoipa::path(
    post, path = "/api/cluster/nodes/{id}/drain", tag = "cluster",
    params(("id" = u64, Path, description = "The node ID"), IdempotencyKey),
    responses(
        (status = 200, description = "The node starts no new work; `running` is the number of attempts it has left", body = Cluster),
        (status = 404, description = "Node not found"),
    )
)]
pub(crate) async fn drain_node(call: Call, body: Content) -> HandlerResult {
    set_drained(&call, &body, true).await
}

/// Lets a drained node accept work again.
#[utoipa::path(
    post, path = "/api/cluster/nodes/{id}/undrain", tag = "cluster",
    params(("id" = u64, Path, description = "The node ID"), IdempotencyKey),
    responses(
        (status = 200, description = "The node accepts work", body = Cluster),
        (status = 404, description = "Node not found"),
    )
)]
pub(crate) async fn undrain_node(call: Call, body: Content) -> HandlerResult {
    set_drained(&call, &body, false).await
}

async fn set_drained(call: &Call, body: &Content, drained: bool) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(body)?;
    let caller = call.writer(None)?;
    let status = call.service.cluster_service().drain_node(&caller, NodeId(call.node()?), drained).await?;
    Ok(HttpResponse::Ok().json(Cluster::from(status)))
}

/// Copies the output and artifacts that only this node has to other nodes, in parts. Call it before the removal, until
/// `next_cursor` is null.
#[utoipa::path(
    post, path = "/api/cluster/nodes/{id}/handover", tag = "cluster",
    params(
        ("id" = u64, Path, description = "The node ID"),
        ("cursor" = Option<String>, Query, description = "The `next_cursor` of the previous part"),
    ),
    responses(
        (status = 200, description = "One part is done", body = NodeHandover),
        (status = 404, description = "Node not found"),
        (status = 409, description = "No other node can take a copy"),
    )
)]
pub(crate) async fn hand_over_node(call: Call, body: Content) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let cursor = parameters.read("cursor", |text| text.parse::<SweepCursor>()).unwrap_or_default();
    parameters.finish()?;
    call.no_content(&body)?;

    let cluster = call.service.cluster_service();
    let part = cluster.hand_over(&call.writer(None)?, NodeId(call.node()?), cursor).await?;
    Ok(HttpResponse::Ok().json(NodeHandover {
        checked: part.checked,
        total: cluster.executions_estimate(),
        copied: part.copied,
        next_cursor: part.next.map(|next| next.to_string()),
        warnings: part.warnings,
    }))
}

/// Removes a node permanently. Its ID is never reused. It first spends up to ten seconds on the node's handover.
#[utoipa::path(
    delete, path = "/api/cluster/nodes/{id}", tag = "cluster",
    params(("id" = u64, Path, description = "The node ID")),
    responses(
        (status = 204, description = "Removed"),
        (status = 409, description = "The quorum, or part of the event history, would be lost"),
    )
)]
pub(crate) async fn remove_node(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    call.service.cluster_service().remove_node(&caller, NodeId(call.node()?)).await?;
    Ok(HttpResponse::NoContent().finish())
}

/// Transfers leadership to another node.
#[utoipa::path(
    post, path = "/api/cluster/leader", tag = "cluster",
    request_body = Successor,
    responses(
        (status = 200, description = "The cluster status", body = Cluster),
        (status = 409, description = "No node can take over"),
    )
)]
pub(crate) async fn transfer_leadership(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    let node = call.content(&body)?;
    let caller = call.writer(node)?;
    let to = node.map(successor).transpose().map_err(Problem::invalid)?.flatten();
    let status = call.service.cluster_service().transfer_leadership(&caller, to.map(NodeId)).await?;
    Ok(HttpResponse::Ok().json(Cluster::from(status)))
}

/// Reloads the configuration of the node that receives the request, and applies the settings that can change
/// at runtime. An invalid file changes nothing.
#[utoipa::path(
    post, path = "/api/cluster/configuration/reload", tag = "cluster",
    responses(
        (status = 200, description = "The settings that were applied, and those that need a restart", body = ReloadedConfiguration),
        (status = 409, description = "The file has errors, which are listed, or the node runs without a configuration file"),
    )
)]
pub(crate) async fn reload_configuration(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let service = call.service.clone();
    let caller = call.writer(None)?;
    let reloaded = web::block(move || service.cluster_service().reload_configuration(&caller)).await;
    let reloaded = reloaded.map_err(|error| ServiceError::Broken { detail: error.to_string() })?;
    let reloaded = reloaded.map_err(|error| match error {
        ServiceError::Cluster(_) if !call.service.cluster_service().can_reload() => {
            Problem::from(error).with_subcode(Subcode::NoConfigurationFile)
        }
        _ => error.into(),
    })?;
    Ok(HttpResponse::Ok()
        .json(ReloadedConfiguration::new(reloaded, call.service.cluster_service().reload_warnings())))
}

/// Re-encrypts the secrets and notification channels of all tenants with the current master key. It is safe
/// to repeat.
#[utoipa::path(
    post, path = "/api/cluster/master-key/rotate", tag = "cluster",
    responses(
        (status = 200, description = "What was re-encrypted, and what still needs another key", body = MasterKeyRotation),
        (status = 409, description = "A member is down or encrypts with another key, or there is no master key"),
    )
)]
pub(crate) async fn rotate_master_key(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let rotation = call.service.cluster_service().rotate_master_key(&call.writer(None)?).await?;
    Ok(HttpResponse::Ok().json(MasterKeyRotation::from(rotation)))
}
