//! The names of enum values in documents. They are defined next to the enum and used by all code that reads,
//! writes or describes a document.

/// An enum whose values have names.
pub trait EnumNames: Copy + PartialEq + 'static {
    /// Every value with its name, in display order.
    const NAMES: &'static [(&'static str, Self)];

    /// The name of a value.
    fn word(self) -> &'static str;
}

/// Names every value of an enum.
#[macro_export]
macro_rules! enum_names {
    ($type:ident { $($word:literal => $value:ident $(($($inner:tt)+))?),+ $(,)? }) => {
        impl $crate::enum_names::EnumNames for $type {
            const NAMES: &'static [(&'static str, Self)] = &[$(($word, Self::$value $(($($inner)+))?)),+];

            fn word(self) -> &'static str {
                match self {
                    $(Self::$value $(($($inner)+))? => $word),+
                }
            }
        }
    };
}
