//! Enum fields that tolerate values added by a newer release.

use std::fmt;

use escapement_base::enum_names::EnumNames;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A string in JSON that is usually one of the values of `T`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenEnum<T> {
    /// A value that this release defines.
    Known(T),
    /// Any other value, kept so that it can be displayed.
    Unknown(String),
}

impl<T: EnumNames> OpenEnum<T> {
    /// Looks up a value by its name in JSON.
    pub fn parse(name: &str) -> Self {
        let known = T::NAMES.iter().find(|(known, _)| *known == name);
        known.map_or_else(|| Self::Unknown(name.to_owned()), |(_, value)| Self::Known(*value))
    }

    /// The value's name in JSON.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Known(value) => value.word(),
            Self::Unknown(name) => name,
        }
    }
}

impl<T> From<T> for OpenEnum<T> {
    fn from(value: T) -> Self {
        Self::Known(value)
    }
}

impl<T: EnumNames> PartialEq<T> for OpenEnum<T> {
    fn eq(&self, other: &T) -> bool {
        matches!(self, Self::Known(value) if value == other)
    }
}

impl<T: EnumNames> fmt::Display for OpenEnum<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

impl<T: EnumNames> Serialize for OpenEnum<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de, T: EnumNames> Deserialize<'de> for OpenEnum<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|name| Self::parse(&name))
    }
}
