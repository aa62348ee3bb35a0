//! Calls that contain secrets: what the URL cache keeps.

use super::super::super::secrets::SecretInjector;
use super::super::super::{LauncherCommand, ProcessExecutor, ProcessRules};
use super::*;
use crate::action_runner::ActionRunner;

#[tokio::test]
async fn only_urls_without_secrets_are_cached() {
    let target = Target::responding(respond("200 OK", "")).await;
    let http = executor(Cidr::LOOPBACK);
    let opening = SecretInjector {
        inner: Arc::new(http.clone()),
        // Too short to be masked, and still a secret.
        secrets: Arc::new(|_, _| Ok("pin".into())),
        guard: Arc::new(|_, _| Ok(())),
        id_tokens: Arc::new(|_, _| Ok("a-token".into())),
        clock: clock(),
    };
    let url = &target.url;
    let mut in_header = post(url);
    in_header.headers.insert("X-Key".into(), "{{secrets.key}}".into());
    for action in [
        post(&format!("{url}/{{{{secrets.key}}}}")),
        post(&format!("{url}?token={{{{id_token:a}}}}")),
        post(&url.replace("://", "://ann:password@")),
        in_header,
    ] {
        let end = opening.run(order(Action::Http(action)), Lines::new(), CancellationToken::new()).await.end;
        assert!(matches!(end, AttemptEnd::Succeeded { .. }), "{end:?}");
    }
    let work = tempfile::tempdir().expect("a directory");
    let process = ProcessExecutor::new(
        ProcessRules::default(),
        work.path().into(),
        LauncherCommand::default(),
        clock(),
    );
    let runner = ActionRunner { http: http.clone(), process: process.expect("an executor"), clock: clock() };
    runner
        .attempt_action("acme", "message", Action::Http(post(&format!("{url}/hook-key"))), Span::seconds(30))
        .await
        .expect("sent");
    assert_eq!(http.0.get().targets.urls(), [url.as_str()]);
}
