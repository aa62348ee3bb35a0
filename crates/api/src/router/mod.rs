//! Builds the router from the [route table](super::routes).
//!
//! Invariant: a handler is only reachable through `authorization`, with the access that its entry declares.

mod dispatch;

use std::rc::Rc;
use std::sync::OnceLock;

use actix_web::http::Method;
use actix_web::{FromRequest, Handler, HttpMessage as _, HttpRequest, Responder};
pub use dispatch::{HandlerService, configure};
use futures::future::LocalBoxFuture;
use utoipa::__dev::{SchemaReferences, Tags};
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa::openapi::{OpenApi, RefOr, Schema};

use super::access::Access;

/// Bytes of a body, unless its route allows more.
pub const BODY_BYTES_MAX: usize = 1024 * 1024;

/// One row of the route table.
pub struct Entry {
    /// Its method and path.
    pub address: Address,
    /// Who may call it.
    pub access: Access,
    /// The most bytes of a body that are held in memory.
    pub body_bytes_max: usize,
    /// Whether the handler reads a larger body [in pieces](crate::streaming), up to a limit of its own.
    pub is_streamed: bool,
    /// Attaches the handler.
    pub handler: fn(actix_web::Route) -> actix_web::Route,
}

impl Entry {
    /// Marks an entry whose handler receives files.
    #[must_use]
    pub const fn streamed(mut self) -> Self {
        self.is_streamed = true;
        self
    }
}

/// The method and the path of an entry.
pub enum Address {
    /// Those of an operation of the API.
    Operation(Annotation),
    /// Those of a dashboard page, which the OpenAPI document omits.
    Page(Method, &'static str),
}

/// What a handler declares with `#[utoipa::path]`. The schemas are slow to build, so a node starts without them.
#[derive(Clone, Copy)]
pub struct Annotation {
    path: fn() -> String,
    methods: fn() -> Vec<HttpMethod>,
    operation: fn() -> Operation,
    tags: fn() -> Vec<&'static str>,
    schemas: fn(&mut NamedSchemas),
}

type NamedSchemas = Vec<(String, RefOr<Schema>)>;

impl Annotation {
    pub(crate) const fn of<Path: utoipa::Path + Tags<'static> + SchemaReferences>() -> Self {
        Self {
            path: Path::path,
            methods: Path::methods,
            operation: Path::operation,
            tags: Path::tags,
            schemas: Path::schemas,
        }
    }

    /// An OpenAPI document with only this operation and its schemas. `#[derive(OpenApi)]` would compile these steps
    /// for each operation.
    pub(crate) fn document(&self) -> OpenApi {
        let mut operation = (self.operation)();
        operation.tags.get_or_insert_default().extend((self.tags)().into_iter().map(str::to_owned));
        let mut schemas = Vec::new();
        (self.schemas)(&mut schemas);

        let mut document = OpenApi::default();
        document.paths.add_path_operation((self.path)(), (self.methods)(), operation);
        document.components.get_or_insert_default().schemas.extend(schemas);
        document
    }
}

/// A path pattern with its routes.
pub struct Resource {
    /// The path, with its placeholders.
    pub pattern: String,
    /// One for each method.
    pub routes: Vec<Route>,
}

/// One method of a resource.
pub struct Route {
    /// The HTTP method.
    pub method: Method,
    /// Its row of the route table.
    pub entry: &'static Entry,
    operation_id: OnceLock<Option<String>>,
}

impl Route {
    /// The `operationId`. A dashboard page has none.
    pub fn operation_id(&self) -> Option<&str> {
        let Address::Operation(annotation) = &self.entry.address else { return None };
        self.operation_id.get_or_init(|| (annotation.operation)().operation_id).as_deref()
    }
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
    for entry in entries {
        let (pattern, methods) = match &entry.address {
            Address::Operation(annotation) => {
                ((annotation.path)(), (annotation.methods)().into_iter().map(http_method).collect())
            }
            Address::Page(method, pattern) => ((*pattern).to_owned(), vec![method.clone()]),
        };
        let routes = methods.into_iter().map(|method| Route { method, entry, operation_id: OnceLock::new() });
        match resources.iter_mut().find(|resource| resource.pattern == pattern) {
            Some(resource) => resource.routes.extend(routes),
            None => resources.push(Resource { pattern, routes: routes.collect() }),
        }
    }
    resources
}

fn http_method(method: HttpMethod) -> Method {
    match method {
        HttpMethod::Get => Method::GET,
        HttpMethod::Head => Method::HEAD,
        HttpMethod::Put => Method::PUT,
        HttpMethod::Post => Method::POST,
        HttpMethod::Patch => Method::PATCH,
        HttpMethod::Delete => Method::DELETE,
        HttpMethod::Options => Method::OPTIONS,
        HttpMethod::Trace => Method::TRACE,
    }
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
