//! The images, paths, variables and names that container engines and Kubernetes accept.
//!
//! Invariant: no accepted image or path can be read by the engine as an option or as another field of one.

use crate::json::shown;

/// Where a container finds the attempt's own files.
pub const ATTEMPT_FILES: &str = "/run/escapement";
/// The longest `NAME=VALUE` that the engines read from a file of variables.
const VARIABLE_BYTES_MAX: usize = 64 * 1024 - 2;
/// Maximum length of an image reference, in bytes.
const IMAGE_BYTES_MAX: usize = 512;
/// Maximum length of a mount's path, in bytes.
const PATH_BYTES_MAX: usize = 4_096;
/// Prefixes that make Podman load an image from the host's files instead of a registry.
const TRANSPORTS: [&str; 10] = [
    "atomic",
    "containers-storage",
    "dir",
    "docker-archive",
    "docker-daemon",
    "oci",
    "oci-archive",
    "ostree",
    "sif",
    "tarball",
];

/// The options that limit a container to this many thousandths of a processor. `--cpus` means the same, but Docker refuses it
/// if the host has fewer processors.
#[must_use]
pub fn cpu_limit_options(millicpus: u128) -> [String; 2] {
    ["--cpu-period=100000".to_owned(), format!("--cpu-quota={}", millicpus.saturating_mul(100))]
}

/// Checks that a text is a reference to an image in a registry.
///
/// # Errors
/// A message that says what is expected.
pub fn check_image(image: &str) -> Result<(), String> {
    let is_valid = image.len() <= IMAGE_BYTES_MAX
        && image.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/:@".contains(&byte))
        && image.split('/').all(|part| part.starts_with(|first: char| first.is_ascii_alphanumeric()))
        && !image.split_once(':').is_some_and(|(prefix, _)| TRANSPORTS.contains(&prefix));
    if is_valid {
        return Ok(());
    }
    Err(format!("expected an image such as docker.io/library/alpine:3.20, got `{}`", shown(image)))
}

/// Checks the source or target of a mount. The engines parse `--mount` as CSV, and trim its fields.
///
/// # Errors
/// A message that says what is expected.
pub fn check_mount_path(path: &str) -> Result<(), String> {
    let is_valid = path.len() <= PATH_BYTES_MAX
        && path.starts_with('/')
        && !path.ends_with(char::is_whitespace)
        && !path.split('/').any(|part| part == "..")
        && !path.contains(|character: char| character.is_control() || ",\":=".contains(character));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "expected an absolute path without `..`, commas, colons, `=`, quotes or control characters, got `{}`",
        shown(path)
    ))
}

/// Checks that a variable fits on a line of the engines' `--env-file`, which has no escapes.
///
/// # Errors
/// A message that names the variable, and never contains its value.
pub fn check_container_variable(name: &str, value: &str) -> Result<(), String> {
    let problem = if name.is_empty()
        || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
    {
        "its name may contain only letters, digits, `_`, `.` and `-`".to_owned()
    } else if value.contains(['\n', '\r', '\0']) {
        "its value contains a line break or NUL; encode it, for example with base64".to_owned()
    } else if name.len() + 1 + value.len() > VARIABLE_BYTES_MAX {
        format!("`NAME=VALUE` may have at most {VARIABLE_BYTES_MAX} bytes")
    } else {
        return Ok(());
    };
    Err(format!("cannot pass the variable `{}` to a container: {problem}", shown(name)))
}

/// Whether a text can name a Kubernetes namespace: it is a DNS label.
#[must_use]
pub fn is_kubernetes_name(text: &str) -> bool {
    (1..=63).contains(&text.len())
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        && text.trim_matches('-') == text
}
