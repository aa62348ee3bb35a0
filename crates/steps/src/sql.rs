//! The step `sql`: the order of its work, and its transaction.
//!
//! Invariant: everything that can fail happens before the commit, because a retry would repeat committed statements.
//! The scripts are checked before the step connects. The file of rows and the result are stored before it commits.

mod load;
mod mysql;
mod output_file;
mod postgresql;
mod rows;
mod session;
mod sqlite;
mod tokens;
mod url;

use std::io::Write as _;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use self::load::Load;
use self::rows::Rows;
use self::session::{Engine, Parameters, Session, Statement, StatementError, StatementKind};
use crate::attempt::{Attempt, Failure};
use crate::inputs::{Inputs, Scalar};

/// How often the step checks whether it must stop, and then repeats its request to cancel the statement.
const STOP_INTERVAL: Duration = Duration::from_millis(100);
/// The comments with which migration tools begin the part of a file that undoes it: dbmate, goose, sql-migrate, MyBatis,
/// Play and tern.
const DOWN_MARKS: [&str; 6] =
    ["migrate:down", "+goose down", "+migrate down", "//@undo", "!downs", "create above / drop below"];

pub(crate) fn run(inputs: &Inputs, attempt: &Attempt) -> Result<(), Failure> {
    let (engine, url) = url::parse(&inputs.text("url")?, inputs.text("password")?, inputs.text("database")?)?;
    let load = Load::of(inputs)?;
    let work = Work::of(inputs, engine, load.is_some())?;
    let mut rows = Rows::of(inputs, attempt)?;

    let mut session = (engine.open)(&url, &attempt.stop)?;
    let mut cancel = session.canceller();
    let mut runner = Runner {
        session: &mut *session,
        rows: &mut rows,
        attempt,
        parameters: &work.parameters,
        transaction: if work.has_transaction { Transaction::Due } else { Transaction::None },
        changed: 0,
    };

    let outcome = std::thread::scope(|scope| {
        // The thread ends when `_running` is dropped, so that it cannot cancel the rollback.
        let (_running, ended) = mpsc::channel::<()>();
        let watch = move || {
            while ended.recv_timeout(STOP_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if attempt.stop.is_cancelled() {
                    cancel();
                }
            }
        };
        let started = std::thread::Builder::new().spawn_scoped(scope, watch);
        started.map_err(|error| Failure(format!("cannot start a thread: {error}")))?;
        runner.run_all(&work, load)
    });

    match outcome {
        Ok(()) => {
            // After the commit, not even a closed output may fail the step.
            let _ = writeln!(std::io::stdout(), "rows: {}, changed: {}", runner.rows.count(), runner.changed);
            rows.keep();
            Ok(())
        }
        Err(failure) => {
            // Closing the connection would also roll back, but the retry could then meet this attempt's locks.
            let _ = session.rollback();
            Err(failure)
        }
    }
}

/// The statements of one input.
struct Script {
    /// Precedes the line in an error. It is empty for `query`.
    label: String,
    statements: Vec<Statement>,
}

impl Script {
    fn split(label: String, text: &str, engine: &Engine, parameters: &Parameters) -> Result<Self, Failure> {
        let mut script = Self { label, statements: Vec::new() };
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        if let Some(index) = text.lines().position(begins_down_migration) {
            let message = "the statements after this line undo the migration, and this step would run them too; \
                           remove them, or run the migration tool in a script";
            return Err(script.failure(index + 1, Failure(message.to_owned()).into()));
        }
        script.statements = (engine.split)(text, parameters).map_err(|error| script.failure(1, error))?;

        for statement in &script.statements {
            for placeholder in &statement.placeholders {
                if !parameters.iter().any(|(name, _)| *name == placeholder.name) {
                    let line =
                        statement.line + statement.text[..placeholder.range.start].matches('\n').count();
                    let missing = Failure(format!("`parameters` has no `{}`", placeholder.name));
                    return Err(script.failure(line, missing.into()));
                }
            }
        }
        Ok(script)
    }

    fn failure(&self, line: usize, error: StatementError) -> Failure {
        Failure(format!("{}line {}: {}", self.label, error.line.unwrap_or(line), error.message))
    }
}

fn begins_down_migration(line: &str) -> bool {
    let Some(comment) = line.trim_start().strip_prefix("--") else { return false };
    let words =
        Vec::from_iter(comment.trim_start_matches('-').split_whitespace()).join(" ").to_ascii_lowercase();
    DOWN_MARKS.iter().any(|mark| words.starts_with(mark))
}

/// The checked statements, and how they run.
struct Work {
    parameters: Vec<(String, Scalar)>,
    has_transaction: bool,
    before_load: Script,
    main: Script,
}

impl Work {
    fn of(inputs: &Inputs, engine: &Engine, has_load: bool) -> Result<Self, Failure> {
        let parameters = inputs.map("parameters")?;
        let has_transaction = inputs.flag("transaction")?;

        let before_load = inputs.text("before_load")?;
        if !has_load && !before_load.is_empty() {
            return Err(Failure("`before_load` needs `load`".to_owned()));
        }
        let before_load = Script::split("before_load, ".to_owned(), &before_load, engine, &parameters)?;
        if has_transaction {
            (engine.check_before_load)(&before_load.statements)
                .map_err(|error| before_load.failure(1, error))?;
        }

        let query = inputs.text("query")?;
        let file = inputs.text("file")?;
        let main = match (query.is_empty(), file.is_empty()) {
            (false, false) => return Err(Failure("expected only one of `query` and `file`".to_owned())),
            (true, true) if !has_load => {
                return Err(Failure("expected `query`, `file` or `load`".to_owned()));
            }
            (_, true) => Script::split(String::new(), &query, engine, &parameters)?,
            (true, false) => Script::split(format!("{file}, "), &read_script(&file)?, engine, &parameters)?,
        };
        // A dump or a download that has failed leaves such a file.
        if !file.is_empty() && main.statements.is_empty() {
            return Err(Failure(format!("the file '{file}' has no statements")));
        }

        // Without this check, the server would roll such a transaction back, and the step would succeed.
        let mut unfinished = None;
        for script in [&before_load, &main] {
            for statement in &script.statements {
                match statement.kind {
                    StatementKind::Begin if !has_transaction => unfinished = Some((script, statement.line)),
                    StatementKind::Commit | StatementKind::Rollback => unfinished = None,
                    _ => {}
                }
            }
        }
        if let Some((script, line)) = unfinished {
            return Err(script.failure(line, Failure("this transaction has no COMMIT".to_owned()).into()));
        }
        Ok(Self { parameters, has_transaction, before_load, main })
    }
}

fn read_script(path: &str) -> Result<String, Failure> {
    let bytes =
        std::fs::read(path).map_err(|error| Failure(format!("cannot read the file '{path}': {error}")))?;
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.split(|byte| *byte == b'\n').count();
        Failure(format!("{path}, line {line}: the file is not UTF-8; convert it, for example with iconv"))
    })
}

#[derive(Clone, Copy)]
enum Transaction {
    /// The step's transaction begins before the next statement that is no setting.
    Due,
    Open {
        /// The number of changed rows that a rollback leaves.
        changed_before: u64,
    },
    None,
}

struct Runner<'a> {
    session: &'a mut dyn Session,
    rows: &'a mut Rows,
    attempt: &'a Attempt,
    parameters: &'a Parameters,
    transaction: Transaction,
    changed: u64,
}

impl Runner<'_> {
    fn run_all(&mut self, work: &Work, load: Option<Load>) -> Result<(), Failure> {
        for statement in &work.before_load.statements {
            self.run(&work.before_load, statement)?;
        }
        let mut loaded = None;
        if let Some(load) = load {
            self.check_stop()?;
            self.begin_if_due()?;
            let rows = load.run(self.session, self.attempt)?;
            self.changed += rows;
            loaded = Some(rows);
        }

        // A script's final COMMIT waits like the step's own.
        let all = work.main.statements.as_slice();
        let ends_with_commit = all.last().is_some_and(|last| last.kind == StatementKind::Commit);
        let (statements, final_commit) = all.split_at(all.len() - usize::from(ends_with_commit));
        for statement in statements {
            self.run(&work.main, statement)?;
        }

        self.check_stop()?;
        self.rows.store(self.changed, loaded, self.attempt)?;
        let committed = self.commit(&work.main, final_commit.first());
        if committed.is_err() {
            // A later step must not read the rows of a transaction that failed.
            let _ = self.attempt.store_result(b"null");
        }
        committed
    }

    fn commit(&mut self, script: &Script, final_commit: Option<&Statement>) -> Result<(), Failure> {
        self.check_stop()?;
        if let Some(statement) = final_commit {
            self.run(script, statement)?;
        }
        self.session.commit()
    }

    fn run(&mut self, script: &Script, statement: &Statement) -> Result<(), Failure> {
        self.check_stop()?;
        match (statement.kind, self.transaction) {
            // A second BEGIN is an error in SQLite, and commits in MySQL.
            (StatementKind::Begin, Transaction::Open { .. }) if has_only(statement, BEGIN_OR_LOCK) => {
                return Ok(());
            }
            (StatementKind::Begin, Transaction::Due) if has_only(statement, PLAIN_BEGIN) => {
                return self.begin_if_due();
            }
            (StatementKind::Begin | StatementKind::Setting, _) => {}
            _ => self.begin_if_due()?,
        }

        let changed = self.session.run(statement, self.parameters, self.rows);
        self.changed += changed.map_err(|mut error| {
            if self.attempt.stop.is_cancelled() {
                error.message.insert_str(0, "stopped by a timeout or a cancellation: ");
            }
            script.failure(statement.line, error)
        })?;

        match (statement.kind, self.transaction) {
            (StatementKind::Begin, Transaction::Due | Transaction::None) => {
                self.transaction = Transaction::Open { changed_before: self.changed };
            }
            (StatementKind::Rollback, Transaction::Open { changed_before }) => {
                self.changed = changed_before;
                self.transaction = Transaction::None;
            }
            (StatementKind::Commit, _) => self.transaction = Transaction::None,
            _ => {}
        }
        Ok(())
    }

    fn begin_if_due(&mut self) -> Result<(), Failure> {
        if matches!(self.transaction, Transaction::Due) {
            self.session.begin()?;
            self.transaction = Transaction::Open { changed_before: self.changed };
        }
        Ok(())
    }

    fn check_stop(&self) -> Result<(), Failure> {
        if self.attempt.stop.is_cancelled() {
            return Err(Failure("stopped before the commit".to_owned()));
        }
        Ok(())
    }
}

/// The words of a BEGIN without characteristics, such as an isolation level.
const PLAIN_BEGIN: &str = "begin start transaction work";
/// Also SQLite's words for when the transaction takes its locks.
const BEGIN_OR_LOCK: &str = "begin start transaction work deferred immediate exclusive";

fn has_only(statement: &Statement, words: &str) -> bool {
    statement.text.split_whitespace().all(|word| words.split(' ').any(|it| it.eq_ignore_ascii_case(word)))
}
