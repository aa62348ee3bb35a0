//! The OpenAPI document, made of what the handlers declare beside themselves.
//!
//! Defaults are said in words: generators of clients take a field with a `default` for one that must be there.

mod permissions;
mod promised;
mod tasks_schema;

use std::collections::BTreeMap;

use utoipa::openapi::path::{Operation, Paths};
use utoipa::openapi::schema::Discriminator;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Content, Ref, RefOr, Response, Schema};
use utoipa::{Modify, OpenApi};

use self::permissions::Permissions;
use super::problem::{PROBLEM_JSON, ProblemBody};
use super::{
    alerts, api_keys, applying, audit, backup, breakers, bulk, calendars, cluster, dead_letters, event_feed,
    executions, gates, leasing, legal_holds, named_tasks, notifications, occurrences, pings, publications,
    quotas, reports, revoked_tokens, runs, schedules, secrets, statistics, system, tasks, tenants, users,
};

pub use tasks_schema::tasks_schema;

/// The document.
#[derive(OpenApi)]
#[openapi(
    info(title = "Escapement", description = "A scheduler that fires every task exactly once, on a Raft-replicated event log. A path answers with and without its trailing slash; /api/v1/… is the same as /api/…."),
    paths(
        tasks::create, tasks::list, tasks::upcoming, tasks::get, tasks::update, tasks::delete, tasks::run, tasks::pause,
        named_tasks::get, named_tasks::put, named_tasks::plan, named_tasks::delete, applying::apply,
        tasks::resume, tasks::next, tasks::explain, tasks::events, schedules::forecast, occurrences::change, occurrences::list, occurrences::backfill,
        occurrences::backfills, occurrences::cancel_backfill, bulk::create, calendars::put, calendars::list, calendars::get,
        calendars::delete, secrets::put, secrets::list, secrets::delete, api_keys::create, api_keys::list, api_keys::revoke, revoked_tokens::revoke, revoked_tokens::list, users::disable, users::list, users::enable,
        notifications::put, notifications::list, notifications::get, notifications::delete, notifications::test, notifications::replay_after,
        notifications::acknowledge, alerts::put, alerts::list, alerts::get, alerts::delete, alerts::test, pings::address, pings::ping, pings::ping_by_reading, pings::signal, pings::signal_by_reading, gates::put_pool, gates::list_pools, gates::get_pool, gates::delete_pool, gates::put_limit,
        gates::list_limits, gates::get_limit, gates::delete_limit, quotas::put, quotas::list, quotas::delete, tenants::delete, breakers::list, breakers::get, breakers::put,
        breakers::queues, breakers::queue_of, breakers::pause, breakers::resume,
        publications::publish, event_feed::stream, executions::list, executions::get, executions::change, executions::logs,
        executions::cancel, executions::retry, executions::status, statistics::statistics, reports::report, runs::get, runs::cancel, runs::retry, dead_letters::list, dead_letters::retry, executions::workers,
        leasing::lease, leasing::heartbeat, leasing::progress, leasing::complete, audit::events, audit::chains, audit::checkpoint, audit::blocks,
        audit::base, audit::fires, legal_holds::put, legal_holds::list, legal_holds::delete, cluster::status,
        cluster::add_node, cluster::promote_node, cluster::drain_node, cluster::undrain_node, cluster::remove_node, cluster::transfer_leadership, cluster::reload_configuration, backup::create, system::healthz,
        system::readyz, system::metrics, system::openapi, system::key_set, system::home,
    ),
    components(schemas(ProblemBody<'static>)),
    security(("token" = [])),
    modifiers(&Token, &Problems, &Variants, &Permissions),
)]
struct Document;

/// The document as it is served.
pub(super) fn served() -> String {
    // What the handlers declare is made of texts and numbers, which always serialise.
    let mut document = serde_json::to_value(Document::openapi()).unwrap_or_default();
    promised::keep(&mut document["components"]["schemas"]);
    document.to_string()
}

/// The name of each call, by its method and the pattern of its path.
pub(super) fn operation_ids() -> BTreeMap<(&'static str, String), String> {
    let mut names = BTreeMap::new();
    for (pattern, path) in Document::openapi().paths.paths {
        let calls = [
            ("GET", path.get),
            ("PUT", path.put),
            ("POST", path.post),
            ("PATCH", path.patch),
            ("DELETE", path.delete),
        ];
        let named = calls.into_iter().filter_map(|(method, call)| Some((method, call?.operation_id?)));
        names.extend(named.map(|(method, name)| ((method, pattern.clone()), name)));
    }
    names
}

/// How a token is sent.
struct Token;

impl Modify for Token {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).bearer_format("JWT").build();
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", SecurityScheme::Http(bearer));
    }
}

/// What every operation may answer instead. A handler describes a status only where there is something to say about it, and never
/// its content.
struct Problems;

impl Modify for Problems {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let problem = Content::new(Some(Ref::from_schema_name("Problem")));
        for operation in operations(&mut document.paths) {
            let responses = &mut operation.responses.responses;
            for (status, response) in responses.iter_mut() {
                if let RefOr::T(response) = response
                    && status.starts_with(['4', '5'])
                {
                    response.content.insert(PROBLEM_JSON.into(), problem.clone().into());
                }
            }
            responses.insert("default".into(), Ref::from_response_name("Problem").into());
        }
        let mut answer = Response::new("It was not done; the problem says why");
        answer.content.insert(PROBLEM_JSON.into(), problem.into());
        document.components.get_or_insert_default().responses.insert("Problem".into(), answer.into());
    }
}

/// Gives each variant of a choice by `type` a name, such as `CronTrigger`: generated clients call their types so.
struct Variants;

impl Modify for Variants {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let schemas = &mut document.components.get_or_insert_default().schemas;
        let mut variants = Vec::new();
        for (choice_name, schema) in schemas.iter_mut() {
            let RefOr::T(Schema::OneOf(choice)) = schema else { continue };
            let mut discriminator = Discriminator::new("type");
            for item in &mut choice.items {
                let Some(tag) = tag_of(item) else { continue };
                let name = format!("{}{}{choice_name}", tag[..1].to_uppercase(), &tag[1..]);
                let reference = Ref::from_schema_name(&name);
                discriminator.mapping.insert(tag, reference.ref_location.clone());
                variants.push((name, std::mem::replace(item, reference.into())));
            }
            choice.discriminator = Some(discriminator).filter(|found| !found.mapping.is_empty());
        }
        schemas.extend(variants);
    }
}

/// The only `type` that a schema allows.
fn tag_of(schema: &RefOr<Schema>) -> Option<String> {
    let RefOr::T(Schema::Object(object)) = schema else { return None };
    let Some(RefOr::T(Schema::Object(tag))) = object.properties.get("type") else { return None };
    match tag.enum_values.as_deref() {
        Some([only]) => only.as_str().map(str::to_owned),
        _ => None,
    }
}

fn operations(paths: &mut Paths) -> impl Iterator<Item = &mut Operation> {
    paths.paths.values_mut().flat_map(|path| {
        [&mut path.get, &mut path.put, &mut path.post, &mut path.patch, &mut path.delete]
            .into_iter()
            .flatten()
    })
}
