//! A task's `workspace`: schema, serialization and validation.

use escapement_base::braces;
use escapement_base::template::{run_references, value_references};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::texts::References;
use escapement_domain::workflows::{CheckoutOptions, Step, StepWork, Workspace, WorkspaceUse};
use escapement_formats::json::{Field, Shape, ValidationErrors, read, request_body, shown};
use escapement_security::references;
use utoipa::ToSchema;

use super::compiler::Unread;
use super::parameter_references::ReferenceScope;
use super::steps::{placed_actions, placed_steps};
use super::{TaskDefinition, ValidationContext};

/// Bytes of a repository's URL, a ref or a token. The workspace is stored with each step.
const TEXT_BYTES_MAX: usize = 1_024;
const KNOWN_HOSTS_BYTES_MAX: usize = 4_096;
const DEPTH_MAX: u32 = 1_000_000;
const SCHEMES: [&str; 5] = ["https", "http", "ssh", "git", "file"];

request_body! {
    /// A directory on one host that the programs and containers of a run share. A request may have `true` for an empty one.
    #[derive(Debug, Default, ToSchema)]
    pub(crate) struct TaskWorkspace("a workspace") {
        /// The URL of a repository to check out. Its path may refer to parameters.
        git: Option<String> = optional(repository),
        /// A branch, a tag, a full ref or a commit. It may refer to parameters. Default: the default branch.
        r#ref: Option<String> = optional(reference),
        /// The password for an HTTP repository, as `{{secrets.NAME}}`.
        token: Option<String> = optional(secret_reference),
        /// The private key for an SSH repository, as `{{secrets.NAME}}`. Default: the keys of the job's user.
        ssh_key: Option<String> = optional(secret_reference),
        /// The accepted host keys of an SSH repository, as lines of a `known_hosts` file. Default: those of the job's user.
        known_hosts: Option<String> = optional(read::text(1..=KNOWN_HOSTS_BYTES_MAX)),
        /// Whether the files of Git LFS are fetched. Default: they are, if the repository has any.
        lfs: Option<bool> = optional(Field::boolean),
        /// Whether submodules are fetched, recursively. Default: they are not, and the checkout says so.
        submodules: Option<bool> = optional(Field::boolean),
        /// How many commits are fetched; 0 for all, with every branch and tag. Default: 1.
        #[schema(minimum = 0, maximum = 1_000_000)]
        depth: Option<u32> = optional(read::integer(0..=DEPTH_MAX)),
    }
}

impl TaskWorkspace {
    /// The options of the checkout are in the actions, because [`Workspace`] is released.
    pub(super) fn of(task: &TaskDefinition) -> Option<Self> {
        let Workspace { git, reference, token, depth, .. } = task.workspace.clone()?;
        let options = task.action.leaves().find_map(|action| action.setup().checkout.as_deref());
        let CheckoutOptions { lfs, submodules, ssh_key, known_hosts } = options.cloned().unwrap_or_default();
        Some(Self { git, r#ref: reference, token, ssh_key, known_hosts, lfs, submodules, depth })
    }
}

/// Reads `workspace`. `false` means none.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Workspace> {
    let written = match field.node.text() {
        "true" => TaskWorkspace::default(),
        "false" => return None,
        _ if field.node.shape() == Shape::Text => {
            errors.add(&field.pointer, "expected `true`, or a checkout such as `{git: URL, ref: main}`");
            return None;
        }
        _ => TaskWorkspace::read(field, errors)?,
    };
    let of_checkout = ["ref", "token", "depth", "ssh_key", "known_hosts", "lfs", "submodules"];
    for name in of_checkout.into_iter().filter(|name| field.has(name) && !field.has("git")) {
        errors.add(field.pointer_to(name), format!("`{name}` requires `git`"));
    }
    let is_http = |url: &String| url.starts_with("https://") || url.starts_with("http://");
    if written.token.is_some() && !written.git.as_ref().is_none_or(is_http) {
        let detail = "a token requires an `https://` URL; for SSH, set `ssh_key`";
        errors.add(field.pointer_to("token"), detail);
    }
    // The submodules of an HTTP repository may use SSH.
    if written.ssh_key.is_some()
        && written.git.as_ref().is_some_and(is_http)
        && written.submodules != Some(true)
    {
        errors.add(
            field.pointer_to("ssh_key"),
            "a key requires a URL such as `git@HOST:PATH`; for HTTP, set `token`",
        );
    }

    Some(Workspace {
        git: written.git,
        reference: written.r#ref,
        token: written.token,
        depth: written.depth,
        ..Workspace::default()
    })
}

/// The rest of a task's `workspace`, whose errors [`read`] has reported.
fn checkout_options(task: &Field<'_>) -> Option<Box<CheckoutOptions>> {
    let field = Field::new(task.field("workspace")?, "");
    let TaskWorkspace { lfs, submodules, ssh_key, known_hosts, .. } =
        TaskWorkspace::read(&field, &mut ValidationErrors::default())?;
    let options = CheckoutOptions { lfs, submodules, ssh_key, known_hosts };
    (options != CheckoutOptions::default()).then(|| Box::new(options))
}

fn repository(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let url = field.line(TEXT_BYTES_MAX, errors)?;
    let (scheme, rest) = url.split_once("://").unwrap_or(("", &url));
    let authority = rest.split('/').next().unwrap_or_default();
    let is_known = match scheme {
        // A path, or `host:path`. With `::`, git would run a helper.
        "" => rest.starts_with('/') || authority.contains(':') && !authority.contains("::"),
        _ => SCHEMES.contains(&scheme),
    };
    let has_password = authority.rsplit_once('@').is_some_and(|(user, _)| user.contains(':'));

    let detail = if has_password || !references(&url).is_empty() {
        "git stores this URL on disk, so it cannot have a password or a secret; use `token`"
    } else if braces::occur_in(&url) && (scheme.is_empty() || braces::occur_in(authority)) {
        "a value cannot choose the host of a repository; it may stand in the path, as in `https://HOST/{{parameters.NAME}}.git`"
    } else if !is_known || rest.is_empty() || rest.starts_with(['-', ' ']) {
        "expected a URL such as `https://HOST/PATH` or `git@HOST:PATH`, or an absolute path"
    } else {
        return Some(url);
    };
    errors.add(&field.pointer, detail);
    None
}

fn reference(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let text = field.line(TEXT_BYTES_MAX, errors)?;
    let mut sample = text.clone();
    for (range, _) in value_references(&text).into_iter().chain(run_references(&text)) {
        sample.replace_range(range.clone(), &"x".repeat(range.len()));
    }
    if braces::occur_in(&sample) || !Workspace::is_ref(&sample) {
        let detail = format!(
            "expected a branch, a tag, a commit or `{{{{parameters.NAME}}}}`, got `{}`",
            shown(&text)
        );
        errors.add(&field.pointer, detail);
    }
    Some(text)
}

fn secret_reference(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let text = field.line(TEXT_BYTES_MAX, errors)?;
    if !matches!(&references(&text)[..], [(range, _)] if range.len() == text.len()) {
        errors.add(&field.pointer, "expected `{{secrets.NAME}}`; store it with `escapement secret put NAME`");
    }
    Some(text)
}

/// Gives the workspace to each program and container that uses it.
pub(super) fn inherit(
    definition: &mut Definition,
    mut workspace: Workspace,
    task: &Field<'_>,
    context: &ValidationContext<'_>,
) {
    let checkout = checkout_options(task);
    workspace.is_local = context.rules.files.workspaces.is_some();
    let mut give = |action: &mut Action, is_shared: bool| {
        workspace.is_shared = is_shared;
        action.change_setup(|setup| {
            setup.workspace = Some(workspace.clone());
            setup.checkout.clone_from(&checkout);
        });
    };

    let is_on_one_host = !definition.runs_on_each_host();
    let Action::Workflow { steps, .. } = &mut definition.action else {
        return give(&mut definition.action, is_on_one_host);
    };
    for step in steps.iter_mut().filter(|step| step.options.workspace != WorkspaceUse::None) {
        if let StepWork::Action(action) = &mut step.work {
            give(action, step.options.workspace == WorkspaceUse::Shared);
        }
    }
}

/// Checks that the actions of a task can use its workspace.
pub(super) fn check(
    definition: &Definition,
    task: &Field<'_>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) {
    let steps = placed_steps(task, definition.action.steps());
    for (place, step) in steps.iter().filter(|(_, step)| step.options.workspace != WorkspaceUse::Shared) {
        let detail = if definition.workspace().is_none() {
            "this applies only in a task with `workspace`"
        } else if step.options.workspace == WorkspaceUse::Own && step.workspace().is_none() {
            "only a script, a program or a container has a directory"
        } else {
            continue;
        };
        errors.add(format!("{place}/workspace"), detail);
    }
    for (place, action) in placed_actions(&definition.action).filter(|(_, it)| it.workspace().is_none()) {
        if let Action::Process(process) = action
            && let Some(path) = process.subdirectory()
            && !process.has_chosen_root()
        {
            errors.add(format!("{}{place}/directory", task.pointer), super::program::directory_error(path));
        }
        let relative = action.setup().path.iter().find(|path| !path.starts_with(['/', '~']));
        if let Some(path) = relative.filter(|_| definition.workspace().is_none()) {
            errors.add(format!("{}{place}/path", task.pointer), super::program::directory_error(path));
        }
    }
    let Some(workspace) = definition.workspace() else { return };

    let place = task.pointer_to("workspace");
    let unread = &Unread::default();
    let scope = ReferenceScope {
        parameters: &definition.parameters,
        axes: Vec::new(),
        // A reference to an axis has its own message.
        has_unread_axes: true,
        ancestors: Vec::new(),
        run: &[],
        pools: Vec::new(),
        unread,
    };
    workspace.clone().visit_texts(&mut |text| {
        if text.references == References::Recorded {
            let place = format!("{place}/{}", text.field);
            if let Some((range, _)) = run_references(text.value).pop() {
                errors.add(
                    &place,
                    format!("`{}`: a checkout can refer only to parameters", shown(&text.value[range])),
                );
            }
            let mut values = value_references(text.value).into_iter();
            if let Some((range, _)) = values.find(|(_, it)| it.text().starts_with("matrix")) {
                let detail = format!(
                    "`{}`: the checkout belongs to the whole run, and not to an item; put the `matrix` on a step that \
                     `call`s a task with this `workspace`, and pass the value as a parameter",
                    shown(&text.value[range])
                );
                errors.add(&place, detail);
            }
            scope.check_template(&text.value.as_str().into(), &place, errors);
        }
    });
    let is_on_nodes = definition.hosts.is_none()
        && (steps.is_empty()
            || steps.iter().any(|(_, step)| step.workspace().is_some() && step.hosts.is_none()));
    if workspace.git.is_some() && is_on_nodes {
        super::program::offered(
            Workspace::GIT,
            &Field::new(task.node, format!("{place}/git")),
            context,
            errors,
        );
    }
    if definition.offline.is_some() {
        errors.add(&place, "`workspace` is not allowed with `offline`: only the cluster can run its steps");
    }
    if is_kubernetes_job(&definition.action) {
        errors.add(&place, "a Kubernetes Job cannot have a workspace; clone in its script instead");
    }

    let first = steps.iter().map(|(_, step)| *step).find(|step| step.shares_workspace());
    for (place, step) in &steps {
        if let Some(detail) = conflict(definition, step, first) {
            errors.add(place, detail);
        }
    }
}

fn is_kubernetes_job(action: &Action) -> bool {
    matches!(action, Action::Container(container, _) if container.kubernetes.is_some())
}

/// Why a step cannot use the workspace. `first` is the first step that shares it.
fn conflict(definition: &Definition, step: &Step, first: Option<&Step>) -> Option<String> {
    if step.name == Workspace::SET_UP_STEP {
        return Some(
            "`workspace` is the name of the step that prepares the workspace; choose another".into(),
        );
    }
    if step.workspace().is_some() && is_kubernetes_job(step.action()?) {
        return Some("a Kubernetes Job cannot have a workspace; give this step `workspace: none`".into());
    }
    if step.workspace().is_some() && step.action()?.setup().reboots {
        return Some("a step with `reboots` cannot have a workspace; give it `workspace: none`".into());
    }

    let first = first.filter(|_| step.shares_workspace())?;
    let selector = |step| definition.hosts_of(step).map(|hosts| &hosts.selector);
    let user =
        |step: &Step| if let Action::Process(process) = step.action()? { process.user.clone() } else { None };
    let reason = if definition.hosts_of(step).is_some_and(|hosts| hosts.is_each()) {
        "runs on each host".to_owned()
    } else if selector(step) != selector(first) {
        format!("has other `hosts` than `{}`", first.name)
    } else if user(step) != user(first) {
        format!("has another `user` than `{}`", first.name)
    } else {
        return None;
    };
    Some(format!(
        "this step {reason}, so it cannot share the workspace; give it `workspace: own` or `workspace: none`"
    ))
}
