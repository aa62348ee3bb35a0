//! The enums whose later variants are stored under two indexes.
//!
//! Most enums store the index of a variant, and then its fields. Those in the table below do so only for their first
//! variants. Every later one is stored as the number of those, its index among the later ones, and then its fields.
//!
//! These enums derive their code with `#[serde(remote = "Self")]`, which makes it a pair of inherent functions that count
//! all variants in one row. The traits are implemented here, and convert the indexes. Nothing else may call those functions.

use std::cmp::Ordering;
use std::fmt;

use serde::de::value::U32Deserializer;
use serde::de::{DeserializeSeed, EnumAccess, Error as _, VariantAccess, Visitor};
use serde::ser::{Error as _, Impossible, SerializeStructVariant, SerializeTupleVariant};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! later_variants {
    ($($type:ty => $first_later:literal,)*) => {$(
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, inner: S) -> Result<S::Ok, S::Error> {
                Self::serialize(self, TwoIndexes { inner, first_later: $first_later })
            }
        }

        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(inner: D) -> Result<Self, D::Error> {
                Self::deserialize(TwoIndexes { inner, first_later: $first_later })
            }
        }
    )*};
}

// The index of each enum's first later variant. These numbers are stored, so they never change.
later_variants! {
    crate::messages::command::Request => 74,
    crate::messages::event::Event => 63,
    crate::messages::response::Rejection => 56,
    crate::messages::response::Accepted => 16,
    crate::messages::event::SkipReason => 19,
    crate::monitoring::incident::IncidentKind => 13,
    crate::monitoring::incident::IncidentEvent => 17,
    crate::tasks::scheduling_rules::Requirement => 8,
}

/// Wraps a serializer or a deserializer for one enum. Its fields get the inner one.
struct TwoIndexes<T> {
    inner: T,
    first_later: u32,
}

const ONLY_ENUMS: &str = "only an enum has later variants";

/// The methods that the derived code of an enum never calls.
macro_rules! unsupported {
    ($($method:ident $(<$value:ident>)? ($($argument:ty),*) -> $output:ty;)*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(self, $(_: $argument),*) -> Result<$output, S::Error> {
            Err(S::Error::custom(ONLY_ENUMS))
        }
    )*};
}

/// Writes the second index as a first field, which has the same bytes as the index of a nested enum.
impl<S: Serializer> Serializer for TwoIndexes<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeTupleVariant = S::SerializeTupleVariant;
    type SerializeStructVariant = S::SerializeStructVariant;
    type SerializeSeq = Impossible<S::Ok, S::Error>;
    type SerializeTuple = Impossible<S::Ok, S::Error>;
    type SerializeTupleStruct = Impossible<S::Ok, S::Error>;
    type SerializeMap = Impossible<S::Ok, S::Error>;
    type SerializeStruct = Impossible<S::Ok, S::Error>;

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        match index.checked_sub(self.first_later) {
            None => self.inner.serialize_unit_variant(name, index, variant),
            Some(second) => self.inner.serialize_newtype_variant(name, self.first_later, variant, &second),
        }
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        if index < self.first_later {
            return self.inner.serialize_newtype_variant(name, index, variant, value);
        }
        let mut fields = self.serialize_tuple_variant(name, index, variant, 1)?;
        fields.serialize_field(value)?;
        fields.end()
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<S::SerializeTupleVariant, S::Error> {
        let Some(second) = index.checked_sub(self.first_later) else {
            return self.inner.serialize_tuple_variant(name, index, variant, length);
        };
        let mut fields = self.inner.serialize_tuple_variant(name, self.first_later, variant, length + 1)?;
        fields.serialize_field(&second)?;
        Ok(fields)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<S::SerializeStructVariant, S::Error> {
        let Some(second) = index.checked_sub(self.first_later) else {
            return self.inner.serialize_struct_variant(name, index, variant, length);
        };
        let mut fields = self.inner.serialize_struct_variant(name, self.first_later, variant, length + 1)?;
        fields.serialize_field("index", &second)?;
        Ok(fields)
    }

    unsupported! {
        serialize_bool(bool) -> S::Ok; serialize_char(char) -> S::Ok;
        serialize_u8(u8) -> S::Ok; serialize_u16(u16) -> S::Ok; serialize_u32(u32) -> S::Ok; serialize_u64(u64) -> S::Ok;
        serialize_i8(i8) -> S::Ok; serialize_i16(i16) -> S::Ok; serialize_i32(i32) -> S::Ok; serialize_i64(i64) -> S::Ok;
        serialize_f32(f32) -> S::Ok; serialize_f64(f64) -> S::Ok;
        serialize_str(&str) -> S::Ok; serialize_bytes(&[u8]) -> S::Ok;
        serialize_none() -> S::Ok; serialize_some<T>(&T) -> S::Ok;
        serialize_unit() -> S::Ok; serialize_unit_struct(&str) -> S::Ok;
        serialize_newtype_struct<T>(&str, &T) -> S::Ok;
        serialize_seq(Option<usize>) -> Self::SerializeSeq;
        serialize_tuple(usize) -> Self::SerializeTuple;
        serialize_tuple_struct(&str, usize) -> Self::SerializeTupleStruct;
        serialize_map(Option<usize>) -> Self::SerializeMap;
        serialize_struct(&str, usize) -> Self::SerializeStruct;
    }
}

/// Reads the later variants as a nested enum, which stands in the place of the first of them.
impl<'de, D: Deserializer<'de>> Deserializer<'de> for TwoIndexes<D> {
    type Error = D::Error;

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        derived: V,
    ) -> Result<V::Value, D::Error> {
        let Self { inner, first_later } = self;
        let visitor = FirstIndex(SecondIndex { name, variants, first_later, derived });
        inner.deserialize_enum(name, &variants[..=first_later as usize], visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, D::Error> {
        Err(D::Error::custom(ONLY_ENUMS))
    }

    serde::forward_to_deserialize_any! { f32 f64 }
    serde::forward_to_deserialize_any! {
        bool char u8 u16 u32 u64 i8 i16 i32 i64 str string bytes byte_buf option unit unit_struct newtype_struct
        seq tuple tuple_struct map struct identifier ignored_any
    }
}

/// Reads the index that every variant has.
struct FirstIndex<V>(SecondIndex<V>);

impl<'de, V: Visitor<'de>> Visitor<'de> for FirstIndex<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    #[inline]
    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        let (index, fields) = access.variant::<u32>()?;
        match index.cmp(&self.0.first_later) {
            Ordering::Less => self.0.derived.visit_enum(Variant { index, fields }),
            Ordering::Equal => fields.newtype_variant_seed(self.0),
            Ordering::Greater => {
                Err(A::Error::custom(format_args!("{} has no variant {index}", self.0.name)))
            }
        }
    }
}

/// Reads the index that only a later variant has.
struct SecondIndex<V> {
    name: &'static str,
    variants: &'static [&'static str],
    first_later: u32,
    derived: V,
}

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for SecondIndex<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        deserializer.deserialize_enum(self.name, &self.variants[self.first_later as usize..], self)
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for SecondIndex<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.derived.expecting(formatter)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        let (second, fields) = access.variant::<u32>()?;
        self.derived.visit_enum(Variant { index: self.first_later.saturating_add(second), fields })
    }
}

/// A variant whose index has been read. Both visitors pass this one type, so the derived code is compiled only once.
struct Variant<A> {
    index: u32,
    fields: A,
}

impl<'de, A: VariantAccess<'de>> EnumAccess<'de> for Variant<A> {
    type Error = A::Error;
    type Variant = A;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, A), A::Error> {
        Ok((seed.deserialize(U32Deserializer::<A::Error>::new(self.index))?, self.fields))
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::{OLDEST, decode, decode_prefix, encode};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(remote = "Self")]
    enum Grown {
        Unit,
        Newtype(u8),
        Tuple(u8, u8),
        Struct { field: u8 },
        LaterUnit,
        LaterNewtype(u8),
        LaterTuple(u8, u8),
        LaterStruct { field: u8 },
    }

    later_variants! { Grown => 4, }

    #[test]
    fn only_later_variants_have_a_second_index() {
        for (value, body) in [
            (Grown::Unit, &[0][..]),
            (Grown::Newtype(7), &[1, 7]),
            (Grown::Tuple(7, 8), &[2, 7, 8]),
            (Grown::Struct { field: 7 }, &[3, 7]),
            (Grown::LaterUnit, &[4, 0]),
            (Grown::LaterNewtype(7), &[4, 1, 7]),
            (Grown::LaterTuple(7, 8), &[4, 2, 7, 8]),
            (Grown::LaterStruct { field: 7 }, &[4, 3, 7]),
        ] {
            let bytes = encode(&value);
            assert_eq!(&bytes[1..], body);
            assert_eq!(decode::<Grown, 64>("value", &bytes).as_ref(), Ok(&value));
            assert_eq!(decode_prefix("value", &bytes), Ok(value));
        }
    }

    #[test]
    fn an_unknown_index_is_refused() {
        for bytes in [&[OLDEST, 5, 7][..], &[OLDEST, 4, 4], &[OLDEST, 4, 252, 255, 255, 255, 255]] {
            assert!(decode::<Grown, 64>("value", bytes).is_err(), "{bytes:?}");
        }
    }
}
