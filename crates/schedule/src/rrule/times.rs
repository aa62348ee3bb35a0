//! A set of times of day, as the product of hours, minutes and seconds, addressed by rank.

/// Every combination of some hours, minutes and seconds. Each is a bit mask, and none is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TimesOfDay {
    pub(super) hours: u64,
    pub(super) minutes: u64,
    pub(super) seconds: u64,
}

impl TimesOfDay {
    /// The number of times.
    pub(super) fn count(self) -> i64 {
        count(self.hours) * count(self.minutes) * count(self.seconds)
    }

    /// The number of times before a second of the day, which may lie outside the day.
    pub(super) fn count_before(self, second: i64) -> i64 {
        let second = second.clamp(0, 24 * 3_600);
        let per_minute = count(self.seconds);
        let fields = [
            (self.hours, second / 3_600, count(self.minutes) * per_minute),
            (self.minutes, second / 60 % 60, per_minute),
            (self.seconds, second % 60, 1),
        ];
        let mut before = 0;
        for (mask, value, weight) in fields {
            before += count(mask & ((1 << value) - 1)) * weight;
            if mask & (1 << value) == 0 {
                break;
            }
        }
        before
    }

    /// The time that has `index` times before it, as a second of the day.
    pub(super) fn at(self, index: i64) -> i64 {
        let minute = index / count(self.seconds);
        nth_bit(self.hours, minute / count(self.minutes)) * 3_600
            + nth_bit(self.minutes, minute % count(self.minutes)) * 60
            + nth_bit(self.seconds, index % count(self.seconds))
    }

    /// The first time at or after a second of the day.
    pub(super) fn at_or_after(self, second: i64) -> Option<i64> {
        let index = self.count_before(second);
        (index < self.count()).then(|| self.at(index))
    }

    /// All times in order, as seconds of the day.
    pub(super) fn all(self) -> impl Iterator<Item = i64> {
        bits(self.hours)
            .flat_map(move |hour| bits(self.minutes).map(move |minute| hour * 3_600 + minute * 60))
            .flat_map(move |minute| bits(self.seconds).map(move |second| minute + second))
    }
}

/// The numbers of the bits that are set, in order.
pub(super) fn bits(mut mask: u64) -> impl Iterator<Item = i64> {
    std::iter::from_fn(move || {
        let lowest = (mask != 0).then(|| i64::from(mask.trailing_zeros()))?;
        mask &= mask - 1;
        Some(lowest)
    })
}

fn count(mask: u64) -> i64 {
    mask.count_ones().into()
}

fn nth_bit(mask: u64, index: i64) -> i64 {
    (0..index).fold(mask, |rest, _| rest & (rest - 1)).trailing_zeros().into()
}
