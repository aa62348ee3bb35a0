//! Builds the router from the [route table](super::routes).
//!
//! Invariant: a handler is only reachable through `authorization`, with the access that its entry declares.

use std::rc::Rc;

use actix_web::http::Method;
use actix_web::middleware::from_fn;
use actix_web::web::{self, FormConfig, PayloadConfig, ServiceConfig};
use actix_web::{FromRequest, Handler, HttpMessage as _, HttpRequest, Responder};
use futures::future::LocalBoxFuture;
use utoipa::openapi::OpenApi;

use super::access::Access;
use crate::middleware::authorization;

/// Bytes of a body, unless its route allows more.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// One row of the route table.
pub struct Entry {
    pub address: Address,
    pub access: Access,
    pub body_bytes_max: usize,
    /// Attaches the handler.
    pub handler: fn(actix_web::Route) -> actix_web::Route,
}

/// The method and the path of an entry.
pub enum Address {
    /// Those of the only operation in this OpenAPI document.
    Operation(fn() -> OpenApi),
    /// Those of a dashboard page, which the OpenAPI document omits.
    Page(Method, &'static str),
}

/// A path pattern with its routes.
pub struct Resource {
    pub pattern: String,
    pub routes: Vec<Route>,
}

/// One method of a resource.
pub struct Route {
    pub method: Method,
    /// A dashboard page has none.
    pub operation_id: Option<String>,
    pub entry: &'static Entry,
}

/// Sets the handler of a route. Its type is erased first, so that actix's code around a handler is compiled once for each
/// signature, instead of once for each of the hundreds of handlers.
pub fn attach<H, Arguments>(route: actix_web::Route, handler: H) -> actix_web::Route
where
    H: Handler<Arguments, Output: Responder>,
    Arguments: FromRequest + 'static,
{
    route.to(ErasedHandler(Rc::new(move |arguments| Box::pin(handler.call(arguments)))))
}

struct ErasedHandler<Arguments, Output>(Rc<dyn Fn(Arguments) -> LocalBoxFuture<'static, Output>>);

impl<Arguments, Output> Clone for ErasedHandler<Arguments, Output> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<Arguments: 'static, Output: 'static> Handler<Arguments> for ErasedHandler<Arguments, Output> {
    type Output = Output;
    type Future = LocalBoxFuture<'static, Output>;

    fn call(&self, arguments: Arguments) -> Self::Future {
        self.0(arguments)
    }
}

/// The resources of these entries, in their order.
pub fn resources(entries: &mut dyn Iterator<Item = &'static Entry>) -> Vec<Resource> {
    let mut resources: Vec<Resource> = Vec::new();
    for (pattern, route) in entries.flat_map(routes_of) {
        match resources.iter_mut().find(|resource| resource.pattern == pattern) {
            Some(resource) => resource.routes.push(route),
            None => resources.push(Resource { pattern, routes: vec![route] }),
        }
    }
    resources
}

/// The routes of an entry, with their path patterns.
fn routes_of(entry: &'static Entry) -> Vec<(String, Route)> {
    let description = match &entry.address {
        Address::Operation(describe) => describe(),
        Address::Page(method, pattern) => {
            return vec![(
                (*pattern).to_owned(),
                Route { method: method.clone(), operation_id: None, entry },
            )];
        }
    };
    let mut routes = Vec::new();
    for (pattern, path) in description.paths.paths {
        let operations = [
            (Method::GET, path.get),
            (Method::PUT, path.put),
            (Method::POST, path.post),
            (Method::PATCH, path.patch),
            (Method::DELETE, path.delete),
        ];
        for (method, operation) in operations {
            let Some(operation) = operation else { continue };
            routes.push((pattern.clone(), Route { method, operation_id: operation.operation_id, entry }));
        }
    }
    routes
}

/// Registers every route.
pub fn configure(config: &mut ServiceConfig, resources: &'static [Resource]) {
    config.app_data(FormConfig::default().limit(BODY_BYTES_MAX));
    for resource in resources {
        let body_bytes_max = resource.routes.iter().map(|route| route.entry.body_bytes_max).max();
        let mut service = web::resource(resource.pattern.as_str())
            .app_data(PayloadConfig::new(body_bytes_max.unwrap_or(BODY_BYTES_MAX)));
        for route in &resource.routes {
            service = service.route((route.entry.handler)(web::method(route.method.clone())));
        }
        config.service(
            service.wrap(from_fn(move |request, next| authorization::guard(resource, request, next))),
        );
    }
    config.default_service(web::to(authorization::unknown_path));
}

/// The resource that the router matched, if any.
pub fn matched(request: &HttpRequest) -> Option<&'static Resource> {
    request.extensions().get::<&'static Resource>().copied()
}

/// The `route` label of a request.
pub(crate) fn route_label(request: &HttpRequest) -> &'static str {
    matched(request).map_or("unmatched", |resource| resource.pattern.as_str())
}

/// The `method` label of a request.
pub(crate) fn method_label(method: &Method) -> &'static str {
    let known = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    known.into_iter().find(|known| *known == method.as_str()).unwrap_or("other")
}
