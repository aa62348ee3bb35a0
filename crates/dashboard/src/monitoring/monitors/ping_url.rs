//! Shows and rotates the ping URL of a task or, on a route without a task, the tenant's ping key.

use askama::Template;
use escapement_base::identifier::TaskId;
use escapement_service::ServiceError;
use escapement_service::monitoring::monitors::PING_SECRET_PURPOSE;

use crate::context::confirm::Confirmation;
use crate::context::frame::{Frame, Page, PageError, Visitor, see_other};

#[derive(Template)]
#[template(path = "ping_url.html")]
struct PingUrlPage {
    frame: Frame,
    scope: PingScope,
    url: String,
    was_rotated: bool,
}

/// The task or tenant that a URL belongs to.
struct PingScope {
    task: Option<TaskId>,
    name: String,
    noun: &'static str,
    page: String,
}

impl PingScope {
    async fn of(visitor: &Visitor) -> Result<Self, PageError> {
        let Visitor { call, caller, .. } = visitor;
        if call.segment("id").is_empty() {
            let name = format!("tenant {}", caller.tenant());
            return Ok(Self { task: None, name, noun: "key", page: "/monitors/ping-key".into() });
        }
        let task = call.task()?;
        call.service.monitor_service().pingable(caller, task).await?;
        let name = call.service.visible_name(caller, task).ok_or(ServiceError::NoSuchTask)?;
        Ok(Self { task: Some(task), name, noun: "URL", page: format!("/tasks/{task}/ping") })
    }

    async fn url(&self, visitor: &Visitor, rotate: bool) -> Result<String, ServiceError> {
        let Visitor { call, caller, .. } = visitor;
        let secret = call.shared().and_then(|shared| shared.admission.secret_for(PING_SECRET_PURPOSE));
        let reason = "ping URLs need a signing key (`security.jwt_key_file`)";
        let secret = secret.ok_or_else(|| ServiceError::Unprepared { reason: reason.into() })?;
        let service = call.service.monitor_service();
        let key = match self.task {
            Some(task) => service.task_ping_keys(caller, task, &secret, rotate).await?.uuid,
            None => format!("{}/SLUG", service.tenant_ping_key(caller, &secret, rotate).await?),
        };
        Ok(format!("{}/ping/{key}", call.site()))
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let was_rotated = parameters.text("done").is_some();
    parameters.finish()?;
    let scope = PingScope::of(&visitor).await?;
    let url = scope.url(&visitor, false).await?;
    let frame = Frame::new("Monitors", format!("Ping {} of {}", scope.noun, scope.name), &visitor);
    Ok(visitor.show(&PingUrlPage { frame, scope, url, was_rotated }))
}

pub(crate) async fn confirm_rotation(visitor: Visitor) -> Page {
    visitor.call.parameters()?.finish()?;
    let PingScope { name, noun, page, .. } = PingScope::of(&visitor).await?;
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Monitors", format!("Rotate the ping {noun} of {name}?"), &visitor),
        consequence: format!(
            "Every earlier {noun} stops working. Jobs miss their pings until they use the new one."
        ),
        items: Vec::new(),
        button: "Rotate",
        action: format!("{page}/rotate"),
        fields: Vec::new(),
        back: page,
    }))
}

pub(crate) async fn rotate(visitor: Visitor) -> Page {
    visitor.call.parameters()?.finish()?;
    let scope = PingScope::of(&visitor).await?;
    scope.url(&visitor, true).await?;
    Ok(see_other(&format!("{}?done=rotated", scope.page)))
}
