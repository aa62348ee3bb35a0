//! A development node: `escapement dev`.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use tempfile::TempDir;

use super::api::Api;
use super::disk::Disk;
use super::node::Node;
use super::ports::free_port;
use super::program::{PROGRAM, command, escapement};

/// A development node in its own temporary directory.
#[derive(Debug)]
pub(crate) struct Development {
    pub(crate) node: Node,
    pub(crate) address: SocketAddr,
    directory: TempDir,
}

impl Development {
    /// Starts a node and waits until it is ready.
    #[track_caller]
    pub(crate) fn start() -> Self {
        Self::start_as(|command| command)
    }

    /// Starts a node with a customized command, and waits until it is ready.
    #[track_caller]
    pub(crate) fn start_as(customize: impl FnOnce(Command) -> Command) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
        let node = launch(address, &directory, customize);
        let mut development = Self { node, address, directory };
        development.node.await_ready();
        development
    }

    /// Restarts the node on the same data with a file size limit, to simulate a full disk.
    #[track_caller]
    pub(crate) fn restart_with_file_size_limit(&mut self, file_bytes: u64) {
        let arguments = arguments(self.address, &self.directory);
        // Ignore SIGXFSZ, so that an oversized file causes a write error instead of killing the process.
        let script = format!("trap '' XFSZ; ulimit -f {}; exec \"$@\"", file_bytes / 512);
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", &script, "sh", &PROGRAM])
            .args(arguments)
            .env("ESCAPEMENT_CLI_CONFIG", "/dev/null");
        self.node = Node::start(command, self.address, &self.directory.path().join("node.log"));
        self.node.await_ready();
    }

    /// Restarts the node on the same data, on a fault-injecting disk.
    #[track_caller]
    pub(crate) fn restart_on(&mut self, disk: &Disk) {
        self.restart_as(|mut command| {
            disk.attach_to(&mut command);
            command
        });
    }

    /// Restarts the node on the same data.
    #[track_caller]
    pub(crate) fn restart(&mut self) {
        self.restart_as(|command| command);
    }

    /// Restarts the node on the same data with a customized command.
    #[track_caller]
    pub(crate) fn restart_as(&mut self, customize: impl FnOnce(Command) -> Command) {
        // A node that still runs would hold the lock on the data directory.
        self.node.kill();
        self.node = launch(self.address, &self.directory, customize);
        self.node.await_ready();
    }

    /// The data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// The temporary directory that contains the data directory.
    pub(crate) fn scratch_dir(&self) -> PathBuf {
        self.directory.path().to_path_buf()
    }

    /// An API client with the administrator's token.
    #[track_caller]
    pub(crate) fn api(&self) -> Api {
        let token = fs::read_to_string(self.data().join("admin.token")).expect("a token");
        self.node.api(token.trim())
    }

    /// A client for another person. An API key would count as the administrator in approvals.
    pub(crate) fn user(&self, subject: &str, role: &str) -> Api {
        let key = self.data().join("jwt.key").display().to_string();
        let mint =
            ["token", "mint", "--key-file", &key, "--subject", subject, "--tenant", "acme", "--role", role];
        self.node.api(escapement(&mint).expect(0).out.trim())
    }
}

fn arguments(address: SocketAddr, directory: &TempDir) -> [String; 5] {
    let data = directory.path().join("data").display().to_string();
    ["dev".into(), "--listen".into(), address.to_string(), "--data".into(), data]
}

fn launch(address: SocketAddr, directory: &TempDir, customize: impl FnOnce(Command) -> Command) -> Node {
    let arguments = arguments(address, directory);
    let command = command(&arguments.each_ref().map(String::as_str));
    Node::start(customize(command), address, &directory.path().join("node.log"))
}
