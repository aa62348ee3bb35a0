//! Sends and receives PostgreSQL's messages over a socket, with or without TLS.
//!
//! It keeps reading while it waits to write. A server that sends a notice for each row of a COPY stops reading when
//! nobody takes them, and both sides would then wait forever.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use rustix::event::{PollFd, PollFlags, Timespec};
use rustls::ClientConnection;

const READ_BYTES: usize = 64 * 1024;

pub(super) trait Socket: Read + Write + AsFd + Send {}
impl Socket for TcpStream {}
impl Socket for UnixStream {}

#[derive(Clone)]
pub(super) enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

pub(super) struct Connection {
    pub(super) socket: Box<dyn Socket>,
    pub(super) tls: Option<ClientConnection>,
    /// Limits each wait for the server.
    pub(super) timeout: Option<Duration>,
    /// The messages that `flush` sends.
    pub(super) output: BytesMut,
    input: BytesMut,
    chunk: Vec<u8>,
}

fn is_not_ready(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the server has closed the connection")
}

impl Connection {
    pub(super) fn open(address: &Address, timeout: Option<Duration>) -> io::Result<Self> {
        let socket: Box<dyn Socket> = match (address, timeout) {
            (Address::Unix(path), _) => Box::new(UnixStream::connect(path)?),
            (Address::Tcp(address), None) => Box::new(TcpStream::connect(address)?),
            (Address::Tcp(address), Some(timeout)) => Box::new(TcpStream::connect_timeout(address, timeout)?),
        };
        rustix::io::ioctl_fionbio(socket.as_fd(), true)?;
        let chunk = vec![0; READ_BYTES];
        Ok(Self { socket, tls: None, timeout, output: BytesMut::new(), input: BytesMut::new(), chunk })
    }

    /// Returns whether the server offers TLS.
    pub(super) fn request_tls(&mut self) -> io::Result<bool> {
        frontend::ssl_request(&mut self.output);
        self.flush()?;
        while self.input.is_empty() {
            self.wait(PollFlags::IN)?;
        }
        // Any further bytes came before the handshake, and must not pass for encrypted ones.
        match self.input.split()[..] {
            [b'S'] => Ok(true),
            [b'N'] => Ok(false),
            _ => Err(io::Error::other(
                "the response is not that of a PostgreSQL server that accepts connections",
            )),
        }
    }

    pub(super) fn handshake(&mut self, tls: ClientConnection) -> io::Result<()> {
        self.tls = Some(tls);
        loop {
            self.flush()?;
            if !self.tls.as_ref().is_some_and(|tls| tls.is_handshaking()) {
                return Ok(());
            }
            self.wait(PollFlags::IN)?;
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        let output = self.output.split();
        let mut rest = &output[..];
        loop {
            let written = match &mut self.tls {
                Some(tls) if tls.wants_write() => tls.write_tls(&mut self.socket).map(|_| 0),
                _ if rest.is_empty() => return Ok(()),
                Some(tls) => tls.writer().write(rest),
                None => self.socket.write(rest),
            };
            match written {
                Ok(bytes) => rest = &rest[bytes..],
                Err(error) if is_not_ready(&error) => self.wait(PollFlags::IN | PollFlags::OUT)?,
                Err(error) => return Err(error),
            }
        }
    }

    pub(super) fn receive(&mut self) -> io::Result<Message> {
        loop {
            if let Some(message) = Message::parse(&mut self.input)? {
                return Ok(message);
            }
            self.wait(PollFlags::IN)?;
        }
    }

    /// Returns a message if one has arrived.
    pub(super) fn try_receive(&mut self) -> io::Result<Option<Message>> {
        if let Some(message) = Message::parse(&mut self.input)? {
            return Ok(Some(message));
        }
        self.read()?;
        Message::parse(&mut self.input)
    }

    /// Waits for one of the events, and reads what has arrived.
    fn wait(&mut self, events: PollFlags) -> io::Result<()> {
        let timeout = self.timeout.and_then(|it| Timespec::try_from(it).ok());
        match rustix::event::poll(
            &mut [PollFd::from_borrowed_fd(self.socket.as_fd(), events)],
            timeout.as_ref(),
        ) {
            Ok(0) => Err(io::Error::new(ErrorKind::TimedOut, "the server has not responded in time")),
            Ok(_) | Err(rustix::io::Errno::INTR) => self.read(),
            Err(error) => Err(error.into()),
        }
    }

    fn read(&mut self) -> io::Result<()> {
        let read = match &mut self.tls {
            Some(tls) => tls.read_tls(&mut self.socket),
            None => self.socket.read(&mut self.chunk),
        };
        match (read, &mut self.tls) {
            (Err(error), _) if is_not_ready(&error) => {}
            (Err(error), _) => return Err(error),
            (Ok(0), _) => return Err(closed()),
            (Ok(bytes), None) => self.input.extend_from_slice(&self.chunk[..bytes]),
            (Ok(_), Some(tls)) => {
                tls.process_new_packets().map_err(io::Error::other)?;
                while let Ok(bytes @ 1..) = tls.reader().read(&mut self.chunk) {
                    self.input.extend_from_slice(&self.chunk[..bytes]);
                }
            }
        }
        Ok(())
    }
}
