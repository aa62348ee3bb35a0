//! Masks the credentials in a channel's URL.
//!
//! URLs are split as text, because one that refers to secrets cannot be parsed, and because a masked URL that
//! a client sends back must be recognized exactly.

use escapement_security::references;

use super::channel::HIDDEN;

/// An HTTP URL, split without decoding.
struct UrlParts<'a> {
    scheme: &'a str,
    userinfo: Option<&'a str>,
    /// The host and the port.
    host: &'a str,
    /// The path, the query and the fragment.
    tail: &'a str,
}

impl<'a> UrlParts<'a> {
    fn split(url: &'a str) -> Option<Self> {
        let is_http = |scheme: &str| ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known));
        let (scheme, rest) = url.split_once("://").filter(|(scheme, _)| is_http(scheme))?;
        let (authority, tail) = rest.split_at(rest.find(['/', '\\', '?', '#']).unwrap_or(rest.len()));
        let (userinfo, host) = match authority.rsplit_once('@') {
            Some((userinfo, host)) => (Some(userinfo), host),
            None => (None, authority),
        };
        Some(Self { scheme, userinfo, host, tail })
    }

    fn join(&self) -> String {
        let Self { scheme, userinfo, host, tail } = self;
        match userinfo {
            Some(userinfo) => format!("{scheme}://{userinfo}@{host}{tail}"),
            None => format!("{scheme}://{host}{tail}"),
        }
    }
}

/// Whether a text consists only of references to secrets and of separators, so that it reveals nothing.
pub(super) fn has_only_references(text: &str) -> bool {
    let is_separators = |part: &str| part.chars().all(|character| matches!(character, '/' | ':'));
    let mut end = 0;
    for (range, _) in references(text) {
        if !is_separators(&text[end..range.start]) {
            return false;
        }
        end = range.end;
    }
    is_separators(&text[end..])
}

fn userinfo_without_password(userinfo: &str) -> String {
    match userinfo.split_once(':') {
        Some((user, password)) if !has_only_references(password) => format!("{user}:{HIDDEN}"),
        // A user name without a password is a token.
        None if !has_only_references(userinfo) => HIDDEN.to_owned(),
        _ => userinfo.to_owned(),
    }
}

/// Masks the password.
pub(super) fn without_password(url: &str) -> String {
    let Some(parts) = UrlParts::split(url) else { return url.to_owned() };
    let userinfo = parts.userinfo.map(userinfo_without_password);
    UrlParts { userinfo: userinfo.as_deref(), ..parts }.join()
}

/// Masks everything but the scheme, the host and the port: a token in a path or query looks like any other
/// text.
pub(super) fn origin_only(url: &str) -> String {
    if has_only_references(url) {
        return url.to_owned();
    }
    // With an `@` further on, the apparent host may be the start of a password that contains a slash.
    let Some(parts) = UrlParts::split(url).filter(|parts| !parts.tail.contains('@')) else {
        return HIDDEN.to_owned();
    };
    let userinfo = parts.userinfo.map(|text| if has_only_references(text) { text } else { HIDDEN });
    let masked_tail = format!("/{HIDDEN}");
    let tail = if has_only_references(parts.tail) { parts.tail } else { &masked_tail };
    UrlParts { userinfo, tail, ..parts }.join()
}

/// Replaces the masks in a URL that a client sent back. A stored password is never moved to another server.
pub(super) fn restored(url: &str, stored: &str) -> Option<String> {
    if url == HIDDEN || url == origin_only(stored) {
        return Some(stored.to_owned());
    }
    let sent = UrlParts::split(url)?;
    let stored = UrlParts::split(stored)?;
    let is_same_login = (sent.scheme, sent.host) == (stored.scheme, stored.host)
        && sent.userinfo == stored.userinfo.map(userinfo_without_password).as_deref();
    is_same_login.then(|| UrlParts { tail: sent.tail, ..stored }.join())
}

/// Whether a URL has a mask where this module puts one.
pub(super) fn is_masked(url: &str) -> bool {
    UrlParts::split(url).is_some_and(|parts| {
        let password = parts.userinfo.and_then(|userinfo| userinfo.rsplit(':').next());
        password == Some(HIDDEN) || parts.tail.strip_prefix('/').is_some_and(|path| path.starts_with(HIDDEN))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_masked_and_restored() {
        for (stored, for_managers, for_viewers) in [
            ("https://ann:pw@h:8443/in?k=1", "https://ann:***@h:8443/in?k=1", "https://***@h:8443/***"),
            ("HTTP://ann:p@w:x@[::1]", "HTTP://ann:***@[::1]", "HTTP://***@[::1]"),
            ("https://token@h/", "https://***@h/", "https://***@h/"),
            ("https://h?token=1", "https://h?token=1", "https://h/***"),
            ("https://h#token", "https://h#token", "https://h/***"),
            ("https://h\\token", "https://h\\token", "https://h/***"),
            ("https://ann:12/34@h/", "https://ann:12/34@h/", "***"),
            (
                "https://ann:pw@h/{{secrets.a}}",
                "https://ann:***@h/{{secrets.a}}",
                "https://***@h/{{secrets.a}}",
            ),
            ("https://a:{{secrets.a}}@h/t", "https://a:{{secrets.a}}@h/t", "https://***@h/***"),
            ("{{secrets.a}}/t?u=http://h", "{{secrets.a}}/t?u=http://h", "***"),
            ("{{secrets.a}}", "{{secrets.a}}", "{{secrets.a}}"),
        ] {
            assert_eq!(without_password(stored), for_managers);
            assert_eq!(origin_only(stored), for_viewers);
            for shown in [for_managers, for_viewers] {
                assert_eq!(restored(shown, stored).as_deref().unwrap_or(shown), stored);
            }
        }
    }

    #[test]
    fn a_password_follows_a_new_path_but_not_a_new_server() {
        let stored = "https://ann:pw@h/old";
        assert_eq!(restored("https://ann:***@h/new", stored).as_deref(), Some("https://ann:pw@h/new"));
        for url in ["https://ann:***@other/old", "http://ann:***@h/old", "https://bob:***@h/old"] {
            assert_eq!(restored(url, stored), None);
            assert!(is_masked(url));
        }
        assert_eq!(restored("https://h/old", stored), None, "the password can be removed");
    }
}
