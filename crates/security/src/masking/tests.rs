//! What is masked in a definition, and what is left alone.

use escapement_domain::tasks::action::ProcessAction;
use escapement_domain::tasks::script::{InterpreterSource, Script};
use serde_json::json;

use super::*;

fn script(text: &str) -> Action {
    let mut action = Action::Process(ProcessAction::new("/bin/bash"));
    action.change_setup(|it| it.script = Some(Script::new(text, InterpreterSource::Default)));
    action
}

fn program(args: &[&str], env: &[(&str, &str)]) -> Action {
    let args = args.iter().map(|&argument| argument.into()).collect();
    let env = env.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    Action::Process(ProcessAction { args, env, ..ProcessAction::new("/bin/true") })
}

fn masked(mut action: Action) -> Action {
    visit_searched(&mut action, &mut |searched| {
        if let Some(masked) = searched.findings().masked {
            *searched.text.value = masked;
        }
    });
    action
}

fn has_mask(mut action: Action) -> bool {
    let mut has_mask = false;
    visit_searched(&mut action, &mut |searched| has_mask |= searched.findings().has_mask);
    has_mask
}

#[test]
fn a_literal_is_masked_in_the_text_and_the_output_and_its_mask_is_recognised() {
    for (written, shown, value) in [
        ("PGPASSWORD=hunter2 psql", "PGPASSWORD=*** psql", "hunter2"),
        ("export TOKEN='two words'; run", "export TOKEN='***'; run", "two words"),
        (r#"run --token "a\"b" -v"#, r#"run --token "***" -v"#, r#"a\"b"#),
        ("run --password \\\n  hunter", "run --password \\\n  ***", "hunter"),
        ("curl -H 'Authorization: token abc'", "curl -H 'Authorization: token ***'", "abc"),
        (r#"curl -d "{\"password\":\"abc\"}""#, r#"curl -d "{\"password\":\"***\"}""#, "abc"),
        ("curl 'https://h/?token=abc&a=1'", "curl 'https://h/?token=***&a=1'", "abc"),
        ("cat <<EOF\n  password: hunter\nEOF", "cat <<EOF\n  password: ***\nEOF", "hunter"),
        (r#"DB_PASSWORD = "hunter2" # old"#, r#"DB_PASSWORD = "***" # old"#, "hunter2"),
        ("# if\npassword\t= 'hunter'\nrun()", "# if\npassword\t= '***'\nrun()", "hunter"),
        ("connect(password = 'abc', port = 1)", "connect(password = '***', port = 1)", "abc"),
        (r#"os.environ["PGPASSWORD"] = "abc""#, r#"os.environ["PGPASSWORD"] = "***""#, "abc"),
        ("token: str = 'abc'", "token: str = '***'", "abc"),
        (r#"python -c "self.token = 'abc'""#, r#"python -c "self.token = '***'""#, "abc"),
        ("send Bearer abc123", "send Bearer ***", "abc123"),
        ("psql --no-password postgres://u:a/b@db/app", "psql --no-password postgres://***@db/app", "a/b"),
        ("amqp://u:$e'c;r@t@db/a@b", "amqp://***@db/a@b", "$e'c;r@t"),
        (r#"X="$(git clone http://first@h:8/r)""#, r#"X="$(git clone http://***@h:8/r)""#, "first@h"),
    ] {
        assert_eq!(masked(script(written)), script(shown));
        assert!(masked_values(&mut script(written)).iter().any(|(_, it)| it == value), "{written}");
        assert!(has_mask(script(shown)) && !has_mask(script(written)), "{written}");
    }
}

#[test]
fn options_expansions_code_and_prose_are_no_credentials() {
    for text in [
        "pg_dump --no-password --format custom",
        "pg_dump --no-password app",
        "psql --password -h db",
        r#"TOKEN=$(vault read x) PGPASSWORD="$PW" run --token ${T:-} --secret $1 "password='$PW'""#,
        "gh auth login --with-token < file",
        "psql postgres://$USER:$PW@db/app postgres://app@db/app ssh://deploy@host:22",
        r#"connect(password=password, token=os.environ["T"], headers={"token": token}); input("Password: ")"#,
        "echo 'Basic checks passed, invalid token: expired'; echo '*** done ***'; USE_TOKEN=true run",
        "password = os.environ['PW']\ntoken = read_token()\nsecret = other\napi_key: string = key",
        "password = 'pre' + rest\ntoken = 'a%s' % b\nsecret = 'a' if b else c\ntoken = 'a'.join(b)\ntoken = f'a{b}'",
        "ok = password == 'abc'\nok = token != 'abc'\nok = token >= 'abc'\nok = token ==  'abc'",
        r#"[ $TOKEN = "abc" ]; test $TOKEN = "abc"; SELECT 1 FROM t WHERE t.token = 'abc';"#,
        r#"print("password = " + password + "", "token = ", token, "")"#,
        "https://h:8/@scope/name https://h/a@b https://h?to=a@b",
        "run --token={{secrets.t}} {{parameters.token}} {{ id_token: https://a.example }}",
        "https://u:{{secrets.p}}@h/",
    ] {
        assert_eq!(masked_values(&mut script(text)), [], "{text}");
        assert!(!has_mask(script(text)), "{text}");
    }

    let env = [("USE_TOKEN", "true"), ("A_TOKEN", "Bearer {{parameters.token}}")];
    let mut dump = program(&["--no-password", "app", "--password", "--format", "custom"], &env);
    assert_eq!(masked_values(&mut dump), []);
}

#[test]
fn a_literal_is_named_only_by_what_a_viewer_sees() {
    let args = ["export PGPASSWORD='a1'; run --api-key b2", "--token", "c3", "https://d4@h/"];
    let names = masked_values(&mut program(&args, &[("CI_TOKEN", "hidden_secret=e5")]));
    let names = Vec::from_iter(names.iter().filter_map(|(name, _)| name.strip_prefix("literal.")));
    assert_eq!(names, ["PGPASSWORD", "api-key", "token", "args", "CI_TOKEN", "CI_TOKEN"]);
}

#[test]
fn the_password_of_a_database_is_masked_whatever_it_contains() {
    for password in ["a/b", "123/abc", "p@ss/word", "a#b"] {
        let url = format!("postgres://app:{password}@db/shop?user=a@b");
        let mut action = program(&[], &[("INPUT_URL", &url)]);
        assert_eq!(masked_values(&mut action)[0].1, password);
        assert_eq!(masked(action), program(&[], &[("INPUT_URL", "postgres://***@db/shop?user=a@b")]));
    }
    assert_eq!(masked_values(&mut program(&["postgres://db:5432/shop?user=a@b"], &[])), []);
}

#[test]
fn the_masks_of_earlier_releases_are_recognised() {
    for text in
        ["pg_dump --no-password *** custom", "TOKEN=*** read x)", "ssh ssh://***@h", "echo Basic *** ok"]
    {
        let mut of_step = script(text);
        of_step.change_setup(|it| it.uses = Some("sql".into()));
        assert!(has_mask(script(text)) && has_mask(of_step), "{text}");
    }
    assert!(has_mask(program(&["--no-password", "***"], &[])));
}

#[test]
fn a_step_has_its_declared_inputs_masked_and_never_its_script() {
    let step = |uses: &str, declared: &[&str], env: &[(&str, &str)]| {
        let mut action = program(&[], env);
        action.change_setup(|it| {
            it.script = Some(Script::new("run --token abc1", InterpreterSource::Default));
            it.uses = Some(uses.into());
            it.credentials = declared.iter().map(|&name| name.into()).collect();
        });
        action
    };

    // No release stores the declarations of a standard step.
    let ssh = |key| step("ssh", &[], &[("INPUT_HOST", "ssh://deploy@h"), ("INPUT_KEY", key)]);
    assert_eq!(masked(ssh("first\nsecond")), ssh("***"));
    assert_eq!(
        masked_values(&mut ssh("first\nsecond")),
        [("literal.INPUT_KEY".into(), "first\nsecond".into())]
    );
    assert_eq!(masked(ssh("{{secrets.key}}")), ssh("{{secrets.key}}"));

    let own =
        |pin| step("./a.yaml", &["pins"], &[("INPUT_KEY", "k"), ("INPUT_PINS", "0"), ("INPUT_PINS__0", pin)]);
    assert_eq!(masked(own("1234")), own("***"));
}

#[test]
fn a_document_is_masked_like_its_definition() {
    let document = |value: &str| {
        json!({
            "remote": { "uses": "ssh", "with": { "key": value, "env": { "PGPASSWORD": value } } },
            "own": { "uses": "./a.yaml", "script": "TOKEN=abc1 run", "credentials": ["a"], "with": { "a": { "b": value }, "key": "k" } },
            "call": { "url": format!("https://{value}@h/"), "headers": { "Cookie": value, "Accept": "*/*" } },
        })
    };
    let mut shown = document("hunter2");
    mask_document(&mut shown);
    assert_eq!(shown, document("***"));
}

#[test]
fn no_short_text_has_a_mask_that_is_not_recognised() {
    let pieces = ["token", "--token", "=", ":", " ", "\"", "'", "\\", "a1", "ü", "x://", "@", "*"];
    for number in 0..pieces.len().pow(4) {
        let text: String =
            (0..4).map(|place| pieces[number / pieces.len().pow(place) % pieces.len()]).collect();
        let shown = masked(script(&text));
        assert!(shown == script(&text) || has_mask(shown), "{text}");
    }
}
