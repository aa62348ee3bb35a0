//! The released types that may grow, and the check that no other does.
//!
//! Only a stored type may be listed (see `escapement_domain::codec`), and the release notes must name it. It gains
//! exactly one member, whose type is `#[non_exhaustive]`: the variant `Extension`, or the field `extension`.

/// Compiles only if the pattern names every field and variant of the type. The first rules are the exceptions.
///
/// In a macro, rustc reports a new field as "pattern requires `..` due to inaccessible fields".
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
    // A later release has recorded the field, and a pattern cannot name it twice.
    ($name:ident, let { extension: _, $($fields:tt)* } = $value:ident) => { extended!($name, let { $($fields)* } = $value) };
    ($name:ident, let { $($fields:tt)* } = $value:ident) => {{ let $name { extension: _, $($fields)* } = $value; }};
}
