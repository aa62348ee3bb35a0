//! A stand-in for the list of public certificate authorities.
//!
//! The MySQL driver trusts that list in addition to `ssl-ca`, and has no option against it. MySQL's `VERIFY_CA` does not
//! compare the host's name, so the owner of any public certificate could pose as the server.

use rustls_pki_types::{Der, TrustAnchor};

/// An authority without a key, which verifies nothing. The driver refuses an empty list, even if it checks no certificate.
pub const TLS_SERVER_ROOTS: &[TrustAnchor<'static>] = &[TrustAnchor {
    subject: Der::from_slice(&[]),
    subject_public_key_info: Der::from_slice(&[]),
    name_constraints: None,
}];
