//! The options that search executions by their parameters and errors.

use clap::Args;
use escapement_client::client::Request;
use escapement_domain::executions::cause::Cause;
use escapement_domain::executions::filter::ExecutionFilter;

/// Filters executions by their parameters and errors.
#[derive(Debug, Args)]
pub(crate) struct SearchOptions {
    /// Only executions with this value of a parameter; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_parameter)]
    pub(crate) param: Vec<String>,
    /// Only executions whose error contains this text, ignoring case
    #[arg(long, value_name = "TEXT", value_parser = parse_error)]
    pub(crate) error: Option<String>,
    /// Only failed executions with this cause, from `execution errors`
    #[arg(long, value_name = "CAUSE", value_parser = parse_cause)]
    pub(crate) cause: Option<String>,
}

fn parse_parameter(text: &str) -> Result<String, String> {
    ExecutionFilter::default().add_parameter(text).map(|()| text.into())
}

fn parse_error(text: &str) -> Result<String, String> {
    ExecutionFilter::default().set_error(text).map(|()| text.into())
}

fn parse_cause(text: &str) -> Result<String, String> {
    text.parse::<Cause>().map(|_| text.into())
}

impl SearchOptions {
    pub(crate) fn is_empty(&self) -> bool {
        self.param.is_empty() && self.error.is_none() && self.cause.is_none()
    }

    pub(crate) fn narrow(&self, mut request: Request) -> Request {
        if self.is_empty() {
            return request;
        }
        for condition in &self.param {
            request = request.query("param", Some(condition));
        }
        request.query("error", self.error.as_ref()).query("cause", self.cause.as_ref()).slow()
    }
}
