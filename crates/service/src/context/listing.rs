//! Lists of names in messages.

/// Joins the first `most` names with commas, and counts the others.
pub(crate) fn listed(names: impl ExactSizeIterator<Item = impl ToString>, most: usize) -> String {
    let others = names.len().saturating_sub(most);
    let shown = Vec::from_iter(names.take(most).map(|name| name.to_string())).join(", ");
    if others == 0 { shown } else { format!("{shown} and {others} more") }
}
