//! The result of a workflow, as its chains, joins and waits get it.

use escapement_base::json::{Alteration, Json, quoted};
use escapement_base::limits::RESULT_BYTES_MAX;

use crate::tasks::sealed::Sealed;

/// An object with the results of these named steps, within [`RESULT_BYTES_MAX`]. `result` returns the JSON text of a step's
/// result, if that has at most the given number of bytes. One that does not fit is marked as cut, so that its readers fail
/// and do not take a default.
pub fn result_of_steps<T>(
    steps: &[(&str, T)],
    result: impl Fn(&T, usize) -> Option<String>,
) -> Option<Sealed> {
    if steps.is_empty() {
        return None;
    }

    // Every step has room for the mark, however long the results before it are.
    let mark = Alteration::Truncated.of(Json::null()).to_string();
    let reserved: usize = steps.iter().map(|(name, _)| quoted(name).len() + ":,".len() + mark.len()).sum();
    let Some(mut left) = RESULT_BYTES_MAX.checked_sub(reserved + "{}".len()) else {
        return Some(Sealed::in_clear(mark.into_bytes()));
    };

    let mut fields = Vec::with_capacity(steps.len());
    for (name, step) in steps {
        let room = left + mark.len();
        let text = result(step, room).unwrap_or_else(|| mark.clone());
        debug_assert!(text.len() <= room, "a result that is too long is not returned");
        left = room.saturating_sub(text.len());
        fields.push(format!("{}:{text}", quoted(name)));
    }
    Some(Sealed::in_clear(format!("{{{}}}", fields.join(",")).into_bytes()))
}
