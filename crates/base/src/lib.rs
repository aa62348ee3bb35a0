//! The values that every feature uses: identifiers, time, JSON without floats, limits, the binary encoding and small containers.
//!
//! It is part of the pure core. Does not contain: I/O, clocks, randomness, unordered maps, or any rule about tasks.

pub mod braces;
pub mod chunked_list;
pub mod codec;
pub mod collecting;
pub mod day;
pub mod enum_names;
pub mod footprint;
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
