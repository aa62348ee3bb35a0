//! Arbitrary text is either compiled or rejected, and never causes a panic.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use escapement_schedule::{Schedule, describe};
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_text_is_either_compiled_or_rejected_with_a_column(
        text in prop_oneof![
            any::<String>(),
            "(TZ=[A-Z]{2,3} )?[-0-9*/,#?()HLWa-z]{1,6}( [-0-9*/,#?HLWSUNMO]{1,5}){4,5}",
            "@[a-z]{1,6} ?[0-9a-z]{0,8}",
        ],
        now in 0..200_000_000_000_000_i64,
    ) {
        let trigger = Trigger::Cron { expression: text.clone(), timezone: "UTC".into(), dst: Dst::default(), syntax: Syntax::Crontab };
        prop_assert!(!describe(&trigger).is_empty());
        match Schedule::compile(&trigger, TaskId(1), Timestamp(0)) {
            Ok(schedule) => prop_assert!(schedule.next_after(Timestamp(now)).is_none_or(|next| next.0 > now)),
            Err(error) => {
                prop_assert!(!error.faults.is_empty());
                for field_error in error.faults {
                    let column = field_error.column.expect("each error of an expression has a column") as usize;
                    prop_assert!((1..=text.chars().count() + 1).contains(&column), "{} of {:?}", column, text);
                }
            }
        }
    }
}
