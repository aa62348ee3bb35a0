//! Splits a script for MySQL into statements, and finds out how they use variables.
//!
//! `@name` is a placeholder if the step has such a parameter, and otherwise a variable of the script. MySQL reads an
//! unset variable as NULL, so a variable that no statement sets is refused.

use crate::sql::session::{Parameters, Placeholder, Statement, StatementError, StatementKind};
use crate::sql::tokens::{Dialect, Lexer, Token, TokenKind, is_at, is_before, position, refusal, unquoted};

#[rustfmt::skip]
const CLIENT_COMMANDS: &[&str] = &[
    "charset", "clear", "connect", "edit", "ego", "exit", "go", "nopager", "notee", "nowarning", "pager", "print",
    "prompt", "quit", "rehash", "resetconnection", "sandbox", "source", "status", "system", "tee", "warnings",
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Usage {
    /// A constant can take the variable's place.
    Value,
    /// A whole argument of `CALL` or `LOAD DATA`, which may set the variable.
    Argument,
    /// It is read where a constant cannot stand: after `USING`, or in a comment that the server may skip.
    Reference,
    /// It is in the definition of a routine, a trigger or an event, which reads it when it runs.
    Stored,
    Assigned,
}

/// The name of a variable's token. MySQL ignores its case.
pub(super) fn variable_name(token: &Token<'_>) -> String {
    unquoted(&token.text[1..]).to_ascii_lowercase()
}

/// The index of the parameter for which a variable stands.
pub(super) fn parameter_of(token: &Token<'_>, parameters: &Parameters) -> Option<usize> {
    let name = variable_name(token);
    parameters.iter().position(|parameter| parameter.0.eq_ignore_ascii_case(&name))
}

fn defines_program(tokens: &[Token<'_>]) -> bool {
    const OBJECTS: &[&str] =
        &["trigger", "procedure", "function", "event", "package", "table", "view", "user"];
    is_at(tokens, 0, &["create", "alter"])
        && position(tokens, OBJECTS).is_some_and(|object| is_at(tokens, object, &OBJECTS[..5]))
}

/// The index and the usage of each variable in a statement.
pub(super) fn variables(tokens: &[Token<'_>]) -> Vec<(usize, Usage)> {
    let is_program = defines_program(tokens);
    let mut found = Vec::new();
    let mut depth = 0;
    let mut is_in_set = false;
    let mut is_in_into = false;
    for (index, token) in tokens.iter().enumerate() {
        if token.kind != TokenKind::Variable {
            depth += i32::from(token.text == "(") - i32::from(token.text == ")");
            is_in_set = token.text != ";" && (is_in_set || is_at(tokens, index, &["set", "diagnostics"]));
            is_in_into = is_at(tokens, index, &["into"]) || (is_in_into && token.text == ",");
            continue;
        }

        let begins_assignment = is_before(tokens, index, &["set", ",", "diagnostics"])
            || (index > 0 && is_before(tokens, index - 1, &["condition"]));
        let usage = if is_in_into
            || is_at(tokens, index + 1, &[":"])
            || (is_in_set && depth == 0 && begins_assignment && is_at(tokens, index + 1, &["="]))
        {
            Usage::Assigned
        } else if is_program {
            Usage::Stored
        } else if token.is_versioned || is_at(tokens, 0, &["execute"]) {
            Usage::Reference
        } else if is_at(tokens, 0, &["call", "load"])
            && depth == 1
            && is_before(tokens, index, &["(", ","])
            && is_at(tokens, index + 1, &[",", ")"])
        {
            Usage::Argument
        } else {
            Usage::Value
        };
        found.push((index, usage));
    }
    found
}

/// Whether a semicolon after these tokens is within a `BEGIN … END` that they have opened.
fn is_in_block(tokens: &[Token<'_>]) -> bool {
    let is_anonymous_block = is_at(tokens, 0, &["begin"]) && is_at(tokens, 1, &["not"]);
    if !is_anonymous_block && !defines_program(tokens) {
        return false;
    }
    let mut depth = 0;
    for index in 0..tokens.len() {
        if is_before(tokens, index, &[".", "end"]) && !is_at(tokens, index, &["end"]) {
            continue;
        }
        if is_at(tokens, index, &["begin", "case"]) {
            depth += 1;
        } else if is_at(tokens, index, &["end"])
            && !is_before(tokens, index, &["."])
            && !is_at(tokens, index + 1, &["if", "loop", "while", "repeat", "for"])
        {
            depth -= 1;
        }
    }
    depth > 0
}

/// Whether `next` ends the statement that has these tokens so far.
fn ends_statement(tokens: &[Token<'_>], next: &Token<'_>) -> bool {
    const SIMPLE: &[&str] =
        &["insert", "update", "delete", "replace", "select", "call", "drop", "set", "use"];
    if next.is_versioned {
        return false;
    }
    match next.kind {
        TokenKind::Delimiter => next.text != ";" || !is_in_block(tokens),
        // The server would split these too, but would not say which of them has failed or has changed rows.
        _ => next.text == ";" && (tokens.is_empty() || is_at(tokens, 0, SIMPLE)),
    }
}

fn kind_of(tokens: &[Token<'_>]) -> StatementKind {
    let continues =
        position(tokens, &["to", "chain"]).is_some_and(|index| !is_before(tokens, index, &["no"]));
    if (is_at(tokens, 0, &["begin"]) && tokens.len() <= 2)
        || (is_at(tokens, 0, &["start"]) && is_at(tokens, 1, &["transaction"]))
    {
        StatementKind::Begin
    } else if is_at(tokens, 0, &["commit"]) && !continues {
        StatementKind::Commit
    } else if is_at(tokens, 0, &["rollback"]) && !continues {
        StatementKind::Rollback
    } else {
        StatementKind::Ordinary
    }
}

/// The mode that a statement sets, if it sets one.
fn dialect_after(tokens: &[Token<'_>]) -> Option<Dialect> {
    let mode = position(tokens, &["sql_mode", "@@sql_mode", "@@session.sql_mode"])?;
    if !is_at(tokens, 0, &["set"]) || is_before(tokens, mode, &["=", "global", "statement"]) {
        return None;
    }
    let has_escapes =
        !tokens.iter().any(|token| token.text.to_ascii_uppercase().contains("NO_BACKSLASH_ESCAPES"));
    Some(if has_escapes { Dialect::Mysql } else { Dialect::MysqlWithoutEscapes })
}

fn client_command(line: usize, name: &str) -> StatementError {
    refusal(line, format!("`{name}` is a command of the mysql client, and this step runs only SQL"))
}

/// Reads the next statement into `tokens`, and returns its first line and its bytes, with any version marks.
fn next_statement<'a>(
    lexer: &mut Lexer<'a>,
    tokens: &mut Vec<Token<'a>>,
) -> Result<Option<(usize, std::ops::Range<usize>)>, StatementError> {
    let mut place: Option<(usize, std::ops::Range<usize>)> = None;
    tokens.clear();
    while let Some(token) = lexer.next_token()? {
        if token.text == "\\" {
            return Err(client_command(
                token.line,
                &format!("\\{}", lexer.rest_of_line().get(..1).unwrap_or("")),
            ));
        }
        if place.is_none() && is_at(&[token], 0, CLIENT_COMMANDS) {
            return Err(client_command(token.line, token.text));
        }
        if place.is_none() && is_at(&[token], 0, &["delimiter"]) {
            let delimiter = lexer.rest_of_line().split_whitespace().next().unwrap_or("");
            lexer.delimiter = delimiter.trim_matches(['\'', '"', '`']);
            if lexer.delimiter.is_empty() {
                return Err(refusal(token.line, "DELIMITER needs a delimiter, such as $$".to_owned()));
            }
            continue;
        }

        if ends_statement(tokens, &token) {
            if !tokens.is_empty() {
                break;
            }
            place = None;
            continue;
        }
        place.get_or_insert((token.line, token.start..0)).1.end = token.end();
        if token.kind != TokenKind::VersionMark {
            tokens.push(token);
        }
        // `USE` is also a command of the client, and so needs no delimiter.
        if tokens.len() == 2 && is_at(tokens, 0, &["use"]) && !token.is_versioned {
            break;
        }
    }
    Ok(if tokens.is_empty() { None } else { place })
}

pub(super) fn split(script: &str, parameters: &Parameters) -> Result<Vec<Statement>, StatementError> {
    let mut lexer = Lexer::new(script, Dialect::Mysql);
    let mut statements = Vec::new();
    let mut tokens = Vec::new();
    let mut own_variables = Vec::new();
    while let Some((line, bytes)) = next_statement(&mut lexer, &mut tokens)? {
        let is_load = is_at(&tokens, 0, &["load"]);
        if is_load
            && position(&tokens, &["infile"]).is_some_and(|index| is_before(&tokens, index, &["local"]))
        {
            return Err(refusal(line, super::LOCAL_INFILE.to_owned()));
        }
        lexer.dialect = dialect_after(&tokens).unwrap_or(lexer.dialect);

        let mut placeholders = Vec::new();
        for (index, usage) in variables(&tokens) {
            let token = &tokens[index];
            if let Some(parameter) = parameter_of(token, parameters) {
                let range = token.start - bytes.start..token.end() - bytes.start;
                placeholders.push(Placeholder { name: parameters[parameter].0.clone(), range });
            } else {
                let usage = if is_load && usage == Usage::Argument { Usage::Assigned } else { usage };
                own_variables.push((variable_name(token), usage, token.line));
            }
        }
        let text = script[bytes].to_owned();
        statements.push(Statement { line, text, kind: kind_of(&tokens), placeholders, copy_data: None });
    }

    check_assigned(&own_variables)?;
    Ok(statements)
}

/// Refuses a variable that nothing sets. Each entry has a name, a usage and a line.
fn check_assigned(variables: &[(String, Usage, usize)]) -> Result<(), StatementError> {
    for (index, (name, usage, line)) in variables.iter().enumerate() {
        // An argument that nothing else mentions is more likely a misspelt parameter than a procedure's output.
        let sets_it = |(other_index, other): (usize, &(String, Usage, usize))| {
            let is_output = other.1 == Usage::Argument && other_index != index;
            other.0 == *name
                && (other.1 == Usage::Assigned
                    || is_output
                    || (*usage == Usage::Argument && other_index > index))
        };
        if *usage != Usage::Stored && *usage != Usage::Assigned && !variables.iter().enumerate().any(sets_it)
        {
            let remedy = format!("if a routine sets it, begin with SET @{name} = NULL");
            return Err(refusal(
                *line,
                format!("@{name} is not among the parameters, and no statement sets it; {remedy}"),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inputs::Scalar;

    fn statements(script: &str) -> Result<Vec<Statement>, StatementError> {
        split(script, &[("Day".to_owned(), Scalar::Null)])
    }

    fn texts(script: &str) -> Vec<String> {
        statements(script).unwrap().into_iter().map(|statement| statement.text).collect()
    }

    #[test]
    fn quotes_and_comments_hide_delimiters() {
        let first = r#"select 'a;\';''', "b;", `c;\`, 1--1"#;
        assert_eq!(
            texts(&format!("# ;\n{first};; -- ;\n/* ; */ use shop\nselect 2\\G")),
            [first, "use shop", "select 2"]
        );
        assert_eq!(texts(r"set sql_mode = 'NO_BACKSLASH_ESCAPES'; select '\'; select 2").len(), 3);
    }

    #[test]
    fn a_program_is_one_statement_with_or_without_a_delimiter() {
        let body = "create trigger t before insert on a for each row begin if new.end then \
                    set new.b = case when 1 then 2 end; end if; case 1 when 1 then begin end; end case; end";
        assert_eq!(texts(&format!("{body}; select 1")), [body, "select 1"]);
        let script = format!("DELIMITER $$\ndrop trigger t; {body}$$\ndelimiter ;\nselect 1;");
        assert_eq!(texts(&script), ["drop trigger t", body, "select 1"]);
        assert_eq!(texts("create table event (begin int); select 1").len(), 2);
    }

    #[test]
    fn versioned_comments_are_code() {
        let set = "/*!40101 SET @OLD=@@SQL_MODE, SQL_MODE='' */";
        let script =
            format!("/*M!999999\\- enable the sandbox mode */\n{set};\n/*!40101 SET SQL_MODE=@old */;");
        assert_eq!(texts(&script), [set, "/*!40101 SET SQL_MODE=@old */"]);
    }

    #[test]
    fn a_refusal_names_the_line_and_the_cause() {
        for (script, cause) in [
            ("source a.sql", "`source`"),
            ("\\. a.sql", "`\\.`"),
            ("select 1 \\! ls", "`\\!`"),
            ("select 'open", "a quote"),
            ("/* open", "a comment"),
            ("load data local infile 'a' into table t", "LOCAL"),
            ("delete from t where a = @dya", "@dya"),
            ("set @a = 1, @b = if(1, @c = 1, 0)", "@c"),
            ("call p(@dya)", "@dya"),
        ] {
            let error = statements(&format!("select 1;\n{script}")).unwrap_err();
            assert!(error.line == Some(2) && error.message.contains(cause), "{script}: {error:?}");
        }
    }

    #[test]
    fn a_script_has_variables_of_its_own() {
        let script = "set @a = 1, @b = 2; select 1, 2 into @c, @`d`; select @e := 1; call p(@f); \
                      get diagnostics @g = row_count; load data infile 'a' into table t (@skipped); \
                      create definer = root@localhost trigger t before insert on a for each row set new.a = @later; \
                      select @a, @B, @c, @d, @e, @f, @g, @@port, 'x@y', @day";
        let last = statements(script).unwrap().pop().unwrap();
        assert_eq!(
            last.placeholders,
            [Placeholder { name: "Day".to_owned(), range: last.text.len() - 4..last.text.len() }]
        );
    }

    #[test]
    fn statements_that_control_the_transaction_are_marked() {
        use StatementKind::{Begin, Commit, Ordinary, Rollback};
        let script =
            "begin; start transaction; commit; rollback; rollback to a; begin not atomic select 1; end";
        let kinds = Vec::from_iter(statements(script).unwrap().iter().map(|statement| statement.kind));
        assert_eq!(kinds, [Begin, Begin, Commit, Rollback, Ordinary, Ordinary]);
    }
}
