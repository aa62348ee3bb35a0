//! A deserializer without input, which makes up one value of any type.
//!
//! The value depends only on the order and the types of the fields, and never on a name. Options are filled and
//! collections have one item, unless that would recurse. The caller chooses the variants.

use std::any::type_name;

use serde::Deserializer;
use serde::de::value::{Error, U32Deserializer};
use serde::de::{DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};

/// An enum that a value contains.
#[derive(Clone, Debug)]
pub(crate) struct Choice {
    /// Tells the enum from others of the same name.
    pub(crate) identity: String,
    pub(crate) name: &'static str,
    pub(crate) variants: &'static [&'static str],
    /// How many steps of the path lead to it.
    pub(crate) depth: usize,
    /// The named fields of the chosen variant.
    pub(crate) fields: &'static [&'static str],
}

/// The identity of an enum, and the variant that its next occurrence gets.
pub(crate) type Step = (String, u32);

#[derive(Debug, Default)]
pub(crate) struct Generator {
    /// In the order in which they apply. Every other enum gets its first variant.
    path: Vec<Step>,
    depth: usize,
    pub(crate) choices: Vec<Choice>,
    /// The name and the fields of each struct that has occurred.
    pub(crate) structs: Vec<(&'static str, &'static [&'static str])>,
    /// The options and collections that are being filled.
    open: Vec<&'static str>,
    leaves: u8,
}

impl Generator {
    pub(crate) fn new(path: &[Step]) -> Self {
        Self { path: path.to_vec(), ..Self::default() }
    }

    /// Neighbours get different values, so that a serializer that swaps them writes other bytes.
    fn next_leaf(&mut self) -> u8 {
        self.leaves = self.leaves % 4 + 1;
        self.leaves
    }

    /// Returns how many items a collection gets. `close` must follow.
    fn open(&mut self, collection: &'static str) -> usize {
        let items = usize::from(!self.open.contains(&collection));
        self.open.push(collection);
        items
    }

    fn close<T>(&mut self, value: T) -> T {
        self.open.pop();
        value
    }
}

/// Each number is too large for the next smaller type, so that the bytes show its width.
macro_rules! numbers {
    ($($deserialize:ident $visit:ident $type:ident $base:expr,)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($base + self.next_leaf() as $type)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Generator {
    type Error = Error;

    numbers! {
        deserialize_u8 visit_u8 u8 251, deserialize_i8 visit_i8 i8 -100,
        deserialize_u16 visit_u16 u16 1 << 9, deserialize_i16 visit_i16 i16 1 << 9,
        deserialize_u32 visit_u32 u32 1 << 17, deserialize_i32 visit_i32 i32 1 << 17,
        deserialize_u64 visit_u64 u64 1 << 33, deserialize_i64 visit_i64 i64 1 << 33,
        deserialize_u128 visit_u128 u128 1 << 65, deserialize_i128 visit_i128 i128 1 << 65,
        deserialize_f32 visit_f32 f32 0.5, deserialize_f64 visit_f64 f64 0.5,
    }

    serde::forward_to_deserialize_any! { identifier ignored_any char }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(serde::de::Error::custom("the encoding does not describe its types"))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.next_leaf().is_multiple_of(2))
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        // Digits are also a name, JSON and an expression.
        visitor.visit_str(&self.next_leaf().to_string())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bytes(&[b'0' + self.next_leaf()])
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let is_filled = self.open(type_name::<V::Value>()) > 0;
        let value = if is_filled { visitor.visit_some(&mut *self) } else { visitor.visit_none() };
        self.close(value)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.open(type_name::<V::Value>());
        let value = visitor.visit_seq(Items { left, generator: self });
        self.close(value)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let left = self.open(type_name::<V::Value>());
        let value = visitor.visit_map(Items { left, generator: self });
        self.close(value)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { left, generator: self })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { left, generator: self })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.structs.push((name, fields));
        visitor.visit_seq(Items { left: fields.len(), generator: self })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let identity = format!("{} {variants:?}", type_name::<V::Value>());
        self.choices.push(Choice { identity, name, variants, depth: self.depth, fields: &[] });
        visitor.visit_enum(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> EnumAccess<'de> for &mut Generator {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let mut index = 0;
        if let (Some(step), Some(choice)) = (self.path.get(self.depth), self.choices.last())
            && step.0 == choice.identity
        {
            index = step.1;
            self.depth += 1;
        }
        Ok((seed.deserialize(U32Deserializer::<Error>::new(index))?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Generator {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Items { left, generator: self })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Some(choice) = self.choices.last_mut() {
            choice.fields = fields;
        }
        visitor.visit_seq(Items { left: fields.len(), generator: self })
    }
}

/// The fields of a struct, or the items of a collection.
struct Items<'a> {
    generator: &'a mut Generator,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        match seed.deserialize(&mut *self.generator) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(error),
        }
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(&mut *self.generator)
    }
}
