//! Explains why a request got no response, or none that can be trusted.

use std::error::Error as _;

use super::{Client, Request};
use crate::failure::{CONNECTION_REFUSED, Failure};
use crate::screen::note;

pub(super) const CA_ADVICE: &str = "pass the certificate of the cluster's CA with --ca-file or ESCAPEMENT_CA_FILE, or add --context NAME if a context has it";

impl Client {
    /// Fails if the response is from a node that is too old. A change that has taken effect gets a warning instead.
    pub(super) async fn check_release(
        &self,
        request: &Request,
        response: &reqwest::Response,
    ) -> Result<(), Failure> {
        let is_authenticated = request.path.first().is_some_and(|part| part == "api");
        if !is_authenticated {
            return Ok(());
        }

        let Err(older) = self.releases.check(&self.http, &self.address, response).await else {
            return Ok(());
        };
        if request.is_change() && response.status().is_success() {
            note(&format!("warning: the request was accepted, although {older}; {}", older.remedy()));
            return Ok(());
        }
        Err(Failure::stopped(&older).advise(older.remedy()))
    }

    pub(super) fn failure(&self, request: &Request, error: &reqwest::Error) -> Failure {
        let reason = root_cause(error);
        if !error.is_connect() {
            return self.no_response(request, reason);
        }

        let address = self.address.as_str().trim_end_matches('/').to_owned();
        // The reply of a server without TLS is not a valid TLS record.
        if reason.contains("InvalidContentType") {
            let advice = format!("use --address {}", address.replacen("https:", "http:", 1));
            return Failure::stopped(format!("cannot reach {address}: it does not speak TLS")).advise(advice);
        }
        match reason.strip_prefix("invalid peer certificate: ") {
            // A bad signature is that of another CA with the same name.
            Some("UnknownIssuer" | "BadSignature") => {
                let advice = match &self.ca_file {
                    Some(file) => format!("{} is not this cluster's CA: check the address, or pass another --ca-file", file.display()),
                    None => CA_ADVICE.into(),
                };
                Failure::stopped(format!("cannot trust {address}: its certificate is from an unknown certificate authority"))
                    .advise(advice)
            }
            Some(_) => Failure::stopped(format!("cannot reach {address}: {reason}"))
                .advise("the node needs a current certificate for this address, from a CA of the system or of --ca-file"),
            None => Failure::Unreachable { address, reason },
        }
    }

    pub(super) fn no_response(&self, request: &Request, reason: String) -> Failure {
        let address = self.address.as_str().trim_end_matches('/').to_owned();
        if request.is_change() {
            Failure::NoResponse { address, reason }
        } else {
            Failure::Unreachable { address, reason }
        }
    }
}

/// The innermost cause, which is the operating system's error.
fn root_cause(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "timed out".into();
    }
    let mut cause = error.source();
    let mut text = "the connection failed".to_owned();
    while let Some(inner) = cause {
        text = match inner.downcast_ref::<std::io::Error>().map(std::io::Error::kind) {
            Some(std::io::ErrorKind::ConnectionRefused) => CONNECTION_REFUSED.into(),
            _ => inner.to_string(),
        };
        cause = inner.source();
    }
    text
}
