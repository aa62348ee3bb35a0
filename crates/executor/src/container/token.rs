//! Gives a container the token of its checkout in a file in memory, because engines store a container's variables on disk.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::sync::LazyLock;

use rustix::fs::{Access, FsWord, access, statfs};

use super::owner::Owner;

/// Where a container finds the token.
pub(crate) const TOKEN_FILE: &str = "/run/escapement/git-token";
/// It comes last, because a sandbox may let programs use it.
const SHARED_MEMORY: &str = "/dev/shm";
const TMPFS_MAGIC: FsWord = 0x0102_1994;

/// The first directory in memory that this process can write to.
static MEMORY_DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
    let is_usable = |path: &PathBuf| {
        statfs(path).is_ok_and(|it| it.f_type == TMPFS_MAGIC) && access(path, Access::WRITE_OK).is_ok()
    };
    let mut private =
        std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).into_iter().chain(["/run".into()]);
    private.find(is_usable).unwrap_or_else(|| SHARED_MEMORY.into())
});

fn directory(container: &str) -> PathBuf {
    MEMORY_DIRECTORY.join(container)
}

/// Writes the file, and returns the option that mounts it.
pub(super) fn share(container: &str, token: &str) -> io::Result<String> {
    let file = directory(container).join("token");
    // The image chooses its user, so only the directory keeps the host's users out. It must not exist yet.
    DirBuilder::new()
        .mode(0o700)
        .create(directory(container))
        .and_then(|()| fs::write(&file, token.trim()))
        .and_then(|()| fs::set_permissions(&file, Permissions::from_mode(0o444)))
        .map_err(|error| {
            io::Error::other(format!(
                "cannot write workspace.token to {}: {error}",
                MEMORY_DIRECTORY.display()
            ))
        })?;
    Ok(format!("--volume={}:{TOKEN_FILE}:ro,Z", file.display()))
}

/// Removes the file, if the container has one.
pub(super) fn remove(container: &str) {
    let _ = fs::remove_dir_all(directory(container));
}

/// Removes the files of the processes that have exited.
pub(super) fn sweep(own: &Owner) {
    for entry in fs::read_dir(&*MEMORY_DIRECTORY).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if Owner::of_container(&name).is_some_and(|owner| owner.has_exited(own)) {
            remove(&name);
        }
    }
}
