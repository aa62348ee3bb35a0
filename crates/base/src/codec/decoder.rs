//! Connects serde to bincode's decoder, for input of any size.
//!
//! bincode's own adapter allocates the length that a string claims before it reads the string. Its only guard is a fixed
//! limit on the whole value, which would make a large state unreadable.
//!
//! Invariant: memory is allocated only for bytes that the input has.

use std::borrow::Cow;
use std::io::Read;

use bincode::Decode;
use bincode::config::{Configuration, standard};
use bincode::de::read::Reader;
use bincode::de::{Decoder as _, DecoderImpl};
use bincode::error::DecodeError;
use serde::Deserializer;
use serde::de::value::U32Deserializer;
use serde::de::{DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

type Decoded<T> = Result<T, DecodeError>;

/// The bytes that remain to be decoded.
pub(super) enum Input<'a> {
    Slice(&'a [u8]),
    Stream(&'a mut dyn Read),
}

impl<'a> Input<'a> {
    #[inline]
    fn take(&mut self, length: usize) -> Decoded<Cow<'a, [u8]>> {
        let taken = match self {
            Self::Slice(rest) => rest.split_off(..length).map(Cow::Borrowed),
            Self::Stream(stream) => {
                let mut bytes = Vec::new();
                let read = stream.take(length as u64).read_to_end(&mut bytes);
                read.is_ok_and(|read| read == length).then_some(Cow::Owned(bytes))
            }
        };
        taken.ok_or(DecodeError::UnexpectedEnd { additional: length })
    }
}

impl Reader for Input<'_> {
    #[inline]
    fn read(&mut self, bytes: &mut [u8]) -> Decoded<()> {
        let read = match self {
            Self::Slice(rest) => rest.read_exact(bytes),
            Self::Stream(stream) => stream.read_exact(bytes),
        };
        read.map_err(|_| DecodeError::UnexpectedEnd { additional: bytes.len() })
    }

    #[inline]
    fn peek_read(&mut self, length: usize) -> Option<&[u8]> {
        match self {
            Self::Slice(rest) => rest.get(..length),
            Self::Stream(_) => None,
        }
    }

    #[inline]
    fn consume(&mut self, length: usize) {
        if let Self::Slice(rest) = self {
            *rest = &rest[length..];
        }
    }
}

pub(super) struct Decoder<'a>(DecoderImpl<Input<'a>, Configuration, ()>);

impl<'a> Decoder<'a> {
    pub(super) fn new(input: Input<'a>) -> Self {
        Self(DecoderImpl::new(input, standard(), ()))
    }

    pub(super) fn is_at_end(&mut self) -> bool {
        self.0.reader().take(1).is_err()
    }

    #[inline]
    fn bytes(&mut self) -> Decoded<Cow<'a, [u8]>> {
        let length = usize::decode(&mut self.0)?;
        self.0.reader().take(length)
    }
}

macro_rules! primitives {
    ($($deserialize:ident $visit:ident,)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
            visitor.$visit(Decode::decode(&mut self.0)?)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Decoder<'_> {
    type Error = DecodeError;

    primitives! {
        deserialize_bool visit_bool, deserialize_char visit_char,
        deserialize_u8 visit_u8, deserialize_u16 visit_u16, deserialize_u32 visit_u32,
        deserialize_u64 visit_u64, deserialize_u128 visit_u128,
        deserialize_i8 visit_i8, deserialize_i16 visit_i16, deserialize_i32 visit_i32,
        deserialize_i64 visit_i64, deserialize_i128 visit_i128,
        deserialize_f32 visit_f32, deserialize_f64 visit_f64,
    }

    serde::forward_to_deserialize_any! { identifier ignored_any }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Decoded<V::Value> {
        Err(DecodeError::Other("the encoding does not describe its types"))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_str(str::from_utf8(&self.bytes()?).map_err(|inner| DecodeError::Utf8 { inner })?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_bytes(&self.bytes()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_byte_buf(self.bytes()?.into_owned())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        if bool::decode(&mut self.0)? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Decoded<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Decoded<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left: usize::decode(&mut self.0)?, decoder: self })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Decoded<V::Value> {
        visitor.visit_map(Items { left: usize::decode(&mut self.0)?, decoder: self })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left, decoder: self })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        left: usize,
        visitor: V,
    ) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left, decoder: self })
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, fields: &[&str], visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left: fields.len(), decoder: self })
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Decoded<V::Value> {
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> EnumAccess<'de> for &mut Decoder<'_> {
    type Error = DecodeError;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Decoded<(S::Value, Self)> {
        let index = U32Deserializer::<DecodeError>::new(u32::decode(&mut self.0)?);
        Ok((seed.deserialize(index)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Decoder<'_> {
    type Error = DecodeError;

    fn unit_variant(self) -> Decoded<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Decoded<S::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left, decoder: self })
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: &[&str], visitor: V) -> Decoded<V::Value> {
        visitor.visit_seq(Items { left: fields.len(), decoder: self })
    }
}

/// The fields of a struct, or the items of a collection. serde caps what it allocates for their claimed number.
struct Items<'d, 'a> {
    decoder: &'d mut Decoder<'a>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_, '_> {
    type Error = DecodeError;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        // `?` and `map` would each compile more functions for every one of a thousand types.
        match seed.deserialize(&mut *self.decoder) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(error),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Items<'_, '_> {
    type Error = DecodeError;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<Option<S::Value>> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Decoded<S::Value> {
        seed.deserialize(&mut *self.decoder)
    }
}
