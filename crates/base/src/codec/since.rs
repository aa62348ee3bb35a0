//! Fields and variants added by a later format version.
//!
//! serde passes no context to a field, so the current version is kept in a thread-local while one value is
//! encoded or decoded. Nothing else reads it: the same value and version always produce the same bytes.

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

thread_local! {
    /// The version that is written or read, and the oldest one that can represent the values written so far.
    static CURRENT: Cell<(u8, Option<u8>)> = const { Cell::new((super::VERSION, None)) };
}

/// The return value of the closure passed to [`with_version`].
pub(super) trait CodecOutput {
    /// The return value of [`with_version`].
    type Output;
    fn into_output(self, missing: Option<u8>) -> Self::Output;
}

/// Encoding returns the required version if the current one was too old.
impl CodecOutput for () {
    type Output = Option<u8>;
    fn into_output(self, missing: Option<u8>) -> Option<u8> {
        missing
    }
}

impl<T, E> CodecOutput for Result<T, E> {
    type Output = Self;
    fn into_output(self, _: Option<u8>) -> Self {
        self
    }
}

/// Writes or reads one value in a version.
pub(super) fn with_version<O: CodecOutput>(version: u8, work: impl FnOnce() -> O) -> O::Output {
    let before = CURRENT.replace((version, None));
    let outcome = work();
    let (_, missing) = CURRENT.replace(before);
    outcome.into_output(missing)
}

/// Records that the value being encoded requires at least `version`.
pub fn require_version(version: u8) {
    let (current, missing) = CURRENT.get();
    if current < version {
        CURRENT.set((current, missing.max(Some(version))));
    }
}

/// Marks a field or variant that version `N` added.
///
/// As `#[serde(with = "Since::<N>")]` on a field: an older version does not have the field, and it is read as
/// its default. As the type of a field `since` in a new variant: no older version holds the variant. Takes no
/// bytes itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Since<const N: u8>;

impl<const N: u8> Since<N> {
    /// Writes a field that version `N` added.
    ///
    /// # Errors
    /// Any serializer error.
    pub fn serialize<T: Serialize + Default + PartialEq, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        if CURRENT.get().0 >= N {
            return value.serialize(serializer);
        }
        if *value != T::default() {
            require_version(N);
        }
        serializer.serialize_unit()
    }

    /// Reads a field that version `N` added.
    ///
    /// # Errors
    /// Any deserializer error.
    pub fn deserialize<'de, T: Deserialize<'de> + Default, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        if CURRENT.get().0 >= N { T::deserialize(deserializer) } else { Ok(T::default()) }
    }
}

impl<const N: u8> Serialize for Since<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        require_version(N);
        serializer.serialize_unit()
    }
}

impl<'de, const N: u8> Deserialize<'de> for Since<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if CURRENT.get().0 >= N {
            return <()>::deserialize(deserializer).map(|()| Self);
        }
        Err(serde::de::Error::custom(format_args!("this variant requires format version {N}")))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{OLDEST, VERSION, decode, encode};
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        name: String,
        inner: Vec<Old>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old(u8);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        name: String,
        inner: Vec<New>,
        #[serde(with = "Since::<VERSION>")]
        added: Option<u32>,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New(u8, #[serde(with = "Since::<VERSION>")] bool);

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Grown {
        Old(u8),
        New { at: u8, since: Since<VERSION> },
    }

    fn after(inner: New, added: Option<u32>) -> After {
        After { name: "n".into(), inner: vec![New(1, false), inner], added }
    }

    #[test]
    fn values_of_an_older_version_round_trip_unchanged() {
        let before = encode(&Before { name: "n".into(), inner: vec![Old(1), Old(2)] });
        let read: After = decode::<_, 64>("value", &before).expect("it reads");
        assert_eq!(read, after(New(2, false), None));
        assert_eq!(encode(&read), before);
    }

    #[test]
    fn a_value_that_needs_the_newer_version_is_written_in_it() {
        for value in [after(New(2, true), None), after(New(2, false), Some(0))] {
            let bytes = encode(&value);
            assert_eq!(bytes[0], VERSION);
            assert_eq!(decode::<After, 64>("value", &bytes), Ok(value));
        }
    }

    #[test]
    fn a_new_variant_is_never_in_an_older_version() {
        assert_eq!(encode(&Grown::Old(3))[0], OLDEST);
        let mut bytes = encode(&Grown::New { at: 3, since: Since });
        assert_eq!((bytes[0], bytes.len()), (VERSION, 3));
        assert_eq!(decode::<Grown, 64>("value", &bytes), Ok(Grown::New { at: 3, since: Since }));
        bytes[0] = OLDEST;
        let error = decode::<Grown, 64>("value", &bytes).expect_err("it had no such variant");
        assert!(error.to_string().contains("requires format version"), "{error}");
    }
}
