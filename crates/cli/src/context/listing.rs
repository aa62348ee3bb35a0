//! Pagination options.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use serde_json::value::RawValue;

/// Selects a page of a list.
#[derive(Debug, Args)]
pub(crate) struct ListOptions {
    /// Maximum number of results, up to 1000
    #[arg(long, default_value = "100", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    limit: u32,
    /// Continue from the cursor of the previous page
    #[arg(long)]
    cursor: Option<String>,
}

impl ListOptions {
    /// The request for a page of a list.
    pub(crate) fn request(&self, list: &str) -> Request {
        self.page(Request::get(["api", list, ""]))
    }

    /// Restricts the request for a list to this page.
    pub(crate) fn page(&self, list: Request) -> Request {
        list.query("limit", Some(self.limit)).query("cursor", self.cursor.as_ref())
    }
}

/// Fetches all pages of a list, and returns them as one response whose items are unchanged.
pub(crate) async fn all_pages(client: &Client, list: &Request) -> Result<ApiResponse, Failure> {
    let items: Vec<Box<RawValue>> = client.fetch_all(list).await?;
    let items = Vec::from_iter(items.iter().map(|item| item.get())).join(",");
    Ok(list.response(format!(r#"{{"items":[{items}],"next_cursor":null}}"#)))
}
