//! Handlers that list and delete tenants, on all shards.

use actix_web::HttpResponse;
use escapement_responses::List;
use escapement_responses::tenants::{Shard, Tenant, TenantList};
use escapement_service::admin::shards::Inventory;

use crate::cursor::Listing;
use crate::openapi::parameters::{IdempotencyKey, Paging, ReadConsistency};
use crate::request::{Call, Content, HandlerResult};

/// Lists the tenants of all shards, with their load.
#[utoipa::path(
    get, path = "/api/tenants", operation_id = "list_tenants", tag = "cluster",
    params(
        ("name" = Option<String>, Query, description = "Only the tenant with this name"),
        Paging,
        ReadConsistency,
    ),
    responses(
        (status = 200, description = "A page of results", body = TenantList),
        (status = 403, description = "Requires the cluster-admin role"),
    )
)]
pub(crate) async fn list(call: Call) -> HandlerResult {
    let mut parameters = call.parameters()?;
    let caller = call.reader(&mut parameters);
    let name = parameters.text("name");
    let page = Listing::new("tenants", caller.tenant()).page(&mut parameters);
    parameters.finish()?;
    let Inventory { mut tenants, shards } = call.service.shard_service().inventory(&caller).await?;
    tenants.retain(|tenant| name.as_deref().is_none_or(|name| *tenant.name == *name));
    let List { items, next_cursor } = page.of(tenants, |tenant| tenant.name.to_string()).map(Tenant::from);
    let shards =
        shards.into_iter().map(|(name, problem)| Shard { name: name.to_string(), problem }).collect();
    Ok(HttpResponse::Ok().json(TenantList { items, next_cursor, shards }))
}

/// Permanently deletes a tenant and all its data. Running attempts are killed. The nodes then remove its data
/// from their disks. Copies that moves have left on other shards are deleted too.
#[utoipa::path(
    delete, path = "/api/tenants/{name}", operation_id = "delete_tenant", tag = "cluster",
    params(("name" = String, Path, description = "The tenant's name, as in its tokens"), IdempotencyKey),
    responses(
        (status = 204, description = "Deleted"),
        (status = 403, description = "Requires the cluster-admin role"),
        (status = 404, description = "Tenant not found"),
        (status = 409, description = "The tenant has a legal hold or is being moved, or copies may remain on another shard"),
    )
)]
pub(crate) async fn delete(call: Call, body: Content) -> HandlerResult {
    call.parameters()?.finish()?;
    call.no_content(&body)?;
    let caller = call.writer(None)?;
    let tenant = call.text_segment("name");
    call.service.shard_service().delete_everywhere(&caller, &tenant).await?;
    Ok(HttpResponse::NoContent().finish())
}
