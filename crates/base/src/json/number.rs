//! The exact value of a JSON number, whatever its notation. A search reads one for each element of a list, so nothing here allocates.

use std::cmp::Ordering;
use std::fmt;

/// A number that borrows its digits from its text.
#[derive(Clone, Copy, Debug)]
pub struct Number<'a> {
    /// -1, 0 or 1.
    sign: i8,
    /// The text from the first to the last digit that is not zero. It may have the decimal point.
    significant: &'a [u8],
    /// The number of those digits.
    length: usize,
    /// The power of ten of the last one.
    exponent: i64,
}

impl<'a> Number<'a> {
    /// Returns `None` if the text is no number, or if its exponent does not fit into 64 bits.
    pub fn parse(text: &'a str) -> Option<Self> {
        let bytes = text.as_bytes();
        let (sign, start) = if matches!(bytes, [b'-', ..]) { (-1, 1) } else { (1, 0) };
        let mut point = None;
        let mut nonzero = None;
        let mut written_exponent = 0_i64;
        let mut end = start;
        while end < bytes.len() {
            match (bytes[end], nonzero) {
                (b'0', _) => {}
                (b'1'..=b'9', None) => nonzero = Some((end, end)),
                (b'1'..=b'9', Some((first, _))) => nonzero = Some((first, end)),
                (b'.', _) if point.is_none() => point = Some(end),
                (b'e' | b'E', _) => {
                    written_exponent = text[end + 1..].parse().ok()?;
                    break;
                }
                _ => return None,
            }
            end += 1;
        }

        let Some((first, last)) = nonzero else {
            let has_digits = end - start > usize::from(point.is_some());
            return has_digits.then_some(Self { sign: 0, significant: &[], length: 0, exponent: 0 });
        };
        let point = point.unwrap_or(end);
        let shift = point.cast_signed() - last.cast_signed() - isize::from(last < point);
        Some(Self {
            sign,
            significant: &bytes[first..last + 1],
            length: last + 1 - first - usize::from(first < point && point < last),
            exponent: written_exponent.checked_add(shift as i64)?,
        })
    }

    fn digits(self) -> impl Iterator<Item = u8> {
        self.significant.iter().copied().filter(|byte| *byte != b'.')
    }

    /// Whether both have the same value.
    pub fn equals(&self, other: &Self) -> bool {
        if self.sign != other.sign || self.length != other.length || self.exponent != other.exponent {
            return false;
        }
        // Most differences show at the ends, without a search for the points.
        match (self.significant, other.significant) {
            ([one, ..], [another, ..]) | ([.., one], [.., another]) if *one != *another => false,
            _ => self.digits().eq(other.digits()),
        }
    }

    /// The order of the values.
    pub fn compare(self, other: Self) -> Ordering {
        let magnitude = |number: Self| i128::from(number.exponent) + number.length as i128;
        let order = magnitude(self).cmp(&magnitude(other)).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { order.reverse() } else { order })
    }
}

/// Writes the same text for all notations of a value.
impl fmt::Display for Number<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = ["-", "0", ""][usize::from((self.sign + 1).cast_unsigned())];
        write!(formatter, "{sign}{}e{}", String::from_iter(self.digits().map(char::from)), self.exponent)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Two digits on each side of the point, and few kinds of them, so that equal values are frequent.
    const NUMBER: &str = r"-?(0|[12][012]?)(\.[012]{1,2})?([eE][-+]?[012])?";

    fn in_ten_thousandths(text: &str) -> i64 {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let exponent = u32::try_from(exponent.parse::<i32>().unwrap() + 2).unwrap();
        format!("{whole}{fraction:0<2}").parse::<i64>().unwrap() * 10_i64.pow(exponent)
    }

    proptest! {
        #[test]
        fn numbers_compare_as_their_values(texts in prop::collection::vec(NUMBER, 12)) {
            for (left, right) in texts.iter().flat_map(|left| texts.iter().map(move |right| (left, right))) {
                let expected = in_ten_thousandths(left).cmp(&in_ten_thousandths(right));
                let [left, right] = [left, right].map(|text| Number::parse(text).unwrap());
                prop_assert_eq!(left.compare(right), expected);
                prop_assert_eq!(left.equals(&right), expected.is_eq());
                prop_assert_eq!(left.to_string() == right.to_string(), expected.is_eq());
            }
        }
    }

    #[test]
    fn other_texts_and_huge_exponents_are_no_numbers() {
        for text in
            ["", "-", ".", "e1", "true", "1.2.3", "1e", "0e9223372036854775808", "10e9223372036854775807"]
        {
            assert!(Number::parse(text).is_none(), "{text}");
        }
    }
}
