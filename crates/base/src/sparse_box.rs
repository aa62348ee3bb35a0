//! A pointer-sized container for data that is usually empty.
//!
//! An inline field costs memory in each of a million tasks, whether or not they use it. Invariant: an empty
//! value has no allocation, so equal values compare equal and a value that was emptied is as small as one
//! that was never used.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A value that is boxed only when it is not empty. It dereferences and is encoded like the plain value.
#[derive(Clone, PartialEq, Eq)]
pub struct SparseBox<T>(Option<Box<T>>);

/// A type that has an empty value.
pub trait Sparse: Default + 'static {
    /// The empty value.
    const NONE: &'static Self;

    /// Whether the value is empty.
    fn is_none(&self) -> bool;
}

/// Implements [`Sparse`] for a struct whose empty value has these fields.
#[macro_export]
macro_rules! sparse {
    ($($type:ident $fields:tt)*) => {$(
        impl $crate::sparse_box::Sparse for $type {
            const NONE: &'static Self = &Self $fields;

            fn is_none(&self) -> bool {
                self == Self::NONE
            }
        }
    )*};
}

impl<K: 'static, V: 'static> Sparse for BTreeMap<K, V> {
    const NONE: &'static Self = &Self::new();

    fn is_none(&self) -> bool {
        self.is_empty()
    }
}

impl<T> SparseBox<T> {
    /// The empty value.
    pub const NONE: Self = Self(None);
}

impl<T: Sparse> SparseBox<T> {
    /// Mutates the value and returns the result of `change`.
    pub fn change<R>(&mut self, change: impl FnOnce(&mut T) -> R) -> R {
        let present = self.0.get_or_insert_default();
        let changed = change(present);
        if present.is_none() {
            self.0 = None;
        }
        changed
    }
}

impl<T> Default for SparseBox<T> {
    fn default() -> Self {
        Self::NONE
    }
}

impl<T: Sparse> Deref for SparseBox<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::NONE)
    }
}

impl<T: Sparse> From<T> for SparseBox<T> {
    fn from(value: T) -> Self {
        Self((!value.is_none()).then(|| Box::new(value)))
    }
}

impl<T: Sparse + fmt::Debug> fmt::Debug for SparseBox<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}

impl<T: Sparse + Serialize> Serialize for SparseBox<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

impl<'de, T: Sparse + Deserialize<'de>> Deserialize<'de> for SparseBox<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{decode, encode};

    #[test]
    fn an_emptied_value_frees_its_allocation() {
        let mut sparse = SparseBox::from(BTreeMap::from([(1, 2)]));
        sparse.change(|map| map.insert(3, 4));
        assert_eq!(*sparse, BTreeMap::from([(1, 2), (3, 4)]));
        sparse.change(BTreeMap::clear);
        assert!(sparse.0.is_none() && sparse.is_empty());
        assert_eq!(sparse, SparseBox::default());
    }

    #[test]
    fn it_is_encoded_like_the_plain_value() {
        for map in [BTreeMap::new(), BTreeMap::from([(1_u32, 2_u32)])] {
            let sparse = SparseBox::from(map.clone());
            assert_eq!(encode(&sparse), encode(&map));
            assert_eq!(decode::<SparseBox<BTreeMap<u32, u32>>, 64>("map", &encode(&map)), Ok(sparse));
        }
    }
}
