//! Takes the input `url` apart.
//!
//! The `url` crate refuses forms that libpq accepts, such as several hosts, or a user without a host. No error quotes
//! any part of the URL, because a password with an unencoded `/` looks like a port and a path.

use percent_encoding::percent_decode_str;

use super::session::{Engine, Url};
use super::{mysql, postgresql, sqlite};
use crate::attempt::Failure;

/// `password` and `database` replace those of the URL, unless they are empty.
pub(super) fn parse(
    text: &str,
    password: String,
    database: String,
) -> Result<(&'static Engine, Url), Failure> {
    let (scheme, rest) = text.trim_end_matches(['\r', '\n']).split_once(':').unwrap_or_default();
    let (engine, mut url): (&'static Engine, _) = match (scheme, rest.strip_prefix("//")) {
        ("postgres" | "postgresql", Some(rest)) => (&postgresql::ENGINE, server_url(rest)?),
        ("mysql" | "mariadb", Some(rest)) => (&mysql::ENGINE, server_url(rest)?),
        ("sqlite", path) => (&sqlite::ENGINE, file_url(path.unwrap_or(rest))?),
        _ => {
            return Err(Failure(
                "url: expected one that begins with postgres://, mysql:// or sqlite:".to_owned(),
            ));
        }
    };

    if !password.is_empty() {
        url.password = password;
    }
    if !database.is_empty() {
        url.database = database;
        url.options.retain(|(name, _)| name != "dbname");
    }
    Ok((engine, url))
}

fn malformed() -> Failure {
    let form = "url: expected SCHEME://USER:PASSWORD@HOST:PORT/DATABASE";
    Failure(format!("{form}; put a password that has a / into the input `password`, or write the / as %2F"))
}

fn decode(text: &str) -> Result<String, Failure> {
    percent_decode_str(text).decode_utf8().map(String::from).map_err(|_| malformed())
}

fn file_url(text: &str) -> Result<Url, Failure> {
    let (path, query) = text.rsplit_once('?').filter(|(_, query)| query.contains('=')).unwrap_or((text, ""));
    let mut url = Url { database: path.to_owned(), ..Url::default() };
    add_options(&mut url, query)?;
    Ok(url)
}

fn server_url(text: &str) -> Result<Url, Failure> {
    let mut url = Url::default();

    // A password can have any character but `/`, so the login ends at the last `@` before the path.
    let mut rest = text;
    if let Some(at) = text[..text.find('/').unwrap_or(text.len())].rfind('@') {
        let (user, password) = text[..at].split_once(':').unwrap_or((&text[..at], ""));
        // In `host?user=ann@example.com`, the `@` belongs to an option.
        if !user.contains('?') {
            url.user = decode(user)?;
            url.password = decode(password)?;
            rest = &text[at + 1..];
        }
    }

    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    if rest.contains('@') {
        return Err(malformed());
    }
    let (hosts, database) = rest.split_once('/').unwrap_or((rest, ""));
    url.database = decode(database)?;
    for host in hosts.split_terminator(',') {
        let (name, port) = host.rsplit_once(':').filter(|_| !host.ends_with(']')).unwrap_or((host, ""));
        let port = if port.is_empty() { None } else { Some(port.parse().map_err(|_| malformed())?) };
        url.hosts.push((decode(name.trim_matches(['[', ']']))?, port));
    }
    add_options(&mut url, query)?;
    Ok(url)
}

fn add_options(url: &mut Url, query: &str) -> Result<(), Failure> {
    for option in query.split('&').filter(|it| !it.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        // Engines name the options that they refuse, so a name must not be the rest of a password.
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte)) {
            return Err(malformed());
        }
        if name == "password" {
            url.password = decode(value)?;
        } else {
            url.options.push((name.to_owned(), decode(value)?));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Result<Url, Failure> {
        parse(text, String::new(), String::new()).map(|(_, url)| url)
    }

    #[test]
    fn the_forms_of_libpq_are_read() {
        let found = url("postgresql://ann:p@s?s%2F@[::1],db:5433,%2Frun/my%20shop?user=a@b&ssl").unwrap();
        assert_eq!([found.user, found.password, found.database], ["ann", "p@s?s/", "my shop"]);
        assert_eq!(found.hosts, [("::1".into(), None), ("db".into(), Some(5433)), ("/run".into(), None)]);
        assert_eq!(found.options, [("user".into(), "a@b".into()), ("ssl".into(), String::new())]);

        assert_eq!(url("postgres://").unwrap(), Url::default());
        assert_eq!(url("postgres://db?password=a@b").unwrap().password, "a@b");
        assert_eq!(url("sqlite:///srv/100%25?.db?mode=rwc").unwrap().database, "/srv/100%25?.db");
    }

    #[test]
    fn a_password_with_a_slash_is_refused_without_being_quoted() {
        for password in ["Zq8/kXm", "12/kXm", "/kXm", "a@Zq8/kXm", "12/Zq8?kXm", "Zq8?a/kXm"] {
            let failure = url(&format!("postgres://ann:{password}@db:1/shop")).unwrap_err();
            assert_eq!(failure.0, malformed().0);
        }
    }

    #[test]
    fn the_inputs_replace_the_password_and_the_database() {
        let (_, found) = parse("postgres://a:b@db/c?dbname=d&password=e", "x/y".into(), "z".into()).unwrap();
        assert_eq!([found.password, found.database], ["x/y", "z"]);
        assert_eq!(found.options, []);
    }
}
