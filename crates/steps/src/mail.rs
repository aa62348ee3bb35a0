//! The step `mail`.
//!
//! Invariants: either all recipients get the mail or none does, so that a retry sends no second copy to some. Once the
//! server has confirmed the mail, the step succeeds.

mod message;

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use escapement_smtp::{Profile, SmtpClient};

use self::message::Message;
use crate::attempt::{Attempt, Failure};
use crate::inputs::Inputs;

const PROFILE: Profile = Profile {
    connect_timeout: Duration::from_secs(30),
    command_timeout: Duration::from_secs(120),
    // RFC 5321, 4.5.3.2.6.
    content_timeout: Duration::from_secs(600),
    server_setting: "`server`",
    sender_setting: "the address in `from`",
    authorities_setting: "this host's certificates or the file in $SSL_CERT_FILE",
    ignores_unknown_options: false,
};

const NOT_SENT: &str = "nobody got the mail";
const AWAITING_CONFIRMATION: &str = "waiting for the server's confirmation until `kill_grace` ends; without it, the mail may still be delivered";

pub(crate) fn run(inputs: &Inputs, attempt: &Attempt) -> Result<(), Failure> {
    let client = SmtpClient::new(&inputs.text("server")?, None, Vec::new(), &PROFILE)
        .map_err(|error| Failure(format!("server: {error}")))?;
    let message = Message::compose(inputs, &attempt.execution_id)?;

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure(format!("cannot start: {error}")))?;
    let outcome = runtime.block_on(deliver(&client, message, attempt));
    // Dropping the runtime would wait for a name lookup that hangs.
    runtime.shutdown_background();
    outcome
}

async fn deliver(client: &SmtpClient, message: Message, attempt: &Attempt) -> Result<(), Failure> {
    let stopped = || Failure(format!("stopped; {NOT_SENT}"));
    let recipients = message.recipients.len();
    let opened = attempt.stop.run_until_cancelled(client.open(&message.sender, message.recipients)).await;
    let mut session = opened.ok_or_else(stopped)?.map_err(|error| Failure(error.message))?;
    if let Some(refusal) = session.refusal() {
        session.close().await;
        return Err(Failure(format!("{}; {NOT_SENT}", refusal.message)));
    }
    if attempt.stop.is_cancelled() {
        return Err(stopped());
    }

    // A confirmation that has arrived takes precedence over the stop.
    let is_sent = AtomicBool::new(false);
    let mut sending = session.send_observed(&message.content, &is_sent);
    let sent = match attempt.stop.run_until_cancelled(&mut sending).await {
        Some(sent) => sent,
        // The mail cannot be taken back, and after a failure a retry would send a second copy.
        None if is_sent.load(Ordering::Relaxed) => {
            let _ = writeln!(std::io::stderr(), "mail: {AWAITING_CONFIRMATION}");
            sending.as_mut().await
        }
        None => return Err(stopped()),
    };
    drop(sending);
    sent.map_err(|error| Failure(error.message))?;

    // `println!` would panic if the output is closed.
    let plural = if recipients == 1 { "" } else { "s" };
    let _ =
        writeln!(std::io::stdout(), "the server has accepted the mail for {recipients} recipient{plural}");
    attempt.stop.run_until_cancelled(session.close()).await;
    Ok(())
}
