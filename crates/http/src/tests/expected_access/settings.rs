//! The access to the settings.

use super::Needs::{self, NoLimits};
use super::Reads::{self, Cookie};

pub(super) const EXPECTED: &[(Reads, &str, Needs, &str)] = &[
    (
        Cookie,
        "notifications.manage",
        NoLimits,
        "GET:/notifications/{name}/undelivered/discard \
         GET:/notifications/{name}/undelivered/{number}/discard GET:/settings/notifications/new \
         POST:/settings/notifications/new GET:/settings/notifications/{name}/edit \
         POST:/settings/notifications/{name}/edit GET:/settings/notifications/{name}/delete \
         POST:/settings/notifications/{name}/delete GET:/settings/alerts/new POST:/settings/alerts/new \
         GET:/settings/alerts/{name}/edit POST:/settings/alerts/{name}/edit \
         GET:/settings/alerts/{name}/delete POST:/settings/alerts/{name}/delete",
    ),
    (
        Cookie,
        "secrets.manage",
        NoLimits,
        "GET:/settings/secrets GET:/settings/secrets/new POST:/settings/secrets/new \
         GET:/settings/secrets/{name}/edit POST:/settings/secrets/{name}/edit \
         GET:/settings/secrets/{name}/delete POST:/settings/secrets/{name}/delete",
    ),
    (
        Cookie,
        "tokens.manage",
        NoLimits,
        "GET:/settings/api-keys GET:/settings/api-keys/new POST:/settings/api-keys/new \
         GET:/settings/api-keys/{name}/delete POST:/settings/api-keys/{name}/delete \
         GET:/settings/api-keys/{name}/rotate POST:/settings/api-keys/{name}/rotate \
         GET:/settings/api-keys/confirm POST:/settings/api-keys/confirm \
         GET:/settings/grants GET:/settings/grants/new POST:/settings/grants/new \
         GET:/settings/grants/{name}/edit POST:/settings/grants/{name}/edit \
         GET:/settings/grants/{name}/delete POST:/settings/grants/{name}/delete",
    ),
    (
        Cookie,
        "agents.manage",
        NoLimits,
        "GET:/settings/agent-tokens GET:/settings/agent-tokens/new POST:/settings/agent-tokens/new \
         GET:/settings/agent-tokens/{name}/delete POST:/settings/agent-tokens/{name}/delete",
    ),
    (Cookie, "tasks.read", NoLimits, "GET:/settings/calendars"),
    (
        Cookie,
        "calendars.manage",
        NoLimits,
        "GET:/settings/calendars/new POST:/settings/calendars/new GET:/settings/calendars/{name}/edit \
         POST:/settings/calendars/{name}/edit GET:/settings/calendars/{name}/delete \
         POST:/settings/calendars/{name}/delete",
    ),
    (
        Cookie,
        "limits.manage",
        NoLimits,
        "GET:/settings/pools/new POST:/settings/pools/new GET:/settings/pools/{name}/edit \
         POST:/settings/pools/{name}/edit GET:/settings/pools/{name}/delete \
         POST:/settings/pools/{name}/delete GET:/settings/limits/new POST:/settings/limits/new \
         GET:/settings/limits/{name}/edit POST:/settings/limits/{name}/edit \
         GET:/settings/limits/{name}/delete POST:/settings/limits/{name}/delete",
    ),
    (
        Cookie,
        "hooks.manage",
        NoLimits,
        "GET:/settings/hooks/new POST:/settings/hooks/new GET:/settings/hooks/{name}/edit \
         POST:/settings/hooks/{name}/edit GET:/settings/hooks/{name}/delete \
         POST:/settings/hooks/{name}/delete GET:/settings/hooks/{name}/rotate \
         POST:/settings/hooks/{name}/rotate",
    ),
];
