//! Pagination cursors: opaque to clients, and valid only for the list that issued them.
//!
//! A cursor holds the position where a page ended and a digest of what was listed, so a cursor from another
//! list, tenant or filter is rejected instead of misread. This guards against mistakes, not forgery: a forged
//! cursor can only name a position in a list that its holder may read anyway.

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_responses::List;
use sha2::{Digest as _, Sha256};

use super::request::Parameters;

/// Bytes of the digest.
const DIGEST_BYTES: usize = 8;
/// Maximum length of a position in bytes.
const POSITION_BYTES_MAX: usize = 1_100;

/// The identity of a list, to which its cursors are bound.
#[derive(Clone, Debug)]
pub(crate) struct Listing(Sha256);

impl Listing {
    /// A list of a tenant.
    pub(crate) fn new(name: &str, tenant: &str) -> Self {
        Self(Sha256::new()).filtered(name).filtered(tenant)
    }

    /// Adds a filter to the list's identity.
    #[must_use]
    pub(crate) fn filtered(mut self, filter: &str) -> Self {
        self.0.update((filter.len() as u64).to_be_bytes());
        self.0.update(filter.as_bytes());
        self
    }

    /// Encodes a cursor.
    pub(crate) fn cursor(&self, position: &[u8]) -> String {
        let digest = self.digest(position);
        position.iter().chain(&digest).map(|byte| format!("{byte:02x}")).collect()
    }

    /// Decodes a cursor; `None` if it does not belong to this list.
    pub(crate) fn position<const BYTES: usize>(&self, cursor: &str) -> Option<[u8; BYTES]> {
        self.bytes(cursor)?.try_into().ok()
    }

    fn bytes(&self, cursor: &str) -> Option<Vec<u8>> {
        let text = cursor.as_bytes();
        let allowed = 2 * DIGEST_BYTES..=2 * (POSITION_BYTES_MAX + DIGEST_BYTES);
        if !allowed.contains(&text.len()) || !text.len().is_multiple_of(2) {
            return None;
        }
        let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
        let bytes: Option<Vec<u8>> =
            text.chunks(2).map(|pair| Some(digit(pair[0])? << 4 | digit(pair[1])?)).collect();
        let mut position = bytes?;
        let digest = position.split_off(position.len() - DIGEST_BYTES);
        (digest == self.digest(&position)).then_some(position)
    }

    /// Reads `limit` and `cursor` for a list that is ordered by name.
    pub(crate) fn page(self, parameters: &mut Parameters) -> Page {
        let limit = parameters.limit();
        let after = parameters.cursor(|text| String::from_utf8(self.bytes(text)?).ok());
        Page { listing: self, after, limit }
    }

    fn digest(&self, position: &[u8]) -> [u8; DIGEST_BYTES] {
        let full = self.0.clone().chain_update(position).finalize();
        let mut digest = [0; DIGEST_BYTES];
        digest.copy_from_slice(&full[..DIGEST_BYTES]);
        digest
    }
}

/// A page request for a list that is ordered by name.
pub(crate) struct Page {
    listing: Listing,
    after: Option<String>,
    limit: usize,
}

impl Page {
    /// The name after which the page begins.
    pub(crate) fn after(&self) -> Option<&str> {
        self.after.as_deref()
    }

    /// The page size.
    pub(crate) fn limit(&self) -> usize {
        self.limit
    }

    /// The cursor of the page that begins after a name.
    pub(crate) fn cursor(&self, name: &str) -> String {
        self.listing.cursor(name.as_bytes())
    }

    /// Sorts a complete list by name and returns this page of it.
    pub(crate) fn of<T>(&self, whole: Vec<T>, name: impl Fn(&T) -> String) -> List<T> {
        let mut named: Vec<(String, T)> = whole.into_iter().map(|item| (name(&item), item)).collect();
        named.retain(|(name, _)| self.after().is_none_or(|after| name.as_str() > after));
        named.shared_sort_by(|(left, _), (right, _)| left.cmp(right));
        let more = named.len() > self.limit;
        named.truncate(self.limit);
        let next_cursor = named.last().filter(|_| more).map(|(name, _)| self.cursor(name));
        List { items: named.into_iter().map(|(_, item)| item).collect(), next_cursor }
    }
}

/// Decodes the scheduled time and the task from a cursor.
pub(crate) fn occurrence_position(bytes: [u8; 24]) -> (Timestamp, TaskId) {
    let mut at = [0; 8];
    let mut task = [0; 16];
    at.copy_from_slice(&bytes[..8]);
    task.copy_from_slice(&bytes[8..]);
    (Timestamp(i64::from_be_bytes(at)), TaskId(u128::from_be_bytes(task)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_valid_only_for_its_list() {
        let list = Listing::new("tasks", "acme").filtered("active");
        let cursor = list.cursor(&7_u64.to_be_bytes());
        assert_eq!(list.position::<8>(&cursor), Some(7_u64.to_be_bytes()));
        assert_eq!(list.position::<16>(&cursor), None);
        assert_eq!(Listing::new("tasks", "acme").position::<8>(&cursor), None);
        assert_eq!(Listing::new("tasks", "other").filtered("active").position::<8>(&cursor), None);
        assert_eq!(Listing::new("executions", "acme").filtered("active").position::<8>(&cursor), None);
    }

    #[test]
    fn a_malformed_cursor_is_rejected() {
        let list = Listing::new("tasks", "acme");
        let cursor = list.cursor(&7_u64.to_be_bytes());
        let changed = format!("1{}", &cursor[1..]);
        let short = &cursor[..cursor.len() - 2];
        for wrong in ["", "x", "zz", "é", changed.as_str(), short, &"é".repeat(16)] {
            assert_eq!(list.position::<8>(wrong), None, "{wrong}");
        }
    }
}
