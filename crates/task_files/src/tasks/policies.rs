//! A task's failure policies: retries, circuit breakers and misfires.

use std::ops::RangeInclusive;

use escapement_base::limits::{
    ATTEMPTS_MAX, FAILURE_THRESHOLD_MAX, LOSSES_MAX, RETRY_ON_RANGES_MAX, SPAN_MAX,
};
use escapement_base::timestamp::Span;
use escapement_domain::tasks::{definition as domain, retry_on as classes};
use escapement_formats::json::{self, Field, PerMille, Shape, ValidationErrors, read, request_body, shown};
use utoipa::ToSchema;

use super::enums::MisfirePolicy;

/// Valid HTTP status codes.
const HTTP_STATUSES: RangeInclusive<u16> = 100..=599;
/// Exit codes that indicate failure.
const EXIT_CODES: RangeInclusive<u16> = 1..=255;
/// Maximum backoff multiplier, in thousandths.
const MULTIPLIER_PER_MILLE_MAX: u32 = 100_000;
const DEFAULT_RETRY: domain::Retry = domain::Retry::DEFAULT;

request_body! {
    /// How failed attempts are retried.
    #[derive(Debug, ToSchema)]
    pub(crate) struct Retry("retry") {
        /// How many attempts may fail in total. Default: `5`.
        #[schema(minimum = 1, maximum = 1000)]
        max_attempts: u32 = optional(read::integer(1..=ATTEMPTS_MAX)) or DEFAULT_RETRY.max_attempts,
        /// The execution ends as `lost` when this many attempts were lost with their workers. Default: `10`.
        #[schema(minimum = 1, maximum = 1000)]
        max_losses: u32 = optional(read::integer(1..=LOSSES_MAX)) or domain::Definition::MAX_LOSSES,
        /// The delay after the first failure. Default: `1s`.
        initial_delay: Span as String =
            optional(read::span(Span::ZERO..=SPAN_MAX)) or DEFAULT_RETRY.initial_delay,
        /// The factor by which each delay grows. Default: `2.0`.
        #[schema(minimum = 1, maximum = 100)]
        multiplier: PerMille as f64 =
            optional(read::per_mille(1_000..=MULTIPLIER_PER_MILLE_MAX))
            or PerMille(DEFAULT_RETRY.multiplier_per_mille),
        /// The longest delay. Default: `5m`.
        max_delay: Span as String = optional(read::span(Span::ZERO..=SPAN_MAX)) or DEFAULT_RETRY.max_delay,
        /// The fraction by which a delay may be longer or shorter. Default: `0.2`.
        #[schema(minimum = 0, maximum = 1)]
        jitter: PerMille as f64 =
            optional(read::per_mille(0..=1_000)) or PerMille(DEFAULT_RETRY.jitter_per_mille),
        /// Which failures are retried. Default: all.
        retry_on: Option<classes::RetryOn> as Option<RetryOn> = optional(retry_on),
    }
    check |object, errors| check_delays(object, initial_delay, max_delay, errors)
}

impl Retry {
    /// Reads a policy, or the number of attempts, as `--retry` takes it.
    pub(super) fn read_or_count(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        // A template or a form may have put the number into quotes.
        let text = field.node.string().unwrap_or_else(|| field.node.text().to_owned());
        let Some(number) = json::parse(text.as_bytes()).ok().filter(|node| node.shape() == Shape::Number)
        else {
            if field.node.shape() == Shape::Text {
                errors.add(
                    &field.pointer,
                    format!("expected a number of attempts or an object, got `{}`", shown(&text)),
                );
                return None;
            }
            return Self::read(field, errors);
        };
        let attempts = read::integer(0..=ATTEMPTS_MAX)(&Field::new(number, field.pointer.as_str()), errors)?;
        Some(Self::of(domain::Retry { max_attempts: attempts.max(1), ..DEFAULT_RETRY }, None, None))
    }
}

request_body! {
    /// The failure classes that are retried. Any other failure is final.
    #[derive(Debug, ToSchema)]
    pub(crate) struct RetryOn("retry_on") for classes::RetryOn {
        /// HTTP status codes: `429`, `500-599`, or `5xx`.
        #[schema(max_items = 32, example = json!(["5xx", "429"]))]
        http_status: Vec<classes::Numbers> as Vec<String> = optional(http_statuses) or Vec::new(),
        /// Exit codes of programs: `75`, or `1-5`.
        #[schema(max_items = 32, example = json!(["1-5", "75"]))]
        exit_codes: Vec<classes::Numbers> as Vec<String> = optional(exit_codes) or Vec::new(),
        /// Programs that were killed by a signal.
        signal: bool = optional(Field::boolean) or false,
        /// Attempts that timed out.
        timeout: bool = optional(Field::boolean) or false,
        /// Connections that failed or broke.
        connection: bool = optional(Field::boolean) or false,
        /// Anything else, such as a program that cannot be started.
        other: bool = optional(Field::boolean) or false,
    }
}

request_body! {
    /// When to stop calling a target that keeps failing.
    #[derive(Debug, ToSchema)]
    // Responses always have both fields, so the schema requires them, although a request may omit them.
    pub(crate) struct CircuitBreaker("circuit_breaker") for domain::CircuitBreaker {
        /// How many consecutive failures open the breaker.
        failure_threshold: u32 = required_among(|fields, errors| {
            let given = fields.read("failure_threshold", errors, read::integer(1..=FAILURE_THRESHOLD_MAX));
            given.or(Some(domain::CircuitBreaker::DEFAULT.failure_threshold))
        }),
        /// How long it stays open.
        open_for: Span as String = required_among(|fields, errors| {
            let given = fields.read("open_for", errors, read::span(Span(1)..=SPAN_MAX));
            given.or(Some(domain::CircuitBreaker::DEFAULT.open_for))
        }),
    }
}

request_body! {
    /// What happens to occurrences that were not fired in time.
    #[derive(Debug, ToSchema)]
    pub(crate) struct Misfire("misfire") for domain::Misfire {
        /// Which missed occurrences are run. Default: `run_latest`.
        policy: domain::MisfirePolicy as MisfirePolicy =
            optional(Field::word) or domain::MisfirePolicy::default(),
        /// A fire up to this long after its scheduled time, plus jitter, counts as late rather than missed.
        /// Default: `1m`.
        grace: Span as String = optional(read::span(Span::ZERO..=SPAN_MAX)) or default_misfire(policy).grace,
        /// A missed occurrence older than this, plus jitter, is never run. Default: `366d`.
        #[schema(example = "7d")]
        window: Span as String =
            optional(read::span(Span::ZERO..=SPAN_MAX)) or default_misfire(policy).window,
    }
}

impl Misfire {
    /// Reads the object, or only its policy.
    pub(super) fn read_or_policy(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Self> {
        match field.node.shape() {
            Shape::Text => Some(domain::Misfire::of(field.word(errors)?).into()),
            _ => Self::read(field, errors),
        }
    }
}

impl Retry {
    pub(super) fn of(
        retry: domain::Retry,
        retry_on: Option<classes::RetryOn>,
        max_losses: Option<u32>,
    ) -> Self {
        Self {
            max_attempts: retry.max_attempts,
            max_losses: max_losses.unwrap_or(domain::Definition::MAX_LOSSES),
            initial_delay: retry.initial_delay,
            multiplier: PerMille(retry.multiplier_per_mille),
            max_delay: retry.max_delay,
            jitter: PerMille(retry.jitter_per_mille),
            retry_on,
        }
    }

    pub(super) fn backoff(&self) -> domain::Retry {
        domain::Retry {
            max_attempts: self.max_attempts,
            initial_delay: self.initial_delay,
            multiplier_per_mille: self.multiplier.0,
            max_delay: self.max_delay,
            jitter_per_mille: self.jitter.0,
        }
    }

    pub(super) fn stored_max_losses(&self) -> Option<u32> {
        // The default is not stored: a task that is read and saved again stays unchanged, and needs no newer
        // format.
        Some(self.max_losses).filter(|most| *most != domain::Definition::MAX_LOSSES)
    }
}

/// The error points at `initial_delay` if the client wrote it, and otherwise at `max_delay`.
fn check_delays(
    object: &Field<'_>,
    initial_delay: Option<Span>,
    max_delay: Option<Span>,
    errors: &mut ValidationErrors,
) {
    let most = max_delay.unwrap_or(DEFAULT_RETRY.max_delay);
    match initial_delay {
        Some(wait) if wait > most => {
            let detail = format!("must be at most max_delay, which is {}, got {wait}", most);
            errors.add(object.pointer_to("initial_delay"), detail);
        }
        None if most < DEFAULT_RETRY.initial_delay => {
            let detail = format!(
                "must be at least initial_delay, which is {}, got {most}",
                DEFAULT_RETRY.initial_delay
            );
            errors.add(object.pointer_to("max_delay"), detail);
        }
        _ => {}
    }
}

fn default_misfire(policy: Option<domain::MisfirePolicy>) -> domain::Misfire {
    domain::Misfire::of(policy.unwrap_or_default())
}

/// Reads which failures are retried.
fn retry_on(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<classes::RetryOn> {
    let before = errors.len();
    let on = classes::RetryOn::from(RetryOn::read(field, errors)?);
    if on.is_empty() && errors.len() == before {
        let detail = "expected at least one class of failures; omit retry_on to retry every failure, or set max_attempts to 1 to retry none";
        errors.add(&field.pointer, detail);
    }
    Some(on)
}

fn http_statuses(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<classes::Numbers>> {
    numbers(field, "a status", HTTP_STATUSES, "5xx", errors)
}

fn exit_codes(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<classes::Numbers>> {
    numbers(field, "an exit code", EXIT_CODES, "75", errors)
}

/// Reads numbers and ranges of them: `429`, `"500-599"`, or `"5xx"` for statuses.
fn numbers(
    field: &Field<'_>,
    what: &str,
    allowed: RangeInclusive<u16>,
    example: &str,
    errors: &mut ValidationErrors,
) -> Option<Vec<classes::Numbers>> {
    let elements = field.elements_up_to(RETRY_ON_RANGES_MAX, "ranges", errors)?;
    let read = |element: &Field<'_>| {
        let text = element.node.string().unwrap_or_else(|| element.node.text().to_owned());
        let range = range_of(&text).filter(|range| {
            range.first <= range.last && allowed.contains(&range.first) && allowed.contains(&range.last)
        });
        if range.is_none() {
            let least = allowed.start();
            let most = allowed.end();
            let expected = format!("{what} from {least} to {most}, or a range such as `{least}-{most}`");
            let detail = format!("expected {expected} or `{example}`, got {}", shown(&text));
            errors.add(&element.pointer, detail);
        }
        range
    };
    Some(elements.iter().filter_map(read).collect())
}

fn range_of(text: &str) -> Option<classes::Numbers> {
    if let Some(hundred) = text.strip_suffix("xx") {
        let first = hundred.parse::<u16>().ok()?.checked_mul(100)?;
        return Some(classes::Numbers { first, last: first.checked_add(99)? });
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(classes::Numbers { first: first.trim().parse().ok()?, last: last.trim().parse().ok()? })
}
