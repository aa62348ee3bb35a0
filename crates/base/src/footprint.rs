//! The memory that a stored value counts for.
//!
//! `footprint!` takes a type apart without `..`, so a new field or variant does not compile until it is counted or declared free.
//!
//! Costs decide commands, so they depend only on declared sizes and on lengths, never on capacities, addresses or `size_of`. Changing
//! the cost of an existing value needs a new format. A new field needs none, as long as its default is empty.
//!
//! A value that several items share counts for each of them, because a node that starts from a snapshot has a copy for each. The
//! exceptions are those that a restored state shares too: the definitions and rules of executions, and the plans of workflows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::day::Day;
use crate::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use crate::rate::Rate;
use crate::sparse_box::{Sparse, SparseBox};
use crate::timestamp::{Span, Timestamp};

const WORD_BYTES: usize = 8;
/// The reference counts in front of the value of an `Arc`.
const COUNTS_BYTES: usize = 16;
/// A B-tree allocates a node of this many entries for its first one.
const NODE_ENTRIES: usize = 11;
const NODE_HEADER_BYTES: usize = 16;

/// A value in the replicated state.
pub trait Footprint {
    /// The value's bytes inside the value or collection that contains it.
    const SIZE: usize;
    /// Whether it never allocates, so that a collection of it is counted by its length.
    const IS_FLAT: bool = false;

    /// The bytes that it allocates.
    fn heap(&self) -> usize;

    /// The tenant that pays for it, if it names one.
    fn tenant(&self) -> Option<TenantId> {
        None
    }
}

/// Implements [`Footprint`] for types, each with its declared size: that of a 64-bit build when the type was added.
///
/// A struct lists every field in one of these sections:
///
/// | section | fields |
/// | --- | --- |
/// | `tenant` | the one that says who pays |
/// | `heap` | are counted by their own footprints |
/// | `flat` | allocate nothing. They must be `Copy` |
/// | `estimated` | are counted by an expression, because visiting them would be slow, or because they have an index |
/// | `free` | are not counted here, each for the given reason |
///
/// After `match`, an enum or a tuple struct lists its patterns, with the bindings that are counted.
#[macro_export]
macro_rules! footprint {
    (match $type:ident, $size:literal { $($pattern:pat => [$($part:ident),*],)* }) => {
        $crate::footprint!(@check $type, $size);

        impl $crate::footprint::Footprint for $type {
            const SIZE: usize = $size;

            fn heap(&self) -> usize {
                match self {
                    $($pattern => 0 $(+ $crate::footprint::Footprint::heap($part))*,)*
                }
            }
        }
    };
    (flat $($type:ty: $size:literal,)*) => {$(
        $crate::footprint!(@check $type, $size);
        const _: fn(&$type) = $crate::footprint::require_flat;

        impl $crate::footprint::Footprint for $type {
            const SIZE: usize = $size;
            const IS_FLAT: bool = true;

            fn heap(&self) -> usize {
                0
            }
        }
    )*};
    (@check $type:ty, $size:literal) => {
        const _: () = assert!(size_of::<$type>() <= 2 * $size, "the type has outgrown its declared size");
    };
    ($($type:ident, $size:literal {
        $(tenant: $tenant:ident;)?
        $(heap: $($heap:ident),+;)?
        $(flat: $($flat:ident),+;)?
        $(estimated: $($estimated:ident = $estimate:expr),+;)?
        $(free: $($free:ident = $reason:literal),+;)?
    })*) => {$(
        $crate::footprint!(@check $type, $size);

        impl $crate::footprint::Footprint for $type {
            const SIZE: usize = $size;

            fn heap(&self) -> usize {
                let Self { $($tenant: _,)? $($($heap,)+)? $($($flat,)+)? $($($estimated,)+)? $($($free: _,)+)? } = self;
                $(let _never_called = || { $($crate::footprint::require_flat($flat);)+ };)?
                0 $($(+ $crate::footprint::Footprint::heap($heap))+)? $($(+ $estimate)+)?
            }

            $(fn tenant(&self) -> Option<$crate::identifier::TenantId> {
                Some(self.$tenant)
            })?
        }
    )*};
}

/// A type that is `Copy` owns no allocation.
pub const fn require_flat<T: Copy>(_: &T) {}

/// The bytes of one allocation.
#[must_use]
pub const fn allocation(bytes: usize) -> usize {
    bytes.next_multiple_of(WORD_BYTES)
}

/// The bytes of one entry in a large B-tree, whose nodes are a little more than half full.
#[must_use]
pub const fn tree_entry(entry_bytes: usize) -> usize {
    entry_bytes * 7 / 4
}

/// The bytes of a B-tree's nodes.
#[must_use]
pub fn tree(entries: usize, entry_bytes: usize) -> usize {
    if entries == 0 {
        return 0;
    }
    NODE_HEADER_BYTES + (NODE_ENTRIES * entry_bytes).max(entries * tree_entry(entry_bytes))
}

fn heap_of_all<'a, T: Footprint + 'a>(items: impl IntoIterator<Item = &'a T>) -> usize {
    let mut bytes = 0;
    if !T::IS_FLAT {
        for item in items {
            bytes += item.heap();
        }
    }
    bytes
}

impl Footprint for () {
    const SIZE: usize = 0;
    const IS_FLAT: bool = true;

    fn heap(&self) -> usize {
        0
    }
}

impl Footprint for TenantId {
    const SIZE: usize = 4;
    const IS_FLAT: bool = true;

    fn heap(&self) -> usize {
        0
    }

    fn tenant(&self) -> Option<TenantId> {
        Some(*self)
    }
}

impl Footprint for String {
    const SIZE: usize = 24;

    fn heap(&self) -> usize {
        allocation(self.len())
    }
}

impl Footprint for Box<str> {
    const SIZE: usize = 16;

    fn heap(&self) -> usize {
        allocation(self.len())
    }
}

impl Footprint for Arc<str> {
    const SIZE: usize = 16;

    fn heap(&self) -> usize {
        allocation(COUNTS_BYTES + self.len())
    }
}

impl<T: Footprint> Footprint for Arc<T> {
    const SIZE: usize = WORD_BYTES;

    fn heap(&self) -> usize {
        COUNTS_BYTES + T::SIZE + T::heap(self)
    }

    fn tenant(&self) -> Option<TenantId> {
        T::tenant(self)
    }
}

impl<T: Footprint> Footprint for Box<T> {
    const SIZE: usize = WORD_BYTES;

    fn heap(&self) -> usize {
        T::SIZE + T::heap(self)
    }
}

impl<T: Footprint + Sparse> Footprint for SparseBox<T> {
    const SIZE: usize = WORD_BYTES;

    fn heap(&self) -> usize {
        if T::is_none(self) { 0 } else { T::SIZE + T::heap(self) }
    }
}

impl<T: Footprint> Footprint for Option<T> {
    const SIZE: usize = T::SIZE;
    const IS_FLAT: bool = T::IS_FLAT;

    fn heap(&self) -> usize {
        match self {
            Some(value) => value.heap(),
            None => 0,
        }
    }
}

impl<A: Footprint, B: Footprint> Footprint for (A, B) {
    const SIZE: usize = allocation(A::SIZE + B::SIZE);
    const IS_FLAT: bool = A::IS_FLAT && B::IS_FLAT;

    fn heap(&self) -> usize {
        self.0.heap() + self.1.heap()
    }

    fn tenant(&self) -> Option<TenantId> {
        self.0.tenant()
    }
}

impl<T: Footprint> Footprint for Vec<T> {
    const SIZE: usize = 24;

    fn heap(&self) -> usize {
        allocation(self.len() * T::SIZE) + heap_of_all(self)
    }
}

impl<T: Footprint> Footprint for VecDeque<T> {
    const SIZE: usize = 32;

    fn heap(&self) -> usize {
        allocation(self.len() * T::SIZE) + heap_of_all(self)
    }
}

impl<T: Footprint> Footprint for BTreeSet<T> {
    const SIZE: usize = 24;

    fn heap(&self) -> usize {
        tree(self.len(), T::SIZE) + heap_of_all(self)
    }
}

impl<K: Footprint, V: Footprint> Footprint for BTreeMap<K, V> {
    const SIZE: usize = 24;

    fn heap(&self) -> usize {
        if self.is_empty() {
            return 0;
        }
        tree(self.len(), K::SIZE + V::SIZE) + heap_of_all(self.keys()) + heap_of_all(self.values())
    }
}

footprint! {
    flat
    u8: 1,
    u16: 2,
    u32: 4,
    u64: 8,
    usize: 8,
    bool: 1,
    TaskId: 16,
    ExecutionId: 16,
    CommandId: 16,
    Timestamp: 8,
    Day: 4,
    Span: 8,
    Rate: 16,
    [u8; 32]: 32,
}
