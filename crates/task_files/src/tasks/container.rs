//! Validates container actions.
//!
//! Does not contain: the allow lists of images and mounts, which each host applies to its own attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use escapement_base::codec::Since;
use escapement_domain::tasks::action::{self as domain, ContainerAction, ProgramSetup};
use escapement_executor::EnvDeny;
use escapement_formats::container::{ATTEMPT_FILES, check_container_variable, check_image, check_mount_path};
use escapement_formats::json::{Field, Fields, ValidationErrors, escaped, request_body, shown};
use serde::Serialize;
use utoipa::ToSchema;

use super::ValidationContext;
use super::program::{arguments, environment, search_path};
use super::program_limits::Limits;
use super::reusable::input_pointer;

/// Maximum number of mounts of a container.
const MOUNTS_MAX: usize = 64;

request_body! {
    /// A path of the host that a container sees.
    #[derive(Debug, ToSchema)]
    pub(crate) struct ContainerMount("a mount") for domain::Mount {
        /// The absolute path on the host, which the host must allow.
        source: String = required(|field, errors| checked(field, check_mount_path, errors)),
        /// The absolute path in the container.
        target: String = required(|field, errors| checked(field, check_target, errors)),
        /// Whether the container can only read it. Default: false.
        read_only: bool = optional(Field::boolean) or false,
    }
}

/// When a container's image is downloaded.
#[derive(Debug, Default, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ImagePull {
    /// If the host does not have it.
    #[default]
    Missing,
    /// Before every attempt.
    Always,
    /// Never.
    Never,
}

impl From<domain::Pull> for ImagePull {
    fn from(pull: domain::Pull) -> Self {
        match pull {
            domain::Pull::Missing => Self::Missing,
            domain::Pull::Always => Self::Always,
            domain::Pull::Never => Self::Never,
        }
    }
}

/// Reads a container action.
pub(super) fn read(
    fields: &mut Fields<'_>,
    image: Option<&Field<'_>>,
    script: Option<&Field<'_>>,
    interpreter: Option<&Field<'_>>,
    context: &ValidationContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<domain::Action> {
    let image = image.and_then(|field| checked(field, check_image, errors));
    let is_command = script.is_none();
    let script = script
        .map(|field| super::script::read(field, fields, &["command", "entrypoint"], interpreter, errors));
    let (script, command, entrypoint) = match script {
        Some(script) => {
            let (script, interpreter) = script.unzip();
            (script, None, interpreter)
        }
        None => {
            (None, fields.read("command", errors, arguments), fields.read("entrypoint", errors, arguments))
        }
    };
    let path = fields.read("path", errors, |field, errors| search_path(field, &EnvDeny::default(), errors));
    if path.as_ref().is_some_and(|path| !path.is_empty()) && is_command {
        errors.add(fields.pointer_to("path"), "in a container, `path` requires `script`");
    }
    if path.iter().flatten().any(|directory| directory.starts_with('~')) {
        errors.add(
            fields.pointer_to("path"),
            "the home directory in an image is not known; write its path out",
        );
    }
    let env = fields.read("env", errors, |field, errors| variables(field, !is_command, errors));
    let mounts = fields.read("mounts", errors, mounts);
    let limits = fields
        .read("limits", errors, |field, errors| Limits::read(field, context.rules.output_bytes_max, errors));
    let pulls = [
        ("missing", domain::Pull::Missing),
        ("always", domain::Pull::Always),
        ("never", domain::Pull::Never),
    ];
    let pull = fields.read("pull", errors, |field, errors| field.choice(&pulls, errors));
    let kill_grace = fields.read("kill_grace", errors, super::program::kill_grace);
    let artifacts = fields.read("artifacts", errors, super::program::patterns);
    let junit = fields.read("junit", errors, super::program::pattern);
    let kubernetes = fields.read("kubernetes", errors, super::kubernetes::read);
    let setup = ProgramSetup {
        script,
        path: path.unwrap_or_default(),
        millicpus: limits.as_ref().and_then(|it| it.cpus).map(|it| it.0),
        secrets_in_artifacts: super::program::secrets_in_artifacts(fields, errors),
        has_stdout_result: super::program::has_stdout_result(fields, errors),
        ..ProgramSetup::default()
    };
    let container = ContainerAction {
        image: image?,
        command: command.unwrap_or_default(),
        entrypoint: entrypoint.unwrap_or_default(),
        env: env.unwrap_or_default(),
        mounts: mounts.unwrap_or_default(),
        limits: limits.map(Limits::into_stored).unwrap_or_default(),
        pull: pull.unwrap_or_default(),
        kill_grace,
        artifacts: artifacts.unwrap_or_default(),
        junit,
        kubernetes,
        setup: setup.into(),
    };
    Some(domain::Action::Container(container, Since))
}

fn checked(
    field: &Field<'_>,
    check: fn(&str) -> Result<(), String>,
    errors: &mut ValidationErrors,
) -> Option<String> {
    let text = field.string(errors)?;
    check(&text).map_err(|detail| errors.add(&field.pointer, detail)).ok().map(|()| text)
}

fn check_target(target: &str) -> Result<(), String> {
    check_mount_path(target)?;
    let path = Path::new(target);
    if path.parent().is_none() || path.starts_with(ATTEMPT_FILES) {
        return Err(format!("nothing can be mounted at `/`, or in `{ATTEMPT_FILES}`"));
    }
    Ok(())
}

fn mounts(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<domain::Mount>> {
    let (mut mounts, mut targets) = (Vec::new(), BTreeSet::new());
    for element in field.elements_up_to(MOUNTS_MAX, "mounts", errors)? {
        let Some(mount) = ContainerMount::read(&element, errors) else { continue };
        let mount = domain::Mount::from(mount);
        if !targets.insert(PathBuf::from(&mount.target)) {
            let detail = format!("an earlier mount has the target `{}`", shown(&mount.target));
            errors.add(element.pointer_to("target"), detail);
        }
        mounts.push(mount);
    }
    Some(mounts)
}

/// `execution.env_deny` does not apply: it protects allowed programs, and a container runs any command.
fn variables(
    field: &Field<'_>,
    is_script: bool,
    errors: &mut ValidationErrors,
) -> Option<BTreeMap<String, String>> {
    let variables = environment(field, &EnvDeny::default(), errors)?;
    // The inputs of a reusable step can have several lines. The attempt checks whether these are such.
    for (name, value) in variables.iter().filter(|(name, _)| !(is_script && input_pointer(name).is_some())) {
        if let Err(detail) = check_container_variable(name, value) {
            errors.add(format!("{}/{}", field.pointer, escaped(name)), detail);
        }
    }
    Some(variables)
}
