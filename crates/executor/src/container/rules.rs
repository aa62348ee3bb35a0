//! A host's rules for containers: the engine, and which images and paths may be used.

use std::path::{Path, PathBuf};

use escapement_domain::hosts::image_matches;
use escapement_formats::container::{check_image, check_mount_path};
use escapement_formats::json::shown;
use serde::{Deserialize, Serialize};

/// The engines that are used if none is configured, in order of preference.
const DEFAULT_ENGINES: [&str; 4] =
    ["/usr/bin/podman", "/usr/local/bin/podman", "/usr/bin/docker", "/usr/local/bin/docker"];
/// A host's rules for containers. The default allows none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerRules {
    /// The absolute path of Podman or Docker. Default: whichever is installed, Podman first.
    pub engine: Option<PathBuf>,
    /// The allowed images: exact references, or prefixes followed by `*`.
    pub images: Vec<String>,
    /// The paths that may be mounted. An entry that ends in `/*` also allows everything below it.
    pub mounts: Vec<PathBuf>,
}

impl ContainerRules {
    /// Parses an entry of [`ContainerRules::images`].
    ///
    /// # Errors
    /// A message that says what is expected.
    pub fn parse_image(text: &str) -> Result<String, String> {
        let sample = text.strip_suffix('*').map_or_else(|| text.to_owned(), |prefix| format!("{prefix}x"));
        match check_image(&sample) {
            Ok(()) => Ok(text.to_owned()),
            Err(_) => Err(format!("`{}` is neither an image nor a prefix followed by `*`", shown(text))),
        }
    }

    /// Parses an entry of [`ContainerRules::mounts`].
    ///
    /// # Errors
    /// A message that says what is expected.
    pub fn parse_mount(text: &str) -> Result<PathBuf, String> {
        if text.strip_suffix("/*").unwrap_or(text).contains('*') {
            return Err(format!("`{}` may have a `*` only as its last component", shown(text)));
        }
        check_mount_path(text).map(|()| text.into())
    }

    /// Parses [`ContainerRules::engine`].
    ///
    /// # Errors
    /// A message that says what is expected.
    pub fn parse_engine(text: &str) -> Result<PathBuf, String> {
        if text.starts_with('/') && !text.ends_with('/') {
            return Ok(text.into());
        }
        Err(format!("`{}` is not the absolute path of a program", shown(text)))
    }

    pub(super) fn find_engine(&self) -> Result<PathBuf, String> {
        let installed = || DEFAULT_ENGINES.into_iter().map(PathBuf::from).find(|path| path.is_file());
        self.engine.clone().or_else(installed).ok_or_else(|| {
            "neither Podman nor Docker is installed on this host: install one, or set its path in \
             `execution.container_engine` (`--container-engine` of an agent)"
                .into()
        })
    }

    pub(super) fn allow_image(&self, image: &str) -> Result<(), String> {
        check_image(image)?;
        if self.images.iter().any(|pattern| image_matches(pattern, image)) {
            return Ok(());
        }
        Err(format!(
            "this host does not allow the image {image}: list it in `execution.container_images` \
             (`--allow-image` of an agent)"
        ))
    }

    /// Returns the source of a mount without symlinks, if that path is allowed.
    pub(super) fn resolve_mount(&self, source: &str) -> Result<String, String> {
        // One message for both cases, so that a task cannot find out which other paths exist.
        let refused = || {
            format!(
                "cannot mount {}: it does not exist, or `execution.container_mounts` of this host \
                 (`--allow-mount` of an agent) does not list the path that it resolves to",
                shown(source)
            )
        };
        check_mount_path(source)?;
        let resolved = std::fs::canonicalize(source).map_err(|_| refused())?;
        if !self.mounts.iter().any(|entry| covers(entry, &resolved)) {
            return Err(refused());
        }
        let resolved = resolved.to_str().ok_or_else(refused)?;
        check_mount_path(resolved).map(|()| resolved.to_owned())
    }
}

fn covers(entry: &Path, resolved: &Path) -> bool {
    match entry.parent().filter(|_| entry.ends_with("*")) {
        Some(parent) => std::fs::canonicalize(parent).is_ok_and(|parent| resolved.starts_with(parent)),
        None => std::fs::canonicalize(entry).is_ok_and(|entry| entry == resolved),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_cannot_be_an_option_or_a_file() {
        let rules = ContainerRules { images: vec!["*".into()], ..ContainerRules::default() };
        for image in ["alpine", "docker:27-cli", "localhost:5000/a/b_c:1.0", "a/b@sha256:0f"] {
            assert_eq!(rules.allow_image(image), Ok(()), "{image}");
        }
        for image in ["", "--privileged", "a b", "dir:/etc", "oci-archive:x.tar", "docker://a", "a/../b"] {
            assert!(rules.allow_image(image).is_err(), "{image}");
        }
        assert!(ContainerRules::default().allow_image("alpine").is_err());
    }

    #[test]
    fn a_mount_is_judged_by_the_path_that_it_resolves_to() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for name in ["exact/below", "tree/below", "tree/a,b", "tree-other"] {
            std::fs::create_dir_all(root.join(name)).unwrap();
        }
        for (link, to) in [("tree/out", "tree-other"), ("tree/comma", "tree/a,b"), ("in", "tree/below")] {
            std::os::unix::fs::symlink(root.join(to), root.join(link)).unwrap();
        }
        let mounts = vec![root.join("exact"), root.join("tree/*")];
        let rules = ContainerRules { mounts, ..ContainerRules::default() };
        let resolve = |name: &str| rules.resolve_mount(root.join(name).to_str().unwrap()).map(PathBuf::from);
        for (name, expected) in [("exact", "exact"), ("tree", "tree"), ("in", "tree/below")] {
            assert_eq!(resolve(name), Ok(root.join(expected)));
        }
        for name in ["exact/below", "tree-other", "tree/out", "tree/comma", "tree/missing", "tree/../exact"] {
            assert!(resolve(name).is_err(), "{name}");
        }
    }
}
