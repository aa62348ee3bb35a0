//! The OpenAPI document, built from the route table and the handlers' annotations.
//!
//! Defaults are described in prose, because client generators treat a field with a `default` as required.

pub(crate) mod parameters;
mod permissions;
mod released_clients;
mod tasks_schema;
mod workflow_steps;

pub use tasks_schema::tasks_schema;
use utoipa::openapi::path::{Operation, Paths};
use utoipa::openapi::schema::Discriminator;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityScheme};
use utoipa::openapi::{Content, Ref, RefOr, Response, Schema};
use utoipa::{Modify, OpenApi};

use super::problem::{PROBLEM_JSON, ProblemBody};
use super::router::Address;
use super::routes::OPERATIONS;

/// The document.
#[derive(OpenApi)]
#[openapi(
    info(title = "Escapement", description = "A scheduler that fires every task exactly once, on a Raft-replicated event log. Trailing slashes are optional; /api/v1/… is the same as /api/…."),
    components(schemas(ProblemBody<'static>)),
    security(("token" = [])),
    tags(
        (name = "agents", description = "Hosts outside the cluster that run tasks, and their join tokens."),
        (name = "audit", description = "The event log, its verification, and legal holds."),
        (name = "calendars", description = "Days and times on which tasks may or may not fire."),
        (name = "cluster", description = "Membership, leadership, backups and node maintenance."),
        (name = "events", description = "Published events that start tasks."),
        (name = "executions", description = "Executions, their attempts and their output."),
        (name = "hooks", description = "Inbound webhooks that publish events."),
        (name = "limits", description = "Concurrency limits, pools, quotas and circuit breakers."),
        (name = "notifications", description = "Notifications and alert rules."),
        (name = "pings", description = "Reports from monitored jobs that run elsewhere."),
        (name = "runs", description = "All executions that follow from one start of a chain."),
        (name = "schedules", description = "Schedule previews."),
        (name = "security", description = "Authentication, API keys, users and secrets."),
        (name = "system", description = "Health, readiness, metrics and this document."),
        (name = "tasks", description = "Task definitions and their occurrences."),
        (name = "timers", description = "Single future executions of a task, by key."),
        (name = "workers", description = "Leases for external workers."),
    ),
    modifiers(&Operations, &Token, &Problems, &Variants),
)]
struct Document;

/// The document as it is served.
pub(crate) fn served() -> String {
    // The annotations consist of strings and numbers, which always serialise.
    let mut document = serde_json::to_value(Document::openapi()).unwrap_or_default();
    let schemas = &mut document["components"]["schemas"];
    released_clients::add_to(schemas);
    workflow_steps::forbid_nesting(schemas);
    document.to_string()
}

/// The operations of the route table, with their schemas.
struct Operations;

impl Modify for Operations {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        for entry in OPERATIONS {
            let Address::Operation(annotation) = entry.address else { continue };
            let mut part = annotation.document();
            operations(&mut part.paths).for_each(|operation| permissions::describe(operation, entry.access));
            document.merge(part);
        }
    }
}

/// Adds the bearer security scheme.
struct Token;

impl Modify for Token {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).bearer_format("JWT").build();
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", SecurityScheme::Http(bearer));
    }
}

/// Adds the problem response to every operation. A handler lists an error status only if it has something to
/// add, and its content only if that can be something else than a problem.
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
        let mut problem_response = Response::new("The request failed; the problem details give the reason");
        problem_response.content.insert(PROBLEM_JSON.into(), problem.into());
        document
            .components
            .get_or_insert_default()
            .responses
            .insert("Problem".into(), problem_response.into());
    }
}

/// Names each variant of a union tagged by `type`, such as `CronTrigger`. Generated clients use these as type
/// names.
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

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn the_description_is_pinned() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/pins/openapi.json");
        let found: Value = serde_json::from_str(&served()).expect("JSON");
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            return std::fs::write(path, format!("{found:#}\n")).expect("the file is writable");
        }
        let pinned: Value = serde_json::from_slice(&std::fs::read(path).expect("the file")).expect("JSON");
        assert!(found == pinned, "run this test with UPDATE_EXPECT=1, and review the changes of {path}");
    }
}
