//! Searches an attempt's artifacts for its secrets, in the encodings that masking recognizes.
//!
//! A match fails the attempt, so it takes more than a mask does: a whole value, or a long line of one. A short line
//! such as `apiVersion: v1` is in many harmless files, and so is a prefix.
//!
//! Invariants: time is linear in the file, and memory does not depend on its size. The result does not depend on how
//! the file is split.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use escapement_domain::tasks::action::Action;

use super::automaton::{Automaton, Pattern};
use super::public_start::public_bytes;
use super::stream::MaskedStream;
use super::{VALUE_BYTES_MIN, trimmed};
use crate::run_for_tenant;

/// Length of the shortest line that stands for its whole value, which may be indented or have other line ends in a file.
const LINE_BYTES_MIN: usize = 32;

/// The secrets that an attempt's artifacts must not contain. The default has none. Cloning is cheap.
#[derive(Clone, Default)]
pub(crate) struct SecretSearch(Option<Arc<Secrets>>);

struct Secrets {
    tenant: String,
    automaton: Arc<Automaton>,
    /// By the labels of the patterns.
    names: Vec<String>,
    /// The bytes that are in no value and in no encoding of one, so that no match crosses them.
    is_separator: [bool; 256],
    shortest_bytes: usize,
}

impl SecretSearch {
    /// For the secrets, by name, that the action does not list in `secrets_in_artifacts`.
    pub(crate) fn new(tenant: &str, action: &Action, secrets: &[(String, String)]) -> Self {
        let declared = action.secrets_in_artifacts();
        let mut patterns = BTreeMap::new();
        let mut names = Vec::new();
        for (name, value) in secrets {
            if value.len() < VALUE_BYTES_MIN || declared.contains(name) {
                continue;
            }
            let lines =
                value.lines().map(str::trim).filter(|it| it.len() >= public_bytes(it) + LINE_BYTES_MIN);
            for text in lines.chain([trimmed(value)]) {
                patterns
                    .insert(text, Pattern { text, prefix_bytes_min: text.len(), label: names.len() as u32 });
            }
            names.push(name.clone());
        }
        let Some(shortest_bytes) = patterns.keys().map(|text| text.len()).min() else {
            return Self::default();
        };

        let mut is_separator = [true; 256];
        let of_encodings = (b' '..=b'~').chain(*b"\t\r\n");
        for byte in of_encodings.chain(patterns.keys().flat_map(|text| text.bytes())) {
            is_separator[usize::from(byte)] = false;
        }
        let automaton = Arc::new(Automaton::new(&Vec::from_iter(patterns.into_values())));
        Self(Some(Arc::new(Secrets {
            tenant: tenant.to_owned(),
            automaton,
            names,
            is_separator,
            shortest_bytes,
        })))
    }

    /// Starts searching a file, unless there is nothing to find.
    pub(crate) fn file(&self) -> Option<FileSearch> {
        let secrets = self.0.clone()?;
        Some(FileSearch { stream: MaskedStream::new(Some(secrets.automaton.clone())), secrets })
    }
}

/// The search in one file. Its errors are the name of a secret that the file contains.
pub(crate) struct FileSearch {
    secrets: Arc<Secrets>,
    stream: MaskedStream,
}

impl FileSearch {
    /// Takes the next bytes on another thread, because the caller's serves other tenants.
    pub(crate) async fn next(mut self, bytes: Bytes) -> Result<Self, String> {
        let secrets = self.secrets.clone();
        run_for_tenant(&secrets.tenant, move || self.push(&bytes).map(|()| self)).await
    }

    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), String> {
        let Secrets { is_separator, shortest_bytes, .. } = &*self.secrets;
        let mut discarded = Vec::new();
        let mut end = 0;
        for piece in bytes.split_inclusive(|byte| is_separator[usize::from(*byte)]) {
            let is_at_border = end == 0 || end + piece.len() == bytes.len();
            end += piece.len();
            // No encoding shortens a value. This skips nearly all of a binary file.
            if is_at_border || piece.len() > *shortest_bytes {
                self.stream.push(piece, &mut discarded);
                discarded.clear();
            }
        }
        self.verdict()
    }

    pub(crate) fn finish(mut self) -> Result<(), String> {
        self.stream.end_escapes();
        self.verdict()
    }

    fn verdict(&self) -> Result<(), String> {
        self.stream.first_label().map_or(Ok(()), |label| Err(self.secrets.names[label as usize].clone()))
    }
}
