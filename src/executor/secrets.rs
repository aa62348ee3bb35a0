//! Secrets and tokens in actions: opened and made when an attempt begins, on the node that makes it, and hidden again in all that comes of it.
//!
//! Invariant: nothing but the attempt itself sees a value. What it writes, answers or fails with goes through [`Mask`]. Values of
//! fewer than [`HIDDEN_BYTES_MIN`] bytes are not hidden: they would be found in everything.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use escapement_actors::ports::{
    AttemptEnd, AttemptFailure, AttemptOrder, Clock, Executor, Finished, OutputChunk, OutputSink,
    OutputStream,
};
use escapement_domain::execution::failure::FailureClass;
use escapement_domain::json::{Json, quoted};
use escapement_domain::task::action::{Action, HttpAction, Operation, ProcessAction};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio_util::sync::CancellationToken;

use super::failure;
use crate::security::{Reference, references};

/// Bytes of the shortest value that is hidden.
const HIDDEN_BYTES_MIN: usize = 4;
/// What stands in the place of a value.
const HIDDEN: &str = "***";
/// What goes into a query, a user's name or a password as it is (RFC 3986, 2.3).
const IN_QUERY: AsciiSet = NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// What goes into a path as it is: the steps of a path may be the secret.
const IN_PATH: AsciiSet =
    IN_QUERY.remove(b'/').remove(b':').remove(b'@').remove(b'+').remove(b',').remove(b'=');

/// Opens a tenant's secret, by its name.
pub type SecretSource = Arc<dyn Fn(&str, &str) -> Result<String, String> + Send + Sync>;

/// Decides whether an attempt may open the secret with this name; the error says why not.
pub type SecretGuard = Arc<dyn Fn(&AttemptOrder, &str) -> Result<(), String> + Send + Sync>;

/// Makes a token for an audience that says for whom an attempt is made.
pub type IdTokenSource = Arc<dyn Fn(&AttemptOrder, &str) -> Result<String, String> + Send + Sync>;

/// Puts a tenant's secrets in the places where a text names them.
///
/// # Errors
/// A sentence that says which one cannot be opened, and why.
pub fn with_secrets(tenant: &str, source: &SecretSource, text: &str) -> Result<String, String> {
    let mut written = text.to_owned();
    let id_token = |_: &str| Err("only tasks have them".to_owned());
    Opened { tenant, source: &**source, id_token: &id_token, values: BTreeSet::new() }
        .put(&mut written, as_it_is)?;
    Ok(written)
}

/// Opens the secrets that actions name for the executor within.
pub(super) struct Opening {
    pub(super) within: Arc<dyn Executor>,
    pub(super) secrets: SecretSource,
    pub(super) guard: SecretGuard,
    pub(super) id_tokens: IdTokenSource,
    pub(super) clock: Arc<dyn Clock>,
}

impl Executor for Opening {
    fn run(
        &self,
        mut order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        // Taken out, since the rest of the order is looked at while it is changed.
        let mut action = std::mem::replace(
            &mut order.action,
            Action::Builtin { operation: Operation::Noop, parameters: None },
        );
        let id_token = |audience: &str| (self.id_tokens)(&order, audience);
        let source =
            |tenant: &str, name: &str| (self.guard)(&order, name).and_then(|()| (self.secrets)(tenant, name));
        let (tenant, source, values) = (&*order.tenant, &source, BTreeSet::new());
        let mut opened = Opened { tenant, source, id_token: &id_token, values };
        let done = match &mut action {
            Action::Http(action) => opened.put_into_call(action),
            Action::Process(action) => opened.put_into_program(action),
            Action::Queue { .. } | Action::Builtin { .. } => Ok(()),
        };
        let values = opened.values;
        order.action = action;
        match done {
            Ok(()) if values.is_empty() => self.within.run(order, output, cancel),
            Ok(()) => {
                let mask = Mask::of(&values);
                let output = Arc::new(Masked { within: output, mask: mask.clone() });
                self.within.run(order, output, cancel).map(move |finished| mask.finished(finished)).boxed()
            }
            Err(error) => {
                let (at, stream) = (self.clock.now(), OutputStream::System);
                output.write(OutputChunk { at, stream, text: error.clone() });
                let end: AttemptEnd = failure(FailureClass::NotAllowed, error).into();
                async move { end.into() }.boxed()
            }
        }
    }
}

/// The secrets that an action was found to name.
struct Opened<'a> {
    tenant: &'a str,
    source: &'a dyn Fn(&str, &str) -> Result<String, String>,
    id_token: &'a dyn Fn(&str) -> Result<String, String>,
    values: BTreeSet<String>,
}

impl Opened<'_> {
    fn put_into_call(&mut self, action: &mut HttpAction) -> Result<(), String> {
        self.put(&mut action.url, in_url)?;
        for value in action.headers.values_mut() {
            self.put(value, as_it_is)?;
        }
        // Whatever names a secret there stands within a string.
        action.body.as_mut().map_or(Ok(()), |body| {
            self.put(body, |_, value| {
                let quoted = quoted(value);
                quoted[1..quoted.len() - 1].to_owned()
            })
        })
    }

    fn put_into_program(&mut self, action: &mut ProcessAction) -> Result<(), String> {
        let texts = action.args.iter_mut().chain(action.env.values_mut()).chain(&mut action.stdin);
        for text in texts {
            self.put(text, as_it_is)?;
        }
        Ok(())
    }

    /// Puts values in the places where a text names secrets; `write` writes one as it must stand behind the text before it.
    fn put(&mut self, text: &mut String, write: impl Fn(&str, &str) -> String) -> Result<(), String> {
        let named = references(text);
        if named.is_empty() {
            return Ok(());
        }
        let (mut written, mut end) = (String::new(), 0);
        for (place, reference) in named {
            let value = match reference {
                Reference::Secret(name) => (self.source)(self.tenant, name)
                    .map_err(|reason| format!("the secret `{name}` cannot be opened: {reason}")),
                Reference::IdToken(audience) => (self.id_token)(audience)
                    .map_err(|reason| format!("there is no token for {audience}: {reason}")),
            }?;
            written.push_str(&text[end..place.start]);
            written.push_str(&write(&text[..place.start], &value));
            end = place.end;
            self.values.insert(value);
        }
        written.push_str(&text[end..]);
        *text = written;
        Ok(())
    }
}

fn as_it_is(_: &str, value: &str) -> String {
    value.to_owned()
}

/// Writes a value into a URL so that it cannot change what the rest of it means.
fn in_url(before: &str, value: &str) -> String {
    let is_in_path =
        before.split_once("://").is_some_and(|(_, rest)| rest.contains('/') && !rest.contains('?'));
    utf8_percent_encode(value, if is_in_path { &IN_PATH } else { &IN_QUERY }).to_string()
}

/// Hides values in texts. Cloning is cheap.
#[derive(Clone)]
struct Mask(Arc<[String]>);

impl Mask {
    /// Hides each value as it is, line by line, and as JSON, URLs and Basic authentication have it.
    fn of(values: &BTreeSet<String>) -> Self {
        let mut forms = BTreeSet::new();
        for value in values {
            let json = quoted(value);
            forms.insert(json[1..json.len() - 1].to_owned());
            forms.extend([&IN_QUERY, &IN_PATH].map(|set| utf8_percent_encode(value, set).to_string()));
            forms.insert(BASE64.encode(value));
            forms.extend(value.lines().map(|line| line.trim().to_owned()));
        }
        let mut forms: Vec<String> =
            forms.into_iter().filter(|form| form.len() >= HIDDEN_BYTES_MIN).collect();
        // What is part of another must not spoil it.
        forms.sort_by_key(|form| std::cmp::Reverse(form.len()));
        Self(forms.into())
    }

    fn text(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, form| {
            if text.contains(&**form) { text.replace(&**form, HIDDEN) } else { text }
        })
    }

    /// Hides values in JSON, which stays JSON: a number that is one becomes a string.
    fn json(&self, text: &str) -> String {
        if !self.0.iter().any(|form| text.contains(&**form)) {
            return text.to_owned();
        }
        Json::parse(text).map_or_else(|| quoted(&self.text(text)), |json| self.value(json).to_string())
    }

    fn value(&self, json: Json) -> Json {
        match json {
            Json::Object(fields) => Json::Object(
                fields.into_iter().map(|(name, value)| (self.text(&name), self.value(value))).collect(),
            ),
            Json::List(elements) => {
                Json::List(elements.into_iter().map(|element| self.value(element)).collect())
            }
            Json::Text(text) => Json::Text(self.text(&text)),
            Json::Plain(text) if self.0.contains(&text) => Json::Text(HIDDEN.into()),
            plain => plain,
        }
    }

    fn finished(&self, finished: Finished) -> Finished {
        let json = |text: Option<String>| text.map(|text| self.json(&text));
        let end = match finished.end {
            AttemptEnd::Succeeded { result } => AttemptEnd::Succeeded { result: json(result) },
            AttemptEnd::Failed(AttemptFailure { error, class, result, retry_after, failed_items }) => {
                AttemptEnd::Failed(AttemptFailure {
                    error: self.text(&error),
                    class,
                    result: json(result),
                    retry_after,
                    failed_items: json(failed_items),
                })
            }
            other => other,
        };
        Finished { end, ..finished }
    }
}

/// Takes what an attempt writes, and hides values in it.
struct Masked {
    within: Arc<dyn OutputSink>,
    mask: Mask,
}

impl OutputSink for Masked {
    fn write(&self, chunk: OutputChunk) {
        self.within.write(OutputChunk { text: self.mask.text(&chunk.text), ..chunk });
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{Lines, clock, order};
    use super::*;

    /// Tells what it was asked to do, in what it writes and answers.
    struct Echo;

    impl Executor for Echo {
        fn run(
            &self,
            order: AttemptOrder,
            output: Arc<dyn OutputSink>,
            _: CancellationToken,
        ) -> BoxFuture<'static, Finished> {
            let told = format!("{:?}", order.action);
            output.write(OutputChunk {
                at: order.scheduled_at,
                stream: OutputStream::Stdout,
                text: told.clone(),
            });
            async move { AttemptEnd::Succeeded { result: Some(quoted(&told)) }.into() }.boxed()
        }
    }

    fn secrets() -> SecretSource {
        Arc::new(|tenant, name| match (tenant, name) {
            ("acme", "token") => Ok("a/b\"c?".into()),
            ("acme", "number") => Ok("123456".into()),
            _ => Err(format!("there is no secret `{name}`")),
        })
    }

    fn id_tokens() -> IdTokenSource {
        Arc::new(|order, audience| Ok(format!("{} for {audience}", order.owner)))
    }

    fn call(url: &str, header: &str, body: &str) -> HttpAction {
        HttpAction {
            method: "POST".into(),
            url: url.into(),
            headers: [("Authorization".to_owned(), header.to_owned())].into(),
            body: Some(body.into()),
            completion: Default::default(),
        }
    }

    #[test]
    fn a_value_stands_in_each_place_as_it_must() {
        let source = secrets();
        let id_token = |_: &str| Err(String::new());
        let (tenant, source, values) = ("acme", &*source, BTreeSet::new());
        let mut opened = Opened { tenant, source, id_token: &id_token, values };
        let named = "{{secrets.token}}";
        let mut action = call(
            &format!("https://u:{named}@h/x/{named}?k={named}"),
            &format!("Bearer {named}"),
            &format!(r#"{{"key":"{named}"}}"#),
        );
        opened.put_into_call(&mut action).expect("both are there");
        assert_eq!(action.url, "https://u:a%2Fb%22c%3F@h/x/a/b%22c%3F?k=a%2Fb%22c%3F");
        assert_eq!(action.headers["Authorization"], "Bearer a/b\"c?");
        assert_eq!(action.body.as_deref(), Some(r#"{"key":"a/b\"c?"}"#));
    }

    #[tokio::test]
    async fn the_attempt_alone_sees_it() {
        let lines = Lines::new();
        let opening = Opening {
            within: Arc::new(Echo),
            secrets: secrets(),
            guard: Arc::new(|_, _| Ok(())),
            id_tokens: id_tokens(),
            clock: clock(),
        };
        let action = call("https://h/", "{{secrets.number}}", "null");
        let run = opening.run(order(Action::Http(action)), lines.clone(), CancellationToken::new());
        let AttemptEnd::Succeeded { result: Some(result) } = run.await.end else { panic!("it succeeds") };
        let written = lines.all().into_iter().map(|(_, text)| text).collect::<String>();
        for told in [result, written] {
            assert!(told.contains("***") && !told.contains("123456"), "{told}");
        }
    }

    #[tokio::test]
    async fn a_token_for_its_target_is_made_for_the_attempt_and_hidden_as_secrets_are() {
        let opening = Opening {
            within: Arc::new(Echo),
            secrets: secrets(),
            guard: Arc::new(|_, _| Ok(())),
            id_tokens: id_tokens(),
            clock: clock(),
        };
        let action = call("https://h/", "Bearer {{id_token:https://h}}", "null");
        let run = opening.run(order(Action::Http(action)), Lines::new(), CancellationToken::new());
        let AttemptEnd::Succeeded { result: Some(result) } = run.await.end else { panic!("it succeeds") };
        assert!(result.contains("Bearer ***"), "{result}");
    }

    #[tokio::test]
    async fn without_its_secret_nothing_is_begun() {
        let lines = Lines::new();
        let opening = Opening {
            within: Arc::new(Echo),
            secrets: secrets(),
            guard: Arc::new(|_, _| Ok(())),
            id_tokens: id_tokens(),
            clock: clock(),
        };
        let mut action = ProcessAction::new("/usr/bin/env");
        action.env.insert("KEY".into(), "{{secrets.gone}}".into());
        let run = opening.run(order(Action::Process(action)), lines.clone(), CancellationToken::new());
        let AttemptEnd::Failed(failure) = run.await.end else { panic!("it fails") };
        assert_eq!(failure.class, FailureClass::NotAllowed);
        assert!(failure.error.contains("there is no secret `gone`"), "{}", failure.error);
        assert_eq!(lines.all().len(), 1);
    }

    #[test]
    fn hidden_json_stays_json() {
        let mask = Mask::of(&["123456".to_owned(), "line one\nline two".to_owned()].into());
        assert_eq!(mask.json(r#"{"n":123456,"text":"is 123456","m":1234567}"#), {
            r#"{"m":1234567,"n":"***","text":"is ***"}"#
        });
        assert_eq!(mask.text("x line two"), "x ***");
    }
}
