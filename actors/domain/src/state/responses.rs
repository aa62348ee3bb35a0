//! Remembered responses in their compact form: there is one for each request of the last hour.
//!
//! An entry has a fixed size, and the response to a start fits into it. There is no index by time, because one scan a minute costs no
//! more than searching for each expired entry.

use std::fmt;
use std::sync::Arc;

use escapement_base::chunked_list::ChunkedList;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use serde::de::{SeqAccess, Visitor};
use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::messages::response::CommandResponse;
use crate::state::footprint::{Tally, account};

const INLINE_BYTES: usize = 30;
/// What an entry counts in its tenant's account, with the unused space of its chunk.
const ENTRY_BYTES: usize = 96;

/// A command's id, or the hash of an idempotency key. A `u128` would pad the entry.
pub(crate) type RequestId = (u64, u64);

/// One remembered response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: RequestId,
    pub(crate) tenant: TenantId,
    /// The time from which its window counts.
    pub(crate) at: Timestamp,
    /// The start of the digest of a request with a key.
    pub(crate) digest: u64,
    pub(crate) is_lease: bool,
    pub(crate) response: Encoded,
}

const _: () = assert!(size_of::<Entry>() == 72);

impl Entry {
    fn place(&self) -> (RequestId, TenantId) {
        (self.id, self.tenant)
    }

    fn bytes(&self) -> usize {
        let Self { id: _, tenant: _, at: _, digest: _, is_lease: _, response } = self;
        match response {
            Encoded::Inline { .. } => ENTRY_BYTES,
            Encoded::Shared(bytes) => ENTRY_BYTES + bytes.len(),
        }
    }
}

/// An encoded response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Encoded {
    Inline {
        /// How many of the bytes are used.
        length: u8,
        /// The encoding, and padding after it.
        bytes: [u8; INLINE_BYTES],
    },
    Shared(Arc<[u8]>),
}

impl Encoded {
    pub(crate) fn new(bytes: &[u8]) -> Self {
        let mut inline = [0; INLINE_BYTES];
        let Some(start) = inline.get_mut(..bytes.len()) else { return Self::Shared(bytes.into()) };
        start.copy_from_slice(bytes);
        Self::Inline { length: bytes.len() as u8, bytes: inline }
    }

    fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Self::Shared(bytes) => bytes,
        }
    }

    /// An unreadable response still prevents the request from being applied again.
    pub(crate) fn decode(&self) -> CommandResponse {
        CommandResponse::decode(self.as_bytes())
            .unwrap_or_else(|error| super::ClusterState::refuse_unreadable(0, &error))
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_bytes())
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::tasks::sealed::read_bytes(deserializer).map(|bytes| Self::new(&bytes))
    }
}

/// Entries by id and tenant. A copy shares them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Responses {
    entries: ChunkedList<Entry>,
    pub(crate) held: Tally,
}

account! {
    Responses {
        counted: held;
        free: entries = "`held` counts them";
    }
}

impl Responses {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The entry of a tenant, or of any.
    pub(crate) fn get(&self, id: RequestId, tenant: Option<TenantId>) -> Option<&Entry> {
        let place = (id, tenant.unwrap_or(TenantId(0)));
        let next = self.entries.iter_from(move |it| it.place() < place).next()?;
        (next.id == id && tenant.is_none_or(|tenant| tenant == next.tenant)).then_some(next)
    }

    pub(crate) fn put(&mut self, entry: Entry) {
        let place = entry.place();
        let replaced = self.entries.remove(|it| it.place() < place, |it| it.place() == place);
        self.held.replace(entry.tenant, replaced.map_or(0, |it| it.bytes()), entry.bytes());
        self.entries.insert(entry, |it| it.place() < place);
    }

    pub(crate) fn retain(&mut self, is_kept: &dyn Fn(&Entry) -> bool) {
        self.entries.retain(is_kept, |removed| self.held.remove(removed.tenant, removed.bytes()));
    }

    pub(crate) fn set_back(&mut self, back: &dyn Fn(Timestamp) -> Timestamp) {
        self.entries =
            ChunkedList::from_sorted(self.iter().map(|it| Entry { at: back(it.at), ..it.clone() }));
    }
}

impl PartialEq for Responses {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Responses {}

impl Serialize for Responses {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.iter().count()))?;
        self.iter().try_for_each(|entry| list.serialize_element(entry))?;
        list.end()
    }
}

impl<'de> Deserialize<'de> for Responses {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Entries;
        impl<'de> Visitor<'de> for Entries {
            type Value = Responses;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("remembered responses")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Responses, A::Error> {
                let mut responses = Responses::default();
                while let Some(entry) = list.next_element()? {
                    responses.put(entry);
                }
                Ok(responses)
            }
        }
        deserializer.deserialize_seq(Entries)
    }
}
