//! What every feature uses: identifiers, time, JSON, limits and small containers.

pub mod braces;
pub(crate) mod chunked_list;
pub mod collecting;
pub(crate) mod day;
pub mod enum_names;
pub mod identifier;
pub mod json;
pub mod limits;
pub mod planted;
pub mod rate;
pub mod sparse_box;
pub mod spelling;
pub mod template;
pub mod timestamp;
pub mod wheel;
