//! Finds the resource of a request, and passes the request to `authorization`.
//!
//! actix's own router compiles a regular expression for each pattern in each worker when the node starts, and tries
//! them in turn for each request. Here, a pattern is compiled and tried only for a path that begins and ends like it.

use std::cell::OnceCell;
use std::rc::Rc;

use actix_web::dev::{
    Extensions, Path, ResourceDef, Service as _, ServiceFactory, ServiceRequest, Url, fn_factory, fn_service,
};
use actix_web::web::{self, FormConfig, PayloadConfig, ServiceConfig};
use percent_encoding::percent_decode_str;

use super::{BODY_BYTES_MAX, Resource};
use crate::middleware::authorization;
use crate::problem::Problem;

/// A handler with its extractors.
pub type HandlerService = <actix_web::Route as ServiceFactory<ServiceRequest>>::Service;

/// Registers every route.
pub fn configure(config: &mut ServiceConfig, resources: &'static [Resource]) {
    config.app_data(FormConfig::default().limit(BODY_BYTES_MAX));
    config.default_service(fn_factory(move || async move {
        let dispatcher = Rc::new(Dispatcher::new(resources).await?);
        Ok::<_, ()>(fn_service(move |mut request: ServiceRequest| {
            let dispatcher = dispatcher.clone();
            async move {
                // The router replaces invalid bytes, which would make different names and keys equal.
                if percent_decode_str(request.path()).decode_utf8().is_err() {
                    return Ok(request.error_response(Problem::path_not_utf8()));
                }
                let Some(endpoint) = dispatcher.find(request.match_info_mut()) else {
                    return dispatcher.unknown_path.call(request).await;
                };
                request.add_data_container(endpoint.payload_config.clone());
                authorization::guard(endpoint.resource, request, &endpoint.handlers).await
            }
        }))
    }));
}

/// The router of one worker thread.
struct Dispatcher {
    endpoints: Vec<Endpoint>,
    unknown_path: HandlerService,
}

struct Endpoint {
    resource: &'static Resource,
    pattern: Pattern,
    payload_config: Rc<Extensions>,
    handlers: Vec<HandlerService>,
}

impl Dispatcher {
    async fn new(resources: &'static [Resource]) -> Result<Self, ()> {
        let mut endpoints = Vec::new();
        for resource in resources {
            let mut handlers = Vec::new();
            for route in &resource.routes {
                handlers.push((route.entry.handler)(web::route()).new_service(()).await?);
            }
            let body_bytes_max = resource.routes.iter().map(|route| route.entry.body_bytes_max).max();
            let mut payload_config = Extensions::new();
            payload_config.insert(PayloadConfig::new(body_bytes_max.unwrap_or(BODY_BYTES_MAX)));
            let pattern = Pattern::new(&resource.pattern);
            endpoints.push(Endpoint { resource, pattern, payload_config: Rc::new(payload_config), handlers });
        }
        Ok(Self { endpoints, unknown_path: web::to(authorization::unknown_path).new_service(()).await? })
    }

    /// The first endpoint whose pattern matches. Its parameters are added to the path.
    fn find(&self, path: &mut Path<Url>) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.pattern.capture(path))
    }
}

/// A path pattern that is compiled when a path first resembles it.
struct Pattern {
    text: &'static str,
    /// The text before the first parameter.
    prefix: &'static str,
    /// The text after the last parameter.
    suffix: &'static str,
    compiled: OnceCell<ResourceDef>,
}

impl Pattern {
    fn new(text: &'static str) -> Self {
        let prefix = text.split_once('{').map_or(text, |(prefix, _)| prefix);
        // The star in `{name}*` belongs to the parameter.
        let suffix = text.rsplit_once('}').map_or(text, |(_, suffix)| suffix.trim_start_matches('*'));
        Self { text, prefix, suffix, compiled: OnceCell::new() }
    }

    /// Whether the path matches. If so, its parameters are added to it.
    fn capture(&self, path: &mut Path<Url>) -> bool {
        let text = path.as_str();
        text.starts_with(self.prefix)
            && text.ends_with(self.suffix)
            && self.compiled.get_or_init(|| ResourceDef::new(self.text)).capture_match_info(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> Path<Url> {
        Path::new(Url::new(text.parse().expect("a valid path")))
    }

    #[test]
    fn a_pattern_matches_the_same_paths_and_parameters_as_in_actix() {
        let patterns = [
            "/",
            "/tasks",
            "/tasks/{id}",
            "/tasks/{id}/run",
            "/{a}/{b}.json",
            "/files/{name:.*}",
            "/files/{name}*",
        ];
        let paths = [
            "/",
            "/tasks",
            "/t%61sks",
            "/tasks/",
            "/tasks/run",
            "/tasks/a%2Fb/r%75n",
            "/tasks/a/b/run",
            "/a/b.json",
            "/files/a/b",
        ];
        for pattern in patterns {
            let mut matches = 0;
            for text in paths {
                let (mut ours, mut theirs) = (path(text), path(text));
                let expected = ResourceDef::new(pattern).capture_match_info(&mut theirs);
                assert_eq!(Pattern::new(pattern).capture(&mut ours), expected, "{pattern} and {text}");
                assert!(ours.iter().eq(theirs.iter()), "{pattern} and {text}");
                matches += usize::from(expected);
            }
            assert!(matches > 0, "no path matches {pattern}");
        }
    }

    #[test]
    fn a_pattern_is_not_compiled_for_a_path_with_other_fixed_segments() {
        let pattern = Pattern::new("/tasks/{id}/run");
        assert!(!pattern.capture(&mut path("/runs/1/run")) && !pattern.capture(&mut path("/tasks/1/pause")));
        assert!(pattern.compiled.get().is_none());
    }
}
