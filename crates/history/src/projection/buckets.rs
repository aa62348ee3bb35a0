//! A compact, mergeable histogram of milliseconds with logarithmic buckets.
//!
//! Each power of two is divided into `1 << BITS` buckets. Values below `2 << BITS` have a bucket each.

use std::collections::BTreeMap;

/// The bucket of a value.
pub(super) fn bucket_of<const BITS: u32>(millis: u64) -> u16 {
    let exact_below = 2_u64 << BITS;
    if millis < exact_below {
        return millis as u16;
    }
    let doubling = millis.ilog2() - exact_below.ilog2();
    let within = (millis >> (millis.ilog2() - BITS)) & ((1 << BITS) - 1);
    // At most 63 doublings.
    exact_below as u16 + (doubling << BITS) as u16 + within as u16
}

/// The upper bound of a bucket.
pub(super) fn upper_bound<const BITS: u32>(bucket: u16) -> u64 {
    let exact_below = 2_u64 << BITS;
    let Some(above) = u64::from(bucket).checked_sub(exact_below) else { return u64::from(bucket) };
    let doubling = (above >> BITS) as u32 + exact_below.ilog2();
    let within = above & ((1 << BITS) - 1);
    let width = 1_u64 << (doubling - BITS);
    (1_u64 << doubling) + within * width + (width - 1)
}

/// Returns the upper bound of the bucket at the quantile `per_mille`, or `None` if there are no values.
pub(super) fn quantile<const BITS: u32>(buckets: &BTreeMap<u16, u64>, per_mille: u64) -> Option<u64> {
    let total: u64 = buckets.values().sum();
    let rank = (total * per_mille.min(1_000)).div_ceil(1_000).max(1);
    let mut passed = 0;
    let reached = |(_, count): &(&u16, &u64)| {
        passed += **count;
        passed >= rank
    };
    buckets.iter().find(reached).map(|(bucket, _)| upper_bound::<BITS>(*bucket))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<const BITS: u32>() {
        for millis in (0..100_000).chain([u64::from(u32::MAX), u64::MAX / 2, u64::MAX]) {
            let top = upper_bound::<BITS>(bucket_of::<BITS>(millis));
            assert!(top >= millis, "{millis} is in a bucket that ends at {top}");
            assert!(top - millis <= millis >> BITS, "{millis} is reported as {top}");
        }
    }

    #[test]
    fn a_value_is_close_to_the_upper_bound_of_its_bucket() {
        check::<3>();
        check::<5>();
    }
}
