//! Port allocation.
//!
//! Ports are below the ephemeral range, so that a killed node finds its port still free when it restarts.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use super::reservation::reserve;

const FIRST_PORT: u16 = 12_000;
/// Ports are reserved in blocks, because each reservation takes a file descriptor.
const BLOCK_PORTS: u16 = 32;
const BLOCKS: u16 = 600;

static UNUSED_PORTS: Mutex<Range<u16>> = Mutex::new(0..0);

/// Returns a port that is free on loopback, and that no other running test was given.
pub(crate) fn free_port() -> u16 {
    let mut unused = UNUSED_PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = unused.find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok()) {
            return port;
        }
        let first = FIRST_PORT + reserve("port block", BLOCKS) * BLOCK_PORTS;
        *unused = first..first + BLOCK_PORTS;
    }
}
