//! Checks references to an execution's values.
//!
//! Does not contain: their syntax, their encoding, or the references to secrets.

use escapement_base::json::Json;
use escapement_base::template::child;
pub use escapement_base::template::{ValueReference, value_references};
use escapement_formats::json::shown;

/// Maximum number of fields that an error lists.
const LISTED_MAX: usize = 12;

/// Looks the value of a reference up in an attempt's document.
pub(super) fn find<'a>(reference: ValueReference<'_>, document: &'a Json) -> Result<&'a Json, String> {
    let whole = shown(reference.text());
    let path = reference.path().ok_or_else(|| format!("`{whole}` is not a valid reference"))?;
    let mut value = document;
    reference.check_unaltered(document)?;
    for (depth, name) in path.iter().enumerate() {
        value = child(value, name).ok_or_else(|| {
            let parent = shown(&path[..depth].join("."));
            let reason = match value {
                Json::Object(fields) if (1..=LISTED_MAX).contains(&fields.len()) => {
                    let names: Vec<String> = fields.keys().map(|name| shown(name)).collect();
                    format!("; it has {}", names.join(", "))
                }
                _ => String::new(),
            };
            format!("`{{{{{whole}}}}}` has no value: there is no `{}` in `{parent}`{reason}", shown(name))
        })?;
    }
    Ok(value)
}
