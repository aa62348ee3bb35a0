//! Tests of the division of a list.

use super::TestPlan;
use super::balance::assign;
use super::owners::Owners;
use super::splitter::divide;
use crate::junit::{CaseResult, CaseStatus};

#[test]
fn a_case_belongs_to_the_name_that_its_runner_takes() {
    let pairs = [
        ("tests/test_a.py", "tests.test_a.Cart::test_b"),
        ("./tests/test_ab.py", "tests.test_ab::test_a[tests/test_a.py]"),
        ("tests/unit/test_a.py", "tests.unit.test_a::test_x"),
        ("tests/test_b.py::Cart::test_x[a.b]", "tests.test_b.Cart::test_x[a.b]"),
        ("tests/test_b.py::Cart::test_x[a b]", "tests.test_b.Cart::test_x[a b]"),
        ("tests/test_b.py::test_y", "tests.test_b::test_y[1]"),
        ("src/test/java/com/acme/CartTest.java", "com.acme.CartTest$Empty::pays"),
        ("TaxTest#rounds", "com.acme.TaxTest::rounds"),
        ("e2e/map.spec.js", "[phone] > map.spec.js::zooms"),
        ("e2e/admin/map.spec.js", "[phone] > admin/map.spec.js::zooms"),
        ("acme.example/shop", "acme.example/shop::TestPay"),
        ("acme.example/shop/tax", "acme.example/shop/tax::TestPay/zero"),
        ("cart::tests::pays", "shop::cart::tests::pays"),
    ];
    let owners = Owners::new(&pairs.map(|(name, _)| name));
    for (position, (_, case)) in pairs.iter().enumerate() {
        assert_eq!(owners.of(case), Some(position), "{case}");
    }
    assert_eq!(owners.of("tests.test_removed::test_a"), None);
    assert_eq!(Owners::new(&["a/test_x.py", "b/test_x.py"]).of("test_x::t"), None);
}

#[test]
fn each_name_is_in_one_shard_in_whatever_order_it_is_listed() {
    for durations in [vec![], vec![("a::t".to_owned(), u64::MAX), ("b::t".into(), 0), ("gone::t".into(), 9)]]
    {
        for count in 1..=6 {
            let mut plan = TestPlan { durations: durations.clone(), ..TestPlan::default() };
            let lists = ["a.py\nb.py\nc.py\nnew.py", "new.py\r\n\nc.py\nb.py\na.py\nb.py\n"];
            let divisions: Vec<_> =
                (1..=count).map(|index| divide(lists[index % 2], &mut plan, index, count).unwrap()).collect();

            let mut names: Vec<&str> = divisions.iter().flat_map(|division| division.part.lines()).collect();
            names.sort_unstable();
            assert_eq!(names, ["a.py", "b.py", "c.py", "new.py"]);
            assert!(divisions.iter().all(|division| division.receipt == divisions[0].receipt));
        }
    }
}

#[test]
fn exchanges_repair_the_worst_case_of_the_greedy_division() {
    // Without them, the slowest shard takes 15. The best possible is 12.
    let weights = [7, 7, 6, 6, 5, 5, 4, 4, 4];
    let mut loads = [0; 4];
    assign(&weights, 4).iter().zip(weights).for_each(|(shard, weight)| loads[*shard] += weight);
    assert!(loads.iter().all(|load| *load <= 13), "{loads:?}");
}

#[test]
fn a_shard_reports_its_recorded_names_and_not_those_of_the_others() {
    let cases = |files: &str| -> Vec<CaseResult> {
        let case = |file| CaseResult {
            name: format!("{file}::t"),
            full_name: None,
            status: CaseStatus::Passed,
            duration_ms: None,
            message: None,
        };
        files.chars().map(case).collect()
    };
    // The second shard gets b, d and f.
    let all = "a\nb\nc\nd\ne\nf";
    for (list, reported, has_items, deselected, expected) in [
        (all, "bd", false, 0, None),
        (all, "abd", false, 0, None),
        (all, "b", true, 0, None),
        (all, "b", false, 0, Some("no test case of d,")),
        (all, "b", false, 1, None),
        (all, "", false, 1, Some("no test case of b, d,")),
        (all, "abcdef", false, 0, Some("other shards: a, c, e;")),
        ("a", "z", false, 0, Some("xargs -r")),
    ] {
        let mut plan = TestPlan::default();
        plan.expectations.expected = ["a::t", "b::t", "d::t"].map(String::from).into();
        plan.expectations.earlier = cases("d");
        let part = divide(list, &mut plan, 2, 2).unwrap().assigned.unwrap();

        let problem = part.coverage(&cases(reported), has_items, deselected).problem;
        assert_eq!(problem.is_some(), expected.is_some(), "{reported}: {problem:?}");
        assert!(problem.unwrap_or_default().contains(expected.unwrap_or_default()), "{reported}");
    }
}
