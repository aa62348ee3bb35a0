//! Masking of streams: encodings, arbitrary splits, what is held back, and the work for worst-case input.

mod prefixes;
mod search;

use std::cell::Cell;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use escapement_base::limits::SECRET_BYTES_MAX;

use super::*;

thread_local! {
    static STEPS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_step() {
    STEPS.set(STEPS.get() + 1);
}

/// A seeded xorshift generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }

    fn text(&mut self, parts: &[&str], count: usize) -> String {
        (0..count).map(|_| parts[self.below(parts.len())]).collect()
    }
}

/// Masks a text, and checks that the result is the same when it arrives byte by byte.
#[track_caller]
fn masked(values: &[&str], text: &str) -> String {
    let mask = Mask::of(values.iter().copied());
    let mut stream = mask.stream();
    let mut output = Vec::new();
    text.as_bytes().chunks(1).for_each(|byte| stream.push(byte, &mut output));
    stream.finish(Ending::Complete, &mut output);
    let whole = mask.text(text.to_owned());
    assert_eq!(String::from_utf8_lossy(&output), whole, "{values:?} in {text:?}");
    whole
}

/// The output that is released before the stream ends.
fn released(value: &str, text: &str) -> String {
    let mut output = Vec::new();
    Mask::of([value]).stream().push(text.as_bytes(), &mut output);
    String::from_utf8(output).expect("UTF-8")
}

#[test]
fn escaped_values_are_masked() {
    for (value, encoded) in [
        ("grün/&😀", r"gr\u00fcn\/\u0026\ud83d\ude00"),
        ("grün/&😀", r"gr\u00FCn/&\uD83D\uDE00"),
        ("grün/&😀", r"gr\xc3\xbcn/&\U0001f600"),
        ("grün\t\x1b", r"gr\303\274n\t\E"),
        ("a b+c/ü", "a+b%2Bc%2F%C3%BC"),
        ("a b+c/ü", "a%20b+c%2f%c3%bc"),
        ("a b+c/ü", "a%2520b%252Bc%252F%25C3%25BC"),
        ("100%41 a", "100%2541+a"),
        ("<a&'b\">ü", "&lt;a&amp;&apos;b&quot;&gt;&#252;"),
        ("<a&'b\">ü", "&#x3C;a&#38;&#039;b&#34;&#X3e;ü"),
        ("it's\\n", r"it'\''s\n"),
        ("it''s'", r#"it'"''"'s'"'""#),
        ("it's ü", r"it'\''s '$'\303\274"),
        ("a \"b\" c", r#"a \\\"b\\\" c"#),
        ("ab\ncd", r"ab\ncd"),
    ] {
        assert_eq!(masked(&[value], &format!("[{encoded}]")), "[***]", "{encoded}");
        assert_eq!(masked(&[value], encoded), "***", "at the end of the stream: {encoded}");
    }
}

#[test]
fn text_without_a_secret_is_unchanged() {
    let text = "50% of a+b &amp; C:\\new 'it'\\''s' \\ud83d %zz &#; made-up-pass\\";
    assert_eq!(masked(&["made-up-password", "abc"], text), text);
    assert_eq!(masked(&["abc"], "abc YWJj"), "abc YWJj", "short values are not masked");
}

#[test]
fn base64_is_masked_at_every_alignment_and_wrapping() {
    let value = "made-up?>>password~~~77";
    for before in 0..60 {
        for after in 0..3 {
            let data = format!("{}{value}{}", "u".repeat(before), "v".repeat(after));
            for (engine, columns) in [(STANDARD, 64), (STANDARD, 76), (URL_SAFE_NO_PAD, 76)] {
                let encoded = engine.encode(&data);
                let (first, second) = encoded.split_at(columns.min(encoded.len()));
                let result = masked(&[value], &format!("{first}\n{second}")).replace('\n', "");
                let head = result.split("***").next();
                let tail = result.rsplit("***").next();
                assert_eq!(head, Some(&encoded[..before * 8 / 6]), "{result}");
                let end = ((before + value.len()) * 8).div_ceil(6);
                assert_eq!(tail, Some(if after == 0 { "" } else { &encoded[end..] }), "{result}");
                assert_eq!(result.replace("***", "").len(), before * 8 / 6 + tail.map_or(0, str::len));
            }
        }
    }
}

#[test]
fn base64_is_masked_inside_other_encodings() {
    let value = "???>>>???>>>?";
    let encoded = STANDARD.encode(value);
    assert!(encoded.contains('+') && encoded.contains('/'));
    assert_eq!(masked(&[value], &encoded.replace('/', "\\/")), "***");
    assert_eq!(masked(&[value], &encoded.replace('+', "%2B").replace('=', "%3D")), "***");
}

#[test]
fn overlapping_values_are_masked_completely() {
    assert_eq!(masked(&["abcdef", "defghi"], "<abcdefghi>"), "<***>");
    assert_eq!(masked(&["abab"], "<ababab>"), "<***>");
    assert_eq!(masked(&["0123456789", "3456"], "<0123456789> <0123456>"), "<***> <012***>");
}

#[test]
fn a_multi_line_value_is_masked_as_a_whole_and_line_by_line() {
    let value = "first line\nab\n  last line\n";
    assert_eq!(masked(&[value], value), "***\n***\n***\n");
    assert_eq!(masked(&[value], "> last line\r\nab\n"), "> ***\r\nab\n");
}

#[test]
fn only_a_possible_prefix_is_held_back() {
    assert_eq!(released("password", "a pass\n100%\nC:\\\n'\n&\n"), "a pass\n100%\nC:\\\n'\n&\n");
    assert_eq!(released("password", "a password\nnext pass"), "a ***\nnext ");
    assert_eq!(released("ab\ncd", "one\nab\n"), "one\n");
    let digest = format!("{}\n", "0123456789abcdef".repeat(4));
    assert_eq!(released("password", &digest), digest);
}

#[test]
fn the_beginning_of_a_value_is_masked_where_text_was_truncated() {
    let mask = Mask::of(["made-up password"]);
    for text in ["is made-up pass", "is made-up%2", "is made-up\\u00", "is bWFkZS11cC"] {
        assert_eq!(mask.bytes(text.into(), Ending::Truncated), b"is ***", "{text}");
        assert_eq!(mask.bytes(text.into(), Ending::Complete), text.as_bytes());
    }
}

#[test]
fn a_result_marks_the_values_that_were_masked_and_no_others() {
    let result = Some(r#"{"url":"u:hunter22@db","stars":"***","by":{"hunter22":1}}"#.into());
    let masked = r#"{"by":{"***":{"$masked":1}},"stars":"***","url":{"$masked":"u:***@db"}}"#;
    assert_eq!(
        Mask::of(["hunter22"]).finished(AttemptEnd::Succeeded { result }.into()).end,
        AttemptEnd::Succeeded { result: Some(masked.into()) }
    );
}

#[test]
fn masked_json_stays_json() {
    let mask = Mask::of(["123456", "a&b ü", "{\"user\": \"ann\",\n \"pin\": 7}"]);
    for (text, expected) in [
        (r#"{"n":123456,"text":"is 123456","m":1234567}"#, r#"{"m":1234567,"n":"***","text":"is ***"}"#),
        (r#"{"a\u0026amp;b \u00fc":1}"#, r#"{"***":1}"#),
        (r#"[{"pin":7,"user":"ann"}]"#, r#"["***"]"#),
        (r#"{ "z": 1.50, "a": "\u00fc" }"#, r#"{ "z": 1.50, "a": "\u00fc" }"#),
        ("not JSON: 123456", r#""not JSON: ***""#),
    ] {
        assert_eq!(mask.json(text.into(), |it| it), expected);
    }
}

#[test]
fn random_plain_text_is_masked_as_a_naive_search_masks_it() {
    let mut rng = Rng(37);
    for _ in 0..500 {
        let values = [4, 5, 9].map(|length| rng.text(&[".", ","], length));
        let text = rng.text(&[".", ","], 40);
        let is_masked = |at: usize| {
            (0..=at).any(|from| values.iter().any(|it| text[from..].starts_with(it) && from + it.len() > at))
        };
        let expected: String = (0..text.len())
            .filter(|at| !(*at > 0 && is_masked(*at) && is_masked(at - 1)))
            .map(|at| if is_masked(at) { "***" } else { &text[at..=at] })
            .collect();
        assert_eq!(masked(&values.each_ref().map(String::as_str), &text), expected);
    }
}

#[test]
fn random_escapes_around_a_value_never_reveal_it() {
    let long = "QUJD".repeat(15);
    let parts = ["\\", "%", "+", "&", "'", "\"", "$", "#", ";", "u", "4", "1", "=", " ", "\n", "ü", &long];
    let mut rng = Rng(38);
    for _ in 0..500 {
        let value = format!("K{}Z", rng.text(&parts[..14], 4));
        let text = format!("{}{value}{}", rng.text(&parts, 12), rng.text(&parts, 12));
        assert!(!masked(&[&value, "ABCA"], &text).contains(['K', 'Z']), "{value:?} in {text:?}");
    }
}

#[test]
fn work_and_memory_are_linear_for_the_largest_values() {
    let nested: String = (4..220).map(|length| "a".repeat(length) + "\n").collect();
    let values = [
        "a".repeat(SECRET_BYTES_MAX - 1) + "b",
        nested.clone() + &"a".repeat(SECRET_BYTES_MAX - nested.len()),
        "\\%+&'".repeat(SECRET_BYTES_MAX / 5),
        Rng(39).text(&["a", "b", "c", "d", "e", "f", "g", "\n"], SECRET_BYTES_MAX),
    ];
    let value_bytes: usize = values.iter().map(String::len).sum();
    let mask = Mask::of(values.iter().map(String::as_str));
    assert!(STEPS.take() <= 4 * value_bytes);
    assert!(mask.0.as_ref().expect("values").automaton.memory_bytes() <= 40 * value_bytes);
    for unit in ["a", "YWFh", "%61", "\\%+&'", "''"] {
        let text = unit.repeat(4 * SECRET_BYTES_MAX / unit.len());
        let mut stream = mask.stream();
        let mut output = Vec::new();
        for piece in text.as_bytes().chunks(8 * 1024) {
            stream.push(piece, &mut output);
            assert!(stream.held_bytes() <= 3 * SECRET_BYTES_MAX + 16, "{unit}");
        }
        // Eleven searches of four steps each, and at most as many fallbacks.
        assert!(STEPS.take() <= 88 * text.len(), "{unit}");
    }
}

#[test]
fn a_value_is_masked_with_the_doubled_quotes_of_sql_and_csv() {
    let value = r#"it's-a\"key"#;
    for text in [r#"it''s-a\"key"#, r#"it''s-a\\"key"#, r#"it's-a\""key"#] {
        assert_eq!(masked(&[value], &format!("near <{text}>")), "near <***>");
    }
}
