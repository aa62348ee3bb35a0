//! The items of a matrix: every combination of the values of its axes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::json::{Json, quoted};
use escapement_base::limits::{
    EXCLUSIONS_MAX, HOST_NAMES_BYTES_MAX, MATRIX_BYTES_MAX, MATRIX_ITEMS_MAX, SMALL_VALUE_BYTES_MAX,
};
use escapement_base::planted::Bug;
use escapement_base::template::as_text;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::Axis;
use crate::tasks::sealed::Sealed;

/// Bytes of a value that an abbreviated item shows.
const SHOWN_VALUE_BYTES_MAX: usize = 64;

const _: () = assert!(EXCLUSIONS_MAX <= u64::BITS as usize);

/// Values of some axes by name, as JSON text. It removes every combination that has all of them.
pub type Exclusion = BTreeMap<String, String>;

/// The axes of a matrix by name, with each value as JSON text, and the positions of the excluded combinations in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Matrix(Vec<(Arc<str>, Vec<Sealed>)>, #[serde(with = "Since::<24>")] Vec<u32>);

// A step measures the values of the axes once, when it gets its matrix.
footprint! {
    match Matrix, 48 {
        Self(_, excluded) => [excluded],
    }
}

/// A matrix has no usable items. The texts are stored in events, so they cannot be reworded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MatrixError {
    /// An axis is not a list.
    #[error("matrix: the value of `{0}` is missing or is not a list")]
    NoList(String),
    /// There are too many combinations.
    #[error("matrix: there are more than {MATRIX_ITEMS_MAX} items")]
    TooMany,
    /// The values are too long.
    #[error("matrix: the values have more than {MATRIX_BYTES_MAX} bytes")]
    TooLong,
    /// No host matches.
    #[error("hosts: no host matches")]
    NoHost,
    /// Too many hosts match.
    #[error(
        "hosts: more than {MATRIX_ITEMS_MAX} hosts match, or their names have more than {HOST_NAMES_BYTES_MAX} bytes"
    )]
    TooManyHosts,
}

impl Matrix {
    /// The values of all axes.
    pub(crate) fn all_values(&self) -> impl Iterator<Item = &Sealed> {
        self.0.iter().flat_map(|(_, values)| values)
    }

    /// The digest of its axes and values.
    #[must_use]
    pub fn digest(&self) -> crate::messages::record::Hash {
        crate::messages::record::Hash::of(&escapement_base::codec::encode(self))
    }

    /// Reads the axes, taking the lists that they refer to from a run's values.
    ///
    /// # Errors
    /// [`MatrixError`].
    pub fn of(axes: &BTreeMap<String, Axis>, values: &Json) -> Result<Self, MatrixError> {
        let mut found = Vec::new();
        let (mut items, mut bytes) = (1_usize, 0);
        for (name, axis) in axes {
            let list = match axis {
                Axis::Values(text) => Json::parse(text),
                Axis::From(pointer) => values.at(pointer).cloned(),
            };
            let Some(Json::List(list)) = list else { return Err(MatrixError::NoList(name.clone())) };
            items = items.saturating_mul(list.len());
            if items.max(list.len()) > MATRIX_ITEMS_MAX {
                return Err(MatrixError::TooMany);
            }
            let texts: Vec<String> = list.iter().map(Json::to_string).collect();
            bytes += texts.iter().map(|text| text.len() + 1).sum::<usize>();
            if bytes > MATRIX_BYTES_MAX {
                return Err(MatrixError::TooLong);
            }
            let texts = texts.into_iter().map(|text| Sealed::in_clear(text.into_bytes()));
            found.push((name.as_str().into(), texts.collect()));
        }
        Ok(Self(found, Vec::new()))
    }

    /// This matrix with each combination as `count` adjacent [shards](super::split). It must precede [`Matrix::without`].
    ///
    /// # Errors
    /// [`MatrixError::TooMany`].
    pub fn split(mut self, count: Option<u32>) -> Result<Self, MatrixError> {
        let Some(count) = count else { return Ok(self) };
        debug_assert!(self.1.is_empty());
        if self.combinations().max(1).saturating_mul(count) as usize > MATRIX_ITEMS_MAX {
            return Err(MatrixError::TooMany);
        }

        let mut shards = Vec::new();
        for index in 1..=count {
            shards.push(Sealed::in_clear(format!("\"{index}/{count}\"").into_bytes()));
        }
        self.0.push((super::split::AXIS.into(), shards));
        Ok(self)
    }

    /// This matrix without some combinations.
    #[must_use]
    pub fn without(self, exclusions: &[Exclusion]) -> Self {
        if exclusions.is_empty() || self.combinations() == 0 || Bug::IgnoredExclusion.is_planted() {
            return self;
        }

        // For each value of each axis, a bit for each exclusion that it is compatible with. Values are looked up, because
        // comparing each with each exclusion would read a long one thousands of times.
        let exclusions = &exclusions[..exclusions.len().min(EXCLUSIONS_MAX)];
        let mut masks: Vec<Vec<u64>> = Vec::new();
        for (name, values) in &self.0 {
            let mut of_any_value = 0;
            let mut by_value: BTreeMap<String, u64> = BTreeMap::new();
            for (bit, exclusion) in exclusions.iter().enumerate() {
                match exclusion.get(&**name).and_then(|text| Json::parse(text)) {
                    Some(wanted) => *by_value.entry(wanted.into_key()).or_default() |= 1 << bit,
                    None => of_any_value |= 1 << bit,
                }
            }
            let own_mask = |value: &Sealed| by_value.get(&Json::parse(value.text()?)?.into_key()).copied();
            masks.push(values.iter().map(|value| of_any_value | own_mask(value).unwrap_or(0)).collect());
        }

        let is_excluded = |position: &u32| {
            let mut rest = *position as usize;
            let mut matching = u64::MAX;
            for values in masks.iter().rev() {
                matching &= values[rest % values.len()];
                rest /= values.len();
            }
            matching != 0
        };
        let excluded = (0..self.combinations()).filter(is_excluded).collect();
        Self(self.0, excluded)
    }

    /// The matrix with one axis, `host`.
    ///
    /// # Errors
    /// [`MatrixError`].
    pub fn of_hosts(hosts: &[Arc<str>]) -> Result<Self, MatrixError> {
        if hosts.is_empty() {
            return Err(MatrixError::NoHost);
        }
        let bytes: usize = hosts.iter().map(|name| name.len() + 1).sum();
        if hosts.len() > MATRIX_ITEMS_MAX || bytes > HOST_NAMES_BYTES_MAX {
            return Err(MatrixError::TooManyHosts);
        }
        let names = hosts.iter().map(|name| Sealed::in_clear(quoted(name).into_bytes()));
        Ok(Self(vec![("host".into(), names.collect())], Vec::new()))
    }

    /// The host of an item of a matrix [of hosts](Self::of_hosts).
    #[must_use]
    pub fn host(&self, index: u32) -> Option<Arc<str>> {
        match Json::parse(self.0.first()?.1.get(index as usize)?.text()?)? {
            Json::Text(name) => Some(name.into()),
            _ => None,
        }
    }

    /// The item of a host, in a matrix of hosts that are sorted by name.
    pub(crate) fn position_of_host(&self, host: &str) -> Option<u32> {
        let names = &self.0.first()?.1;
        let found =
            names.binary_search_by(|name| name.text().unwrap_or_default().trim_matches('"').cmp(host));
        u32::try_from(found.ok()?).ok()
    }

    /// The number of items.
    #[must_use]
    pub fn items(&self) -> u32 {
        self.combinations().saturating_sub(u32::try_from(self.1.len()).unwrap_or(u32::MAX))
    }

    /// The number of items before any were excluded.
    pub(crate) fn combinations(&self) -> u32 {
        let sizes = self.0.iter().map(|(_, values)| u32::try_from(values.len()).unwrap_or(u32::MAX));
        sizes.fold(1, u32::saturating_mul)
    }

    /// An item as JSON text: an object with one value of each axis. The last axis changes fastest.
    #[must_use]
    pub fn item(&self, index: u32) -> String {
        object(
            self.values(index).into_iter().map(|(name, value)| (name, value.text().unwrap_or("null").into())),
        )
    }

    /// As [`Matrix::item`] with long values shortened, if the item is large.
    pub(crate) fn abbreviated_item(&self, index: u32) -> Option<String> {
        let values = self.values(index);
        let bytes: usize = values.iter().map(|(name, value)| name.len() + value.size()).sum();
        let fields =
            values.into_iter().map(|(name, value)| (name, abbreviated(value.text().unwrap_or("null"))));
        (bytes > SMALL_VALUE_BYTES_MAX).then(|| object(fields))
    }

    fn values(&self, index: u32) -> Vec<(&str, &Sealed)> {
        // The excluded combination at `at` comes before this item if at most `index` items precede it.
        let mut before = 0..self.1.len();
        while !before.is_empty() {
            let at = before.start.midpoint(before.end);
            if (self.1[at] as usize).saturating_sub(at) <= index as usize {
                before.start = at + 1
            } else {
                before.end = at
            }
        }

        let mut rest = index as usize + before.start;
        let mut fields = Vec::new();
        for (name, values) in self.0.iter().rev() {
            let size = values.len().max(1);
            fields.extend(values.get(rest % size).map(|value| (&**name, value)));
            rest /= size;
        }
        fields.reverse();
        fields
    }
}

/// Describes an item, given as JSON text, in the form `env=dev shard=3`.
#[must_use]
pub fn item_label(item: &str) -> String {
    let Some(Json::Object(axes)) = Json::parse(item) else { return item.to_owned() };
    Vec::from_iter(axes.iter().map(|(axis, value)| format!("{axis}={}", as_text(value)))).join(" ")
}

/// The text of an item with long values shortened.
pub(crate) fn abbreviated_item(item: &str) -> Option<String> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(item).ok()?;
    Some(object(fields.iter().map(|(name, value)| (name.as_str(), abbreviated(value.get())))))
}

/// A value, or a string with its beginning and its length. The text is stored in events, so it cannot be reworded.
fn abbreviated(value: &str) -> Cow<'_, str> {
    if value.len() <= SHOWN_VALUE_BYTES_MAX {
        return value.into();
    }
    let beginning = value[..value.floor_char_boundary(SHOWN_VALUE_BYTES_MAX)].trim_start_matches('"');
    quoted(&format!("{beginning}… ({} bytes)", value.len())).into()
}

fn object<'a>(fields: impl Iterator<Item = (&'a str, Cow<'a, str>)>) -> String {
    let fields: Vec<String> = fields.map(|(name, value)| format!("{}:{value}", quoted(name))).collect();
    format!("{{{}}}", fields.join(","))
}
