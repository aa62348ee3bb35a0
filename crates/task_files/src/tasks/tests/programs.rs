//! Validation of programs and their users.

use escapement_executor::{ProcessPolicy, ProcessUsers, ProgramUser};

use super::*;

#[test]
fn a_program_is_checked_against_the_workers_offers() {
    let task = with("/action", json!({ "type": "process", "program": "/usr/bin/true" }));
    let listed =
        |programs: &[&str]| ProgramsOffered::Listed(programs.iter().map(|name| (*name).into()).collect());
    let errors = |offered| checked(&task, Purpose::Create, &offered).err().unwrap_or_default();
    assert!(errors(ProgramsOffered::Unknown).is_empty());
    assert!(errors(listed(&["/usr/bin/true"])).is_empty());
    assert_eq!(errors(listed(&["/bin/sh"]))[0].pointer, "/action/program");
    let none = errors(listed(&[]));
    assert_eq!(none[0].pointer, "/action/type");
    assert!(none[0].detail.contains("`/usr/bin/true` to execution.process_allow"), "{none:?}");
    assert!(none[0].detail.contains("`hosts`"), "{none:?}");
}

#[test]
fn a_task_chooses_among_the_users_of_its_tenant() {
    let jobs = ProgramUser::any("jobs").expect("a user");
    let users = ProcessUsers { by_tenant: [("acme".to_owned(), vec![jobs])].into(), others: None };
    let rules = &ProcessRules { users, ..ProcessRules::default() };
    let errors = |tenant: &str, user: Value| {
        let action = json!({ "type": "process", "program": "/bin/sh", "user": user });
        let text = with("/action", action).to_string();
        let context = ValidationContext {
            own_name: None,
            format: escapement_base::codec::VERSION,
            now: NOW,
            purpose: Purpose::Create,
            programs: &ProgramsOffered::Any,
            tenant,
            rules,
            manages_cluster: false,
            audits: false,
        };
        check(json::parse(text.as_bytes()).expect("JSON"), "", &context, &TaskNames::new())
            .err()
            .unwrap_or_default()
    };
    assert!(errors("acme", json!("jobs")).is_empty() && errors("acme", Value::Null).is_empty());
    for (tenant, user, pointer, detail) in [
        (
            "acme",
            json!("root"),
            "/action/user",
            "execution.process_users of this node or agent allows `jobs`",
        ),
        ("acme", json!("two words"), "/action/user", "that name a user"),
        ("globex", json!("jobs"), "/action/user", "allows no user"),
    ] {
        let found = errors(tenant, user);
        assert!(found.len() == 1 && found[0].pointer == pointer, "{found:?}");
        assert!(found[0].detail.contains(detail), "{found:?}");
    }
}

#[test]
fn a_program_that_would_fail_on_this_node_gets_a_warning() {
    let warned = |program: &str, listed: &[&str], users: ProcessUsers| {
        let task = with("/action", json!({ "type": "process", "program": program }));
        let checked = checked(&task, Purpose::Create, &ProgramsOffered::Unknown).expect("accepted");
        let policy = ProcessPolicy::Listed(listed.iter().map(|path| (*path).to_owned()).collect());
        let rules = ProcessRules { policy, users, ..ProcessRules::default() };
        warnings(&checked.definition, "acme", &rules)
    };
    let everybody = ProcessUsers::default;
    assert_eq!(warned("/bin/sh", &["/bin/sh"], everybody()), [] as [&str; 0]);
    let missing = warned("/no/such/program", &["/no/such/program"], everybody());
    assert!(
        matches!(&missing[..], [one] if one.starts_with("/action/program: there is no `/no/such")),
        "{missing:?}"
    );
    assert_eq!(warned("/no/such/program", &["/bin/sh"], everybody()), [] as [&str; 0], "others run it");
    let jobs = ProgramUser::any("jobs").expect("a user");
    let others = ProcessUsers { by_tenant: [("globex".to_owned(), vec![jobs])].into(), others: None };
    let no_user = warned("/bin/sh", &["/bin/sh"], others);
    assert!(matches!(&no_user[..], [one] if one.contains("lists no user for the tenant")), "{no_user:?}");
}
