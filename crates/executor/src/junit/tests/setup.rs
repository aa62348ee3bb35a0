//! What the files around a step show about its runner.

use std::collections::BTreeMap;

use crate::junit::Setup;

fn setup(commands: &str, files: &[(&str, &str)]) -> Setup {
    let root = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        let path = root.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        std::fs::write(path, text).expect("written");
    }

    Setup::of(commands, &BTreeMap::new(), root.path(), &|path| {
        path.starts_with(root.path()).then(|| std::fs::read_to_string(path).ok())?
    })
}

#[test]
fn a_setting_is_found_in_the_files_that_the_runner_reads() {
    for (commands, name, text, is_found) in [
        ("mocha", ".mocharc.yml", "bail: true\r\n", true),
        ("mocha", ".mocharc.yml", "# bail: true\nbail: false", false),
        ("mocha", ".mocharc.js", "module.exports = {bail: !!process.env.CI}", true),
        ("mocha --no-bail", ".mocharc.json", r#"{"bail": true}"#, false),
        ("cd $ESCAPEMENT_WORKSPACE/web && mocha", "web/.mocharc.json", r#"{"bail": true}"#, true),
        ("cd \"$(dirname \"$0\")/web\"; mocha", "web/.mocharc.json", r#"{"bail": true}"#, true),
        ("mocha", "web/.mocharc.json", r#"{"bail": true}"#, false),
        ("mocha --config=ci/mocha.json", "ci/mocha.json", r#"{"bail": true}"#, true),
        ("mocha", "package.json", r#"{"mocha": {"bail": true}}"#, true),
        ("mocha test/a.js", "test/a.js", "describe('a', function () { this.bail(true) })", true),
        ("rspec", ".rspec", "--color\n--fail-fast", true),
        ("phpunit", "phpunit.xml", r#"<phpunit colors="true" stopOnFailure="true">"#, true),
        ("python run.py", "run.py", "unittest.main(failfast=True)", true),
        ("python run.py", "run.py", "add_argument('--failfast')\nmain(failfast=options.failfast)", false),
    ] {
        let found = setup(commands, &[(name, text)]).fail_fast;
        assert_eq!(found.is_some(), is_found, "{commands}: {text}");
    }
}

#[test]
fn a_setting_is_found_in_a_package_of_a_monorepo_and_in_an_included_file() {
    let files = [
        ("package.json", r#"{"workspaces": ["packages/*"], "scripts": {"ci": "npm test -ws -- --no-bail"}}"#),
        ("packages/web/.mocharc.js", "module.exports = {...require('../../ci/base')}"),
        ("ci/base.js", "module.exports = {bail: true}"),
    ];
    assert_eq!(
        setup("npm test --workspaces", &files).fail_fast.as_deref(),
        Some("`bail` in ../../ci/base.js")
    );
    assert_eq!(setup("npm test", &files), Setup::default());
    assert_eq!(setup("npm run ci", &files), Setup::default());
}

#[test]
fn an_option_is_found_in_the_scripts_that_run_and_in_a_variable() {
    let files = [
        ("package.json", r#"{"scripts": {"test": "mocha", "quick": "ci/all"}}"#),
        ("ci/all", "#!/usr/bin/env bash\nci/all --help\n\"$(dirname \"$0\")/unit.sh\""),
        ("ci/unit.sh", "export MOCHA_OPTIONS=--bail\nmocha"),
    ];
    assert_eq!(setup("npm test --silent", &files), Setup::default());
    assert_eq!(setup("npm run --silent quick", &files).fail_fast.as_deref(), Some("`--bail` in unit.sh"));

    let variables = BTreeMap::from([("GOFLAGS".into(), "-v -failfast".into())]);
    let found = Setup::of("gotestsum", &variables, "/".as_ref(), &|_| None);
    assert_eq!(found.fail_fast.as_deref(), Some("`-failfast` in GOFLAGS"));
}

#[test]
fn a_called_script_must_end_with_its_runner() {
    for (commands, name, text, is_unfinished) in [
        ("./test.sh", "test.sh", "set -euo pipefail\npytest\n./upload", true),
        ("./test.sh", "test.sh", "#!/bin/sh -e\npytest\n./upload", true),
        ("./test.sh", "test.sh", "set -e\n./build\npytest", false),
        ("./test.sh", "test.sh", "pytest\ncode=$?\n./upload\nexit $code", false),
        ("./test.sh", "test.sh", "set -e\nif true; then\npytest\nelse\n./watch\nfi\necho 'All done'", false),
        ("./test.sh", "test.sh", "set -e\nif true; then pytest; else ./watch; fi\n./upload", true),
        ("./test.sh", "test.sh", "set -e\ncase $1 in\na) pytest ;;\nb) ./lint ;;\nesac", false),
        ("./test.sh", "test.sh", "set -e\nfor name in a b; do pytest $name; done", true),
        ("npm test", "package.json", r#"{"scripts": {"test": "mocha", "posttest": "eslint ."}}"#, true),
        ("./prepare.sh\npytest", "prepare.sh", "set -e\ncreatedb test\n./migrate", false),
        ("npm test", "package.json", r#"{"scripts": {"test": "mocha && eslint ."}}"#, true),
        ("npm test", "package.json", r#"{"scripts": {"test": "eslint . && mocha"}}"#, false),
    ] {
        let found = setup(commands, &[(name, text)]).skipped_command;
        assert_eq!(found.is_some(), is_unfinished, "{text}");
    }
}
