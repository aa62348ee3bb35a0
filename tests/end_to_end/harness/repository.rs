//! A git repository behind `git http-backend`, which requires a token.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;

use super::raw_target::RawTarget;

pub(crate) const TOKEN: &str = "made-up-git-token-$x'7";

pub(crate) struct Repository {
    server: RawTarget,
    root: TempDir,
}

impl Repository {
    /// Serves a repository whose branch `main` has the commits `first` and `second`.
    pub(crate) fn start() -> Self {
        let root = tempfile::tempdir().expect("a temporary directory");
        let path = root.path().to_owned();
        let repository = Self { server: RawTarget::start(move |stream| drop(serve(&stream, &path))), root };
        repository.git("init --initial-branch main");
        repository.git("config receive.denyCurrentBranch updateInstead");
        repository.git("commit --allow-empty -m first");
        repository.git("commit --allow-empty -m second");
        repository
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/.git", self.server.address)
    }

    /// Runs git in it, and returns the output.
    #[track_caller]
    pub(crate) fn git(&self, line: &str) -> String {
        let mut command = git_in(self.root.path());
        command.args(["-c", "user.name=test", "-c", "user.email=test@example.com"]).args(line.split(' '));
        let output = command.output().expect("git is installed");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

fn git_in(directory: &Path) -> Command {
    let mut command = Command::new("/usr/bin/git");
    command.env_clear().current_dir(directory);
    command
}

fn serve(mut stream: &TcpStream, root: &Path) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> =
        reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let headers: BTreeMap<&str, &str> = head.iter().filter_map(|line| line.split_once(": ")).collect();
    let header = |name| headers.get(name).copied().unwrap_or_default();
    let mut body = vec![0; header("Content-Length").parse().unwrap_or(0)];
    reader.read_exact(&mut body)?;
    if header("Authorization") != format!("Basic {}", STANDARD.encode(format!("x-access-token:{TOKEN}"))) {
        return stream
            .write_all(b"HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Basic\r\nContent-Length: 0\r\n\r\n");
    }

    let words: Vec<&str> = head[0].split([' ', '?']).collect();
    let mut backend = git_in(root);
    backend.arg("http-backend").env("GIT_PROJECT_ROOT", root).envs([
        ("GIT_HTTP_EXPORT_ALL", "1"),
        ("GIT_PROTOCOL", header("Git-Protocol")),
        ("REMOTE_USER", "test"),
        ("REQUEST_METHOD", words[0]),
        ("PATH_INFO", words[1]),
        ("QUERY_STRING", words[2]),
        ("CONTENT_TYPE", header("Content-Type")),
    ]);
    let mut backend = backend.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    backend.stdin.take().expect("a pipe").write_all(&body)?;
    stream.write_all(b"HTTP/1.0 200 OK\r\n")?;
    stream.write_all(&backend.wait_with_output()?.stdout)
}
