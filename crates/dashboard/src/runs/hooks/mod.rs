//! The hooks page. It shows no URLs, because they are credentials.

pub(crate) mod form;

use askama::Template;
use escapement_base::enum_names::EnumNames as _;
use escapement_security::Permission;
use escapement_service::runs::hooks::HookView;

use self::form::Hooks;
use crate::context::formatting::{DisplayTime, counted};
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::paging::{Pager, ROWS_MAX};
use crate::context::settings::Setting as _;

#[derive(Template)]
#[template(path = "hooks.html")]
struct HooksPage {
    frame: Frame,
    headline: String,
    notice: Option<String>,
    pager: Pager,
    may_manage: bool,
    hooks: Vec<HookRow>,
}

struct HookRow {
    path: String,
    name: String,
    verify: &'static str,
    event: String,
    types: String,
    problem: Option<String>,
    deliveries: u64,
    last_delivery: Option<DisplayTime>,
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let found = visitor.call.service.hook_service().hooks(&visitor.caller).await?;
    let now = visitor.call.service.now();
    let row = |view: HookView| HookRow {
        name: view.name.to_string(),
        path: Hooks::KIND.path(&view.name),
        verify: view.stored.hook.verify.word(),
        types: view.stored.hook.types.join(", "),
        event: view.stored.hook.event,
        problem: view.problem,
        deliveries: view.stored.deliveries,
        last_delivery: view.stored.last_delivery_at.map(|at| visitor.zone.relative(now, at)),
    };
    let mut hooks: Vec<HookRow> = found.into_iter().map(row).collect();
    let page = HooksPage {
        frame: Frame::new("Hooks", "Hooks", &visitor),
        headline: if hooks.is_empty() { "No hooks".into() } else { counted(hooks.len(), "hook", "hooks") },
        may_manage: visitor.caller.may(Permission::ManageHooks).is_ok(),
        notice: Hooks::KIND.notice(&visitor),
        pager: Pager::cut(&visitor, &mut hooks, ROWS_MAX),
        hooks,
    };
    Ok(visitor.show(&page))
}
