//! The envelope around bodies that can hold secrets.
//!
//! Scheme 0 is plain text; other schemes are encrypted. Every record has had the envelope from the start, so
//! that bodies can be encrypted under a tenant's key, and deleted by deleting the key, without a new format.
//! Hash chains cover a digest of it.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use escapement_base::codec::{self, CodecError};
use escapement_base::footprint;
use escapement_base::footprint::allocation;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::definition::{Definition, DefinitionHeader};
use crate::encoding::capability::Capability;
use crate::messages::record::Hash;

/// Bytes of the longest body that shares an allocation: a longer one gains little, and would stay when it is
/// replaced.
const PACKED_BYTES_MAX: usize = 1_024;
/// What an envelope counts for in its `Arc`.
const ENVELOPE_BYTES: usize = 40;

/// A body in its envelope.
#[derive(Clone)]
pub struct Sealed {
    envelope: Arc<Envelope>,
    /// Where the body is among the bytes there, which may be those of [several](Sealed::pack).
    place: Range<u32>,
}

footprint! {
    Sealed, 16 {
        estimated: place = ENVELOPE_BYTES + allocation(place.len());
        free: envelope = "`place` is its share of it";
    }
}

// Every task holds one.
const _: () = assert!(size_of::<Sealed>() == 16);

/// The encoded form.
#[derive(Deserialize)]
struct Envelope {
    /// The encryption scheme; 0 is plain text.
    scheme: u8,
    /// The encryption key; 0 with scheme 0.
    key: u32,
    #[serde(deserialize_with = "read_bytes")]
    bytes: Box<[u8]>,
}

/// A borrowed view of one body.
#[derive(Debug, PartialEq, Serialize)]
struct View<'a> {
    scheme: u8,
    key: u32,
    #[serde(serialize_with = "write_bytes")]
    bytes: &'a [u8],
}

/// The same encoding as that of a list of bytes, copied at once.
fn write_bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

pub(crate) fn read_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<[u8]>, D::Error> {
    struct Bytes;
    impl Visitor<'_> for Bytes {
        type Value = Box<[u8]>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("bytes")
        }

        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Self::Value, E> {
            Ok(bytes.into())
        }
    }
    if deserializer.is_human_readable() {
        Box::deserialize(deserializer)
    } else {
        deserializer.deserialize_bytes(Bytes)
    }
}

impl From<Envelope> for Sealed {
    fn from(envelope: Envelope) -> Self {
        // Bodies are bounded by the size of a command.
        Self {
            place: 0..u32::try_from(envelope.bytes.len()).unwrap_or(u32::MAX),
            envelope: Arc::new(envelope),
        }
    }
}

impl Serialize for Sealed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.view().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Sealed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Envelope::deserialize(deserializer).map(Self::from)
    }
}

impl fmt::Debug for Sealed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Sealed").field(&self.view()).finish()
    }
}

impl PartialEq for Sealed {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.envelope, &other.envelope) && self.place == other.place
            || self.view() == other.view()
    }
}

impl Eq for Sealed {}

impl Sealed {
    /// Wraps plain-text bytes.
    #[must_use]
    pub fn in_clear(bytes: Vec<u8>) -> Self {
        Envelope { scheme: 0, key: 0, bytes: bytes.into() }.into()
    }

    /// Wraps bytes that were encrypted with `scheme`, which is not 0, under `key`.
    #[must_use]
    pub fn encrypted(scheme: u8, key: u32, bytes: Vec<u8>) -> Self {
        Envelope { scheme, key, bytes: bytes.into() }.into()
    }

    /// The scheme, key and bytes, if the body is encrypted.
    #[must_use]
    pub fn ciphertext(&self) -> Option<(u8, u32, &[u8])> {
        let View { scheme, key, bytes } = self.view();
        (scheme != 0).then_some((scheme, key, bytes))
    }

    /// A digest of the envelope and its body.
    #[must_use]
    pub fn digest(&self) -> Hash {
        let View { scheme, key, bytes } = self.view();
        Hash::of(&[&[scheme][..], &key.to_be_bytes(), bytes].concat())
    }

    /// Bytes of the body.
    #[must_use]
    pub fn size(&self) -> usize {
        self.place.len()
    }

    fn view(&self) -> View<'_> {
        let Envelope { scheme, key, bytes } = &*self.envelope;
        View { scheme: *scheme, key: *key, bytes: &bytes[self.place.start as usize..self.place.end as usize] }
    }

    /// Moves short plain-text bodies into one shared allocation, which lives as long as any of them. Their
    /// values do not change.
    pub(crate) fn pack<'a>(bodies: impl Iterator<Item = &'a mut Self>) {
        let fits = |body: &&mut Self| matches!(body.view(), View { scheme: 0, key: 0, bytes } if bytes.len() <= PACKED_BYTES_MAX);
        let bodies: Vec<_> = bodies.filter(fits).collect();
        let all = Self::in_clear(bodies.iter().map(|body| body.view().bytes).collect::<Vec<_>>().concat());
        let mut start = 0;
        for body in bodies {
            let place = start..start + (body.place.end - body.place.start);
            start = place.end;
            *body = Self { envelope: all.envelope.clone(), place };
        }
    }

    /// Wraps a definition in plain text.
    #[must_use]
    pub fn definition(definition: &Definition) -> Self {
        Self::in_clear(codec::encode(definition))
    }

    /// Serializes a definition's envelope in a format version at least as new as the definition's, so that
    /// any reader of the container can read the definition.
    pub(crate) fn serialize_definition<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok([version, ..]) = self.open() {
            codec::require_version(*version);
        }
        self.serialize(serializer)
    }

    /// False if a definition certainly does not use a capability. It reads only the format version.
    pub(crate) fn may_use(&self, capability: Capability) -> bool {
        matches!(self.open(), Ok([version, ..]) if capability.is_in(*version))
    }

    /// Decodes the definition in the envelope.
    ///
    /// # Errors
    /// [`CodecError`] if the envelope uses an unsupported scheme or holds something else.
    pub fn open_definition(&self) -> Result<Definition, CodecError> {
        codec::decode::<_, { codec::UNLIMITED }>("definition", self.open()?)
    }

    /// Decodes the leading fields of a definition.
    ///
    /// # Errors
    /// As [`Sealed::open_definition`].
    pub fn header(&self) -> Result<DefinitionHeader<'_>, CodecError> {
        codec::decode_prefix("definition", self.open()?)
    }

    /// The text in the envelope, if it can be opened and is one.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(self.open().ok()?).ok()
    }

    /// Returns the plain-text body.
    ///
    /// # Errors
    /// [`CodecError::UnknownVersion`] if the scheme is not plain text.
    pub fn open(&self) -> Result<&[u8], CodecError> {
        match self.view() {
            View { scheme: 0, bytes, .. } => Ok(bytes),
            View { scheme: found, .. } => Err(CodecError::UnknownVersion { what: "sealed body", found }),
        }
    }
}

#[cfg(test)]
mod tests {
    use escapement_schedule::trigger::Trigger;

    use super::*;
    use crate::tasks::action::{Action, Operation};
    use crate::tasks::definition::WorkKind;

    /// Envelopes are stored in logs and snapshots, so their bytes must not change, even if this release
    /// cannot open them.
    #[test]
    fn an_envelope_round_trips() {
        for (scheme, key) in [(0_u8, 0_u32), (0, 7), (1, 7)] {
            let bytes = codec::encode(&(scheme, key, &b"body"[..]));
            let sealed: Sealed = codec::decode::<_, 64>("body", &bytes).expect("an envelope");
            assert_eq!(codec::encode(&sealed), bytes);
            assert_eq!(sealed.open().ok(), (scheme == 0).then_some(&b"body"[..]));
        }
    }

    #[test]
    fn packed_bodies_are_written_as_they_were() {
        let clear = [vec![1, 2], Vec::new(), vec![3; 2_000], vec![4]].map(Sealed::in_clear);
        let before = [&clear[..], &[Sealed::encrypted(1, 7, vec![5])]].concat();
        let mut packed = before.clone();
        Sealed::pack(packed.iter_mut());
        assert_eq!(codec::encode(&packed), codec::encode(&before));
        assert_eq!(packed, before);
        assert_eq!(*packed[0].envelope.bytes, [1, 2, 4]);
    }

    #[test]
    fn the_header_is_a_prefix_of_the_definition() {
        let action = Action::Builtin { operation: Operation::Noop, parameters: None };
        let definition = Definition {
            description: "every night".into(),
            kind: WorkKind::Report,
            ..Definition::new("Grüße", Trigger::Manual, action)
        };
        let sealed = Sealed::definition(&definition);
        let expected =
            DefinitionHeader { name: "Grüße", description: "every night", kind: WorkKind::Report };
        assert_eq!(sealed.header().expect("a definition"), expected);
    }

    #[derive(Serialize)]
    struct Holder {
        #[serde(serialize_with = "Sealed::serialize_definition")]
        definition: Sealed,
    }

    #[test]
    fn a_container_has_at_least_the_version_of_its_definition() {
        for version in [codec::OLDEST, codec::VERSION] {
            let definition = Sealed::in_clear(vec![version]);
            assert_eq!(codec::encode(&Holder { definition })[0], version);
        }
    }
}
