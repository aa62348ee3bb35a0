//! How commands find a running development node.
//!
//! A node listens on an abstract Unix socket, and sends its address and the path of its token. Unlike a file, the
//! socket ends with its process, and belongs to the same network namespace as the loopback address. So no token goes
//! to a program that took over the port of a killed node.
//!
//! Invariant: both sides ignore other users, and processes with another file of contexts.

use std::ffi::OsStr;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use rustix::process::geteuid;
use tokio::io::AsyncWriteExt as _;
use tokio::runtime::Handle;

use crate::contexts::Context;
use crate::failure::Failure;

/// The most nodes that can be found at once.
const SLOTS: u32 = 64;
const BACKLOG: i32 = 4_096;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

fn socket_name(contexts_file: &Path, slot: u32) -> io::Result<SocketAddrUnix> {
    let scope = crc32c::crc32c(contexts_file.as_os_str().as_bytes());
    let name = format!("escapement-dev/{}/{scope:08x}/{slot}", geteuid().as_raw());
    Ok(SocketAddrUnix::new_abstract_name(name.as_bytes())?)
}

/// It does not block, because another user's listener could delay a connection for ever.
fn new_socket() -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    Ok(net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?)
}

/// Announces a node until `runtime` ends. The node must already listen on the loopback `address`.
pub fn announce(
    contexts_file: &Path,
    address: SocketAddr,
    token_file: &Path,
    runtime: &Handle,
) -> io::Result<()> {
    let mut message = format!("{address}\n").into_bytes();
    message.extend_from_slice(token_file.canonicalize()?.as_os_str().as_bytes());

    let socket = new_socket()?;
    let bind = |slot| socket_name(contexts_file, slot).is_ok_and(|name| net::bind(&socket, &name).is_ok());
    if !(0..SLOTS).any(bind) {
        return Err(io::Error::other(format!("{SLOTS} development nodes are running already")));
    }
    net::listen(&socket, BACKLOG)?;

    let _entered = runtime.enter();
    let listener = tokio::net::UnixListener::from_std(socket.into())?;
    runtime.spawn(async move {
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            if stream.peer_cred().is_ok_and(|peer| peer.uid() == geteuid().as_raw()) {
                // The command may have ended.
                let _ = stream.write_all(&message).await;
            }
        }
    });
    Ok(())
}

/// Returns a context for each running node, or the reason why it does not respond.
pub fn running(contexts_file: Option<&Path>) -> Vec<Result<Context, Failure>> {
    (0..SLOTS).filter_map(|slot| query(contexts_file?, slot)).collect()
}

/// The peer's process id, unless it belongs to another user, or to another container with other paths.
fn own_process(stream: &UnixStream) -> Option<i32> {
    // rustix cannot represent the process id 0 of another container. Tokio can, but needs a runtime.
    let runtime = crate::runtime().ok()?;
    let entered = runtime.enter();
    let peer =
        stream.try_clone().and_then(tokio::net::UnixStream::from_std).and_then(|stream| stream.peer_cred());
    drop(entered);
    runtime.shutdown_background();

    peer.ok().filter(|peer| peer.uid() == geteuid().as_raw())?.pid().filter(|pid| *pid > 0)
}

fn query(contexts_file: &Path, slot: u32) -> Option<Result<Context, Failure>> {
    let socket = new_socket().ok()?;
    net::connect(&socket, &socket_name(contexts_file, slot).ok()?).ok()?;
    let mut stream = UnixStream::from(socket);
    let pid = own_process(&stream)?;

    stream.set_nonblocking(false).ok()?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    let mut message = Vec::new();
    if stream.read_to_end(&mut message).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
        let message = format!("the development node with process id {pid} does not respond");
        return Some(Err(
            Failure::stopped(message).advise("if it was suspended with Ctrl-Z, resume it with `bg`")
        ));
    }

    // A node that is stopping sends nothing.
    let end = message.iter().position(|byte| *byte == b'\n')?;
    let address: SocketAddr = str::from_utf8(&message[..end]).ok()?.parse().ok()?;
    let token_file = Some(PathBuf::from(OsStr::from_bytes(&message[end + 1..])));
    let context = Context { addresses: vec![format!("http://{address}")], ca_file: None, token_file };
    address.ip().is_loopback().then_some(Ok(context))
}
