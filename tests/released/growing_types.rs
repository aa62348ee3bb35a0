//! The types of release 0.3.0 that have a further member since 0.4.0: the variant `Extension`, or the field `extension`.
//!
//! Only the recordings of 0.3.0 use this list. Later ones allow no exception, so adding a type here has no effect.

/// As the macro in `released_paths.rs`. The first rules are the exceptions.
macro_rules! exhaustive {
    (escapement_domain::command::Request, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::event::Event, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::event::SkipReason, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::incident::IncidentEvent, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::incident::Kind, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::execution::binding::Binding, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::replica::backfills::Backfill, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::schedule::calendar::Calendar, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::task::action::ProcessAction, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::task::action::ContainerAction, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::task::definition::Definition, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::task::rules::Requirement, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::task::state::Activity, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::workflow::Step, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::response::Accepted, $($pattern:tt)*) => { extended!($($pattern)*) };
    (escapement_domain::response::Rejection, $($pattern:tt)*) => { extended!($($pattern)*) };

    ($path:path, $name:ident, match $value:ident $arms:tt) => { match *$value $arms };
    ($path:path, $name:ident, let $fields:tt = $value:ident) => {{ let $name $fields = $value; }};
}

/// Adds the one permitted member to a pattern.
macro_rules! extended {
    ($name:ident, match $value:ident { $($arms:tt)* }) => { match *$value { $name::Extension(_) => {} $($arms)* } };
    ($name:ident, let { $($fields:tt)* } = $value:ident) => {{ let $name { extension: _, $($fields)* } = $value; }};
}
