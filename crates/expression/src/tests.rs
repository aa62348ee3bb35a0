//! Results, errors and explanations. `tests/expressions/compare.py` compares the results with Google's CEL library.

use escapement_base::codec::{decode, encode};
use proptest::prelude::*;

use super::*;

const ROOTS: [&str; 2] = ["v", "steps"];
const VALUES: &str = r#"{"steps": {"roll-back": {"status": "failed", "result": null}},
    "v": {"n": 3, "s": "refs/tags/v1", "yes": true, "none": null, "list": [1, 2.5], "map": {"a-b": [{"c": "ä"}]},
          "huge": 1e99999999999999999999}}"#;

#[track_caller]
fn parsed(text: &str) -> Expression {
    Expression::parse(text, &ROOTS).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn values() -> Json {
    Json::parse(VALUES).expect("JSON")
}

#[test]
fn operators_have_the_meaning_and_precedence_of_cel() {
    for text in [
        "v.n == 3.0 && v.n != 4 && v.n < 1e1 && v.n <= 3 && v.n > -3 && v.n >= 0.3e1",
        "v.s.startsWith('refs/') && v.s.endsWith(\"v1\") && v.s.contains('tags') && v.s < 's'",
        "v.n in [1, 3,] && 2.50 in v.list && 'a-b' in v.map && !(v.n in []) && !(v.n in ['3', 4])",
        "v.none == null && v.n != null && !(v.none == 3) && !(v.none in [1]) && v.list == [1.0, 2.5]",
        "has(v.none) && !has(v.other) && !has(steps['roll-back'].result.changed)",
        r"v.map['a-b'][0].c == '\u00e4' && steps['roll-back'].status == 'failed'",
        "true || false && false",
        "!v.yes == false",
        "\r\n v . yes\r\n\t&& 1 < 2 == true\r\n",
    ] {
        assert_eq!(parsed(text).evaluate(&values()), Ok(true), "{text}");
        assert_eq!(parsed(&format!("!({text})")).evaluate(&values()), Ok(false), "{text}");
    }
}

#[test]
fn numbers_are_ordered_exactly() {
    let ascending = "-1e400 -10 -9.99 -1 -1e-400 0 1e-400 0.1 0.10000000000000001 1 9 10 12 1e2 \
        9007199254740992 9007199254740993 1e400";
    for (i, left) in ascending.split(' ').enumerate() {
        for (j, right) in ascending.split(' ').enumerate() {
            let [one, other] =
                [left, right].map(|text| escapement_base::json::Number::parse(text).expect("a number"));
            assert_eq!(one.compare(other), i.cmp(&j), "{left} {right}");
        }
    }
    assert_eq!(parsed("-0.0 >= 0").evaluate(&Json::null()), Ok(true));
}

#[test]
fn a_missing_value_or_a_wrong_type_is_an_error_that_names_it() {
    for (text, error) in [
        ("v.other.x != 1", "v.other is missing"),
        ("has(v.other.x)", "v.other is missing"),
        ("v.list[2] == null", "v.list[2] is missing"),
        ("has(v.n.x)", "cannot read v.n.x, because v.n is 3"),
        ("v.list['0'] == 1", r#"cannot read v.list["0"], because v.list is [1, 2.5]"#),
        ("v.n != '3'", r#"cannot apply `!=` to v.n (3) and "3": it needs two values of the same type"#),
        ("v.n in ['3', null]", "cannot apply `in` to v.n (3)"),
        ("v.none < 1", "cannot apply `<` to v.none (null)"),
        ("v.huge < 1", "it needs smaller exponents"),
        ("v.map.contains('a')", r#"v.map ({"a-b": […]})"#),
        ("v.n", "v.n (3) is not a boolean"),
        ("!v.s", "is not a boolean"),
        ("v.yes && v.other", "v.other is missing"),
        ("v.other || false", "v.other is missing"),
    ] {
        let found = parsed(text).evaluate(&values()).expect_err(text);
        assert!(found.contains(error), "{text}: {found}");
    }
}

#[test]
fn an_explanation_has_only_the_values_that_decided() {
    for (text, holds, explanation) in [
        ("v.yes && v.n > 3 && v.s == ''", false, "v.n is 3"),
        ("v.n == 1 || v.n == 2 || !v.yes", false, "v.n is 3, v.yes is true"),
        ("has(v.other) && v.other > 1", false, "v.other is missing"),
        ("v.other > 1 && !v.yes", false, "v.yes is true"),
        ("v.n || has(v.n)", true, "v.n is present"),
        ("steps['roll-back'].status == 'lost'", false, r#"steps["roll-back"].status is "failed""#),
        ("false", false, "the expression is always false"),
    ] {
        let expression = parsed(text);
        assert_eq!(expression.evaluate(&values()), Ok(holds), "{text}");
        assert_eq!(expression.explain(&values()), explanation);
    }
}

#[test]
fn messages_stay_short() {
    let long = "ä".repeat(5_000);
    let values = Json::parse(&format!(r#"{{"v": [{}]}}"#, vec![quoted(&long); 32].join(","))).expect("JSON");
    let text = Vec::from_iter((0..32).map(|index| format!("v[{index}] == ''"))).join(" || ");
    assert!(parsed(&text).explain(&values).len() < 500);
    assert!(parsed("v < v[0]").explain(&values).len() < 200);
}

#[test]
fn an_error_has_its_position_and_a_remedy() {
    for (text, error) in [
        ("", "column 1: expected a value, found the end"),
        ("v.s = 'ä'", "column 5: write `==`"),
        ("v.s == 'ä' and v.yes", "column 12: write `&&`"),
        ("v.yes &&\n  not v.no", "line 2, column 3: write `!`"),
        ("${{ v.yes }}", "column 1: an expression is not a template"),
        ("'{{ parameters.a }}' == 'b'", "column 1: a reference in a string is not replaced"),
        ("v.s.matches('^v')", "column 5: `matches` is not supported"),
        ("startsWith(v.s, 'v')", "column 1: write `TEXT.startsWith(PART)`"),
        ("always()", "a step's `when`"),
        ("v.n - 1 > 0", "column 5: arithmetic is not supported"),
        (
            "steps.roll-back.status == 'lost'",
            "column 7: `roll-back` cannot follow a `.`; write `steps['roll-back']`",
        ),
        ("v.list.0 == 1", "write `v.list[0]`"),
        ("v.list[-1] == 1", "an index from 0 on"),
        ("has(v['a-b'])", "write `'name' in OBJECT`"),
        ("v.s == main", "column 8: `main` is not a value here"),
        ("v.s == 1.2.3", "a string needs quotes"),
        ("v.yes == True", "in lower case"),
        ("v.s == 'a", "column 8: this string lacks its closing `'`"),
        (r"v.s == '\d'", "column 9: the escapes are"),
        ("v.s == 'a' || 'b'", "column 12: `||` needs two booleans, but has a boolean and a string"),
        ("!v.s == 'a'", "`==` needs two values of the same type"),
        ("'a' in 'abc'", "use `contains`"),
        ("steps.a.status > 1", "`>` needs two numbers or two strings"),
        ("'v.n == 1'", "leave out the quotes"),
        ("(v.yes", "column 7: expected `)`, found the end"),
    ] {
        let found = Expression::parse(text, &ROOTS).expect_err(text).to_string();
        assert!(found.contains(error), "{text}: {found}");
    }
}

#[test]
fn size_depth_and_paths_are_limited() {
    let fits = |text: String| Expression::parse(&text, &ROOTS).is_ok();
    for (excess, expected) in [(0, true), (1, false)] {
        let depth = EXPRESSION_DEPTH_MAX + excess;
        assert_eq!(fits(format!("{}true{}", "(".repeat(depth), ")".repeat(depth))), expected);
        assert_eq!(fits("!".repeat(depth) + "true"), expected);
        assert_eq!(fits(vec!["v.yes"; EXPRESSION_PATHS_MAX + excess].join("||")), expected);
        assert_eq!(fits(" ".repeat(EXPRESSION_BYTES_MAX + excess - 4) + "true"), expected);
    }
}

#[test]
fn paths_and_comparisons_are_listed() {
    let expression = parsed("has(v.a) && v.a in [1, 2] && 'x' != v.b[0] && v.c.endsWith('y') && 3 in v.d");
    let paths = Vec::from_iter(expression.paths().iter().map(|path| path.join("/")));
    assert_eq!(paths, ["v/a", "v/b/0", "v/c", "v/d"]);

    let comparisons = expression.comparisons();
    let comparisons = comparisons.iter().map(|(path, literal)| format!("{} {literal}", path.join("/")));
    assert_eq!(Vec::from_iter(comparisons), ["v/a 1", "v/a 2", r#"v/b/0 "x""#]);
}

proptest! {
    #[test]
    fn a_mutated_text_is_refused_or_evaluates(
        edits in prop::collection::vec((0_usize..70, "[ -~ä\n]{0,2}", 0_usize..3), 1..3),
    ) {
        let mut text: Vec<char> =
            r"!has(v.x) && (v.list[0] in [-1e0, 'a\n'] || v.s.contains('\u00e4')) == v.yes".chars().collect();
        for (at, inserted, removed) in edits {
            text.splice(at..at + removed, inserted.chars());
        }
        if let Ok(expression) = Expression::parse(&String::from_iter(text), &ROOTS) {
            prop_assert!(!expression.explain(&values()).contains("malformed"));
            prop_assert_eq!(decode::<Expression, 4_096>("expression", &encode(&expression)), Ok(expression));
        }
    }

    #[test]
    fn a_damaged_tree_is_evaluated_without_a_panic(at in 0_usize..1_000, byte in 0_u8..13) {
        let mut bytes = encode(&parsed("!has(v.x) && v.list[0] in [1]"));
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok(expression) = decode::<Expression, 4_096>("expression", &bytes) {
            prop_assert!(!expression.explain(&values()).is_empty());
        }
    }
}
