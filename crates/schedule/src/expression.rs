//! Parses a whole cron expression (prefix, nickname or fields) and reports all of its errors.
//!
//! Five fields as in crontab(5), or six with leading seconds; `@yearly @annually @monthly @weekly @daily
//! @midnight @hourly`; `@every 10m` and `@at 2026-03-01T02:00:00Z`. A leading `CRON_TZ=` or `TZ=` names the
//! zone. Quartz fields are parsed in `quartz`.
//!
//! Does not contain: `@reboot`, because a replicated scheduler has no boot.

use chrono_tz::Tz;
use escapement_base::limits::INTERVAL_MIN;
use escapement_base::timestamp::{Span, Timestamp};

use super::cron::{Cron, Years};
use super::error::{ScheduleError, ScheduleFieldError};
use super::field::{DAY_OF_MONTH, DAY_OF_WEEK, Field, FieldParseError, HOUR, MINUTE, MONTH, SECOND, Spec};
use super::{quartz, timezone};
use crate::trigger::Syntax;

/// Longer expressions are refused unread.
pub const EXPRESSION_BYTES_MAX: usize = 1_024;

const POINTER: &str = "/expression";

/// An expression that was read.
#[derive(Debug)]
pub(super) struct Expression {
    /// The zone that its prefix names.
    pub(super) zone: Option<Tz>,
    pub(super) body: Body,
}

/// The part of an expression after its prefix.
#[derive(Debug)]
pub(super) enum Body {
    Fields(Box<Fields>),
    Every(Span),
    At(Timestamp),
}

/// The fields of a cron expression.
#[derive(Debug)]
pub(super) struct Fields {
    pub(super) second: Field,
    pub(super) minute: Field,
    pub(super) hour: Field,
    pub(super) month_day: Field,
    pub(super) month: Field,
    pub(super) weekday: Field,
    pub(super) years: Years,
}

impl Fields {
    pub(super) fn compile(&self) -> Cron {
        let clock = [&self.second, &self.minute, &self.hour];
        Cron::new(clock, &self.month_day, &self.month, &self.weekday, self.years)
    }

    /// Returns whether Debian's cron would call it a wildcard job: minute or hour begins with `*`, or with
    /// the `H/n` that is a `*/n` begun elsewhere.
    pub(super) fn is_wildcard(&self) -> bool {
        [&self.minute, &self.hour].iter().any(|field| field.starred || field.spread_step)
    }
}

/// A part of the text, and where it begins.
#[derive(Clone, Copy)]
pub(super) struct Token<'text> {
    pub(super) offset: usize,
    pub(super) text: &'text str,
}

/// Parses an expression. `spread(salt, choices)` chooses the value of `H`.
///
/// # Errors
/// Every error with its column: one per invalid field, or one for an expression that can never fire.
pub(super) fn parse(
    text: &str,
    syntax: Syntax,
    spread: &dyn Fn(u64, u64) -> u64,
) -> Result<Expression, ScheduleError> {
    if text.len() > EXPRESSION_BYTES_MAX {
        let detail = format!(
            "an expression may have at most {EXPRESSION_BYTES_MAX} bytes, but this one has {}",
            text.len()
        );
        return Err(ScheduleFieldError::new(POINTER, detail).into());
    }
    let tokens = tokens(text);
    let (zone, tokens) = parse_prefix(text, &tokens)?;
    let Some(first) = tokens.first() else {
        let detail = "the expression is empty; expected five fields, such as `0 2 * * 1-5`, six with \
                      leading seconds, or a nickname such as `@daily`";
        return Err(error_at(text, text.len(), detail.into()).into());
    };
    let body = if first.text.starts_with('@') {
        parse_nickname(text, *first, &tokens[1..])?
    } else {
        let fields = match syntax {
            Syntax::Crontab => parse_fields(text, tokens, spread)?,
            Syntax::Quartz => quartz::parse_fields(text, tokens)?,
        };
        if !fields.compile().can_fire() {
            let detail = "it can never fire: none of its months has a matching day";
            let days = tokens.len() - if syntax == Syntax::Quartz && tokens.len() == 7 { 4 } else { 3 };
            return Err(error_at(text, tokens[days].offset, detail.into()).into());
        }
        Body::Fields(Box::new(fields))
    };
    Ok(Expression { zone, body })
}

fn tokens(text: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut offset = 0;
    for piece in text.split_inclusive(char::is_whitespace) {
        let word = piece.trim_end();
        if !word.is_empty() {
            tokens.push(Token { offset, text: word });
        }
        offset += piece.len();
    }
    tokens
}

pub(super) fn error_at(text: &str, offset: usize, detail: String) -> ScheduleFieldError {
    let before = text.char_indices().take_while(|(index, _)| *index < offset).count();
    ScheduleFieldError { pointer: POINTER, column: u32::try_from(before + 1).ok(), detail }
}

fn parse_prefix<'tokens, 'text>(
    text: &str,
    tokens: &'tokens [Token<'text>],
) -> Result<(Option<Tz>, &'tokens [Token<'text>]), ScheduleFieldError> {
    let Some((first, rest)) = tokens.split_first() else {
        return Ok((None, tokens));
    };
    let Some((prefix @ ("CRON_TZ" | "TZ"), name)) = first.text.split_once('=') else {
        return Ok((None, tokens));
    };
    match timezone::parse(name) {
        Ok(zone) => Ok((Some(zone), rest)),
        Err(detail) => Err(error_at(text, first.offset + prefix.len() + 1, detail)),
    }
}

fn parse_nickname(
    text: &str,
    nickname: Token<'_>,
    arguments: &[Token<'_>],
) -> Result<Body, ScheduleFieldError> {
    let fields = match nickname.text.to_ascii_lowercase().as_str() {
        "@every" => return parse_argument(text, nickname, arguments, parse_every),
        "@at" => return parse_argument(text, nickname, arguments, |at| Timestamp::parse(at).map(Body::At)),
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        "@reboot" => {
            return Err(error_at(
                text,
                nickname.offset,
                "`@reboot` is not supported: a cluster has no boot".into(),
            ));
        }
        _ => {
            let detail = "unknown nickname; expected `@yearly`, `@annually`, `@monthly`, `@weekly`, \
                        `@daily`, `@midnight`, `@hourly`, `@every 10m` or `@at 2026-03-01T02:00:00Z`";
            return Err(error_at(text, nickname.offset, detail.into()));
        }
    };
    if let Some(extra) = arguments.first() {
        return Err(error_at(text, extra.offset, format!("nothing may follow `{}`", nickname.text)));
    }
    // The fields above are valid and contain no `H`.
    let fields = parse_fields(fields, &tokens(fields), &|_, _| 0);
    fields.map(|fields| Body::Fields(Box::new(fields))).map_err(|mut error| error.faults.remove(0))
}

fn parse_argument(
    text: &str,
    nickname: Token<'_>,
    arguments: &[Token<'_>],
    parse: impl Fn(&str) -> Result<Body, String>,
) -> Result<Body, ScheduleFieldError> {
    match arguments {
        [argument] => parse(argument.text).map_err(|detail| error_at(text, argument.offset, detail)),
        [] => Err(error_at(
            text,
            text.len(),
            format!(
                "`{}` requires an argument, as in `@every 10m` or `@at 2026-03-01T02:00:00Z`",
                nickname.text
            ),
        )),
        [_, extra, ..] => Err(error_at(
            text,
            extra.offset,
            format!("`{}` takes one argument, without spaces", nickname.text),
        )),
    }
}

fn parse_every(text: &str) -> Result<Body, String> {
    match parse_span(text) {
        Some(every) if every < INTERVAL_MIN => {
            Err(format!("an interval must be at least {INTERVAL_MIN}, such as 10m"))
        }
        Some(every) => Ok(Body::Every(every)),
        None => Err(format!(
            "`{text}` is not a duration such as `10m`, `1h30m` or `90s` (units w, d, h, m, s, ms)"
        )),
    }
}

/// Reads whole numbers with units, largest or not first: `1h30m`, `90s`.
fn parse_span(text: &str) -> Option<Span> {
    let mut rest = text;
    let mut total = 0_u64;
    while !rest.is_empty() {
        let digits = rest.find(|letter: char| !letter.is_ascii_digit())?;
        let (number, unit_on) = rest.split_at(digits);
        let unit = unit_on.split(|letter: char| letter.is_ascii_digit()).next()?;
        let millis = match unit {
            "w" => 604_800_000,
            "d" => 86_400_000,
            "h" => 3_600_000,
            "m" => 60_000,
            "s" => 1_000,
            "ms" => 1,
            _ => return None,
        };
        total = total.checked_add(number.parse::<u64>().ok()?.checked_mul(millis)?)?;
        rest = &unit_on[unit.len()..];
    }
    (!text.is_empty()).then_some(Span(total))
}

fn parse_fields(
    text: &str,
    tokens: &[Token<'_>],
    spread: &dyn Fn(u64, u64) -> u64,
) -> Result<Fields, ScheduleError> {
    let (second, rest) = match tokens {
        [_, _, _, _, _] => (None, tokens),
        [second, rest @ ..] if rest.len() == 5 => (Some(second), rest),
        _ => return Err(wrong_count(text, tokens).into()),
    };
    let mut faults = Vec::new();
    let mut read = |spec: &Spec, token: &Token<'_>| {
        Field::parse(spec, token.text, spread).unwrap_or_else(|error| {
            faults.push(field_error(text, spec, token, &error));
            Field::default()
        })
    };
    let fields = Fields {
        second: second.map_or_else(|| Field::only(0), |token| read(&SECOND, token)),
        minute: read(&MINUTE, &rest[0]),
        hour: read(&HOUR, &rest[1]),
        month_day: read(&DAY_OF_MONTH, &rest[2]),
        month: read(&MONTH, &rest[3]),
        weekday: read(&DAY_OF_WEEK, &rest[4]),
        years: Years::EVERY,
    };
    if faults.is_empty() { Ok(fields) } else { Err(ScheduleError { faults }) }
}

fn field_error(text: &str, spec: &Spec, token: &Token<'_>, error: &FieldParseError) -> ScheduleFieldError {
    let detail = format!("{}: {}; {}", spec.name, error.what, spec.allowed());
    error_at(text, token.offset + error.offset, detail)
}

fn wrong_count(text: &str, tokens: &[Token<'_>]) -> ScheduleFieldError {
    let offset = tokens.get(6).map_or(text.trim_end().len(), |extra| extra.offset);
    let plural = if tokens.len() == 1 { "field" } else { "fields" };
    let detail = format!(
        "it has {} {plural}; expected five (minute, hour, day of month, month, day of week) or six (second first){}",
        tokens.len(),
        if tokens.len() == 7 { "; a trailing year is Quartz syntax: set the syntax to `quartz`" } else { "" }
    );
    error_at(text, offset, detail)
}
