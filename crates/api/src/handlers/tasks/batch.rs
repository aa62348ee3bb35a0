//! Bounds the body of a bulk or apply request before its items are parsed.
//!
//! Parsing needs memory in proportion to the number of JSON values, which can be hundreds of times their
//! text. This scan only skips over the items, and keeps none of them.

use std::fmt;

use escapement_base::limits::BULK_TASKS_MAX;
use escapement_formats::json::ValidationError;
use escapement_formats::text::strip_bom;
use serde::Deserializer as _;
use serde::de::{IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::problem::Problem;
use crate::request::Content;
use crate::router;

/// Bytes of the body of a batch.
pub(crate) const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of one item: those of a request that holds a single task.
const ITEM_BYTES_MAX: usize = router::BODY_BYTES_MAX;
/// Fields of the object around the lists. At most two are known; a few more get a validation error each.
const FIELDS_MAX: usize = 100;

/// Checks the size of a list, or of the lists in an object. `too_many` is the problem for that number of
/// items.
pub(crate) fn check_size(body: &Content, too_many: impl FnOnce(usize) -> Problem) -> Result<(), Problem> {
    let mut size = Size::default();
    // The parser reports malformed JSON and other shapes, with better messages.
    let _ = serde_json::Deserializer::from_slice(strip_bom(body.bytes())).deserialize_any(&mut size);
    let detail = if size.items > BULK_TASKS_MAX {
        return Err(too_many(size.items));
    } else if size.fields > FIELDS_MAX {
        format!("the body has {} fields; the tasks belong in a list", size.fields)
    } else if size.item_bytes_max > ITEM_BYTES_MAX {
        format!("an item has {} bytes; at most {ITEM_BYTES_MAX} are allowed", size.item_bytes_max)
    } else {
        return Ok(());
    };
    Err(Problem::invalid(vec![ValidationError { pointer: String::new(), detail }]))
}

#[derive(Default)]
struct Size {
    items: usize,
    fields: usize,
    item_bytes_max: usize,
}

impl<'de> Visitor<'de> for &mut Size {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(item) = list.next_element::<&RawValue>()? {
            self.items += 1;
            self.item_bytes_max = self.item_bytes_max.max(item.get().len());
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some((IgnoredAny, value)) = object.next_entry::<IgnoredAny, &RawValue>()? {
            self.fields += 1;
            if value.deserialize_seq(&mut *self).is_err() {
                self.item_bytes_max = self.item_bytes_max.max(value.get().len());
            }
        }
        Ok(())
    }
}
