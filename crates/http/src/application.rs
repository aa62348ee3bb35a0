//! The application: the routes of the API and of the dashboard, behind the middleware.

use std::sync::LazyLock;

use actix_service::ServiceFactory;
use actix_web::App;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::middleware::from_fn;
use actix_web::web::Data;
use escapement_api::middleware::entry::{Shared, handle_request};
use escapement_api::router::{self, Resource};
use escapement_api::routes::OPERATIONS;
use escapement_dashboard::{OpenPages, pages};

/// Every resource, in the order in which paths are matched.
pub(crate) static RESOURCES: LazyLock<Vec<Resource>> =
    LazyLock::new(|| router::resources(&mut OPERATIONS.iter().chain(pages())));

/// The application of one worker thread.
pub(crate) fn application(
    shared: Data<Shared>,
    open_pages: Data<OpenPages>,
) -> App<
    impl ServiceFactory<
        ServiceRequest,
        Config = (),
        Response = ServiceResponse,
        Error = actix_web::Error,
        InitError = (),
    >,
> {
    App::new()
        .app_data(shared)
        .app_data(open_pages)
        .configure(|config| router::configure(config, &RESOURCES))
        .wrap(from_fn(handle_request))
}
