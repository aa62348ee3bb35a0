//! Arranges a draft for the template, with each error at its control or its line.

use std::collections::BTreeSet;

use askama::Template;
use askama::filters::HtmlSafe;
use escapement_base::collecting::SharedSort as _;
use escapement_formats::json::ValidationError;
use escapement_task_files::files::line_in_task;

use super::catalog::{Field, STEP, Section, TASK};
use super::control::Control;
use super::steps::NAME_POINTER;
use super::{Draft, Scope};

/// The most visible lines of a control.
const ROWS_MAX: usize = 14;
const SCRIPT_ROWS_MIN: usize = 6;
const SCRIPT_ROWS_MAX: usize = 40;

#[derive(Default)]
pub(crate) struct Layout {
    pub(crate) task: Vec<SectionView>,
    pub(crate) step: Vec<SectionView>,
    pub(crate) errors: Vec<PlacedError>,
}

pub(crate) struct PlacedError {
    /// The id of the control; empty if there is none.
    pub(crate) target: String,
    pub(crate) label: String,
    /// The line in the YAML view, or 0.
    pub(crate) line: usize,
    pub(crate) detail: String,
}

#[derive(Template)]
#[template(path = "task_section.html")]
pub(crate) struct SectionView {
    section: &'static Section,
    pub(crate) selector: String,
    /// Each kind's value and label, and whether it is chosen.
    kinds: Vec<(&'static str, &'static str, bool)>,
    pub(super) main: Vec<ControlView>,
    pub(super) folded: Vec<ControlView>,
}

#[derive(Template)]
#[template(path = "task_control.html")]
pub(super) struct ControlView {
    field: &'static Field,
    pub(super) name: String,
    pub(super) text: String,
    note: String,
    is_invalid: bool,
    is_set: bool,
    /// Its JSON Pointer, if it belongs to the chosen kind.
    pointer: Option<String>,
}

// Their own templates escape them.
impl HtmlSafe for SectionView {}
impl HtmlSafe for ControlView {}

/// The classes with which the style sheet shows an element only while one of its kinds is chosen.
fn kind_classes<'a>(kinds: impl Iterator<Item = &'a str>) -> String {
    let kinds: BTreeSet<_> = kinds.flat_map(|kinds| kinds.split(' ')).collect();
    match kinds.contains("") {
        true => String::new(),
        false => kinds.into_iter().fold("for".into(), |classes: String, kind| classes + " for-" + kind),
    }
}

impl SectionView {
    fn is_open(&self) -> bool {
        self.folded.iter().any(|control| control.is_set || control.is_invalid)
    }

    fn folded_classes(&self) -> String {
        kind_classes(self.folded.iter().map(|control| control.field.kinds))
    }
}

impl ControlView {
    /// An `input` would drop the line breaks of a stored text.
    fn is_multiline(&self) -> bool {
        self.field.control.is_multiline() || self.text.contains('\n')
    }

    fn classes(&self) -> String {
        let is_wide =
            self.is_multiline() || ["name", "action.url", "action.program"].contains(&self.field.path);
        kind_classes([self.field.kinds].into_iter()) + if is_wide { " w6" } else { "" }
    }

    fn rows(&self) -> usize {
        let lines = self.text.lines().count();
        match self.field.path {
            "action.script" => (lines + 1).clamp(SCRIPT_ROWS_MIN, SCRIPT_ROWS_MAX),
            _ => lines.clamp(2, ROWS_MAX),
        }
    }

    /// The text of a `textarea`, whose first line break browsers drop.
    fn content(&self) -> String {
        format!("\n{}", self.text)
    }

    /// Each option's value and label, and whether it is selected. An unknown value stays selected.
    fn options(&self) -> Vec<(&str, String, bool)> {
        let Control::Choice(words) = self.field.control else { return Vec::new() };
        let mut words: Vec<&str> = words.split(' ').collect();
        if !words.contains(&self.text.as_str()) {
            words.push(&self.text);
        }
        let label = |word: &str| match word {
            "" => "Not set".into(),
            "cron" => "As cron does".into(),
            "noop" => "Do nothing".into(),
            "allow" => "Run both".into(),
            "missing" => "If missing".into(),
            _ => word
                .split_at_checked(1)
                .map_or_else(|| word.into(), |(first, rest)| first.to_uppercase() + &rest.replace('_', " ")),
        };
        words.into_iter().map(|word| (word, label(word), word == self.text)).collect()
    }
}

impl Scope<'_> {
    fn view(&self, section: &'static Section, root: &str) -> SectionView {
        let chosen = self.kind(section);
        let control = |field: &'static Field| ControlView {
            field,
            name: field.name(self.prefix),
            text: self.text(section, field),
            note: match field.control {
                Control::Time => format!("{} ({})", field.hint, self.context.zone),
                _ => field.hint.into(),
            },
            is_invalid: false,
            is_set: self.is_set(section, field),
            pointer: field.applies_to(chosen).then(|| format!("{root}{}", field.pointer())),
        };
        let is_main =
            |control: &ControlView| section.main.iter().any(|field| field.path == control.field.path);
        let (main, folded) = section.fields().map(control).partition(is_main);
        let kinds = section.kinds.iter().map(|(kind, label)| (*kind, *label, *kind == chosen)).collect();
        SectionView { section, selector: format!("{}{}", self.prefix, section.selector), kinds, main, folded }
    }
}

impl Layout {
    pub(crate) fn of(draft: &Draft, errors: Vec<ValidationError>) -> Self {
        let mut layout = Self::default();
        if draft.yaml.is_none() {
            layout.task = TASK.iter().map(|section| draft.scope().view(section, "")).collect();
        }
        if let Some(scope) = draft.step_scope() {
            layout.step = STEP.iter().map(|section| scope.view(section, &draft.step_pointer())).collect();
        }
        for ValidationError { pointer, detail } in errors {
            let label = pointer.trim_start_matches('/').replace('/', ".");
            let mut placed = PlacedError { target: String::new(), label, line: 0, detail };
            if let Some(text) = &draft.yaml {
                let line = (!pointer.is_empty()).then(|| line_in_task(text, &pointer));
                if let Some(line) = line.or(draft.syntax_error_line) {
                    let label = format!("Line {line}, {}", placed.label).trim_end_matches(", ").into();
                    placed = PlacedError { target: "yaml".into(), label, line, ..placed };
                }
            } else if pointer == NAME_POINTER {
                placed = PlacedError { target: pointer, label: "Step name".into(), ..placed };
            } else if let Some(control) = layout.control_at(&draft.edited_pointer(&pointer)) {
                if control.field.path == "action.shell" && control.text.is_empty() {
                    placed.detail = "a command is required".into();
                }
                if control.field.path == "action.script" && control.text.is_empty() {
                    placed.detail = "a script is required".into();
                }
                control.is_invalid = true;
                control.note.clone_from(&placed.detail);
                placed =
                    PlacedError { target: control.name.clone(), label: control.field.label.into(), ..placed };
            }
            layout.errors.push(placed);
        }
        layout.errors.shared_sort_by_key(|error| error.line);
        layout
    }

    /// The first visible control among those closest to a pointer. Other steps have none.
    fn control_at(&mut self, pointer: &str) -> Option<&mut ControlView> {
        let shared_keys = |control: &ControlView| {
            let own = control.pointer.as_deref().unwrap_or_default().split('/');
            own.zip(pointer.split('/')).skip(1).take_while(|(own, other)| own == other).count()
        };
        let required = if pointer.starts_with("/steps") { 3 } else { 1 };
        let sections = self.task.iter_mut().chain(&mut self.step);
        let controls = sections.flat_map(|section| section.main.iter_mut().chain(&mut section.folded));
        controls
            .filter(|control| shared_keys(control) >= required)
            .rev()
            .max_by_key(|control| shared_keys(control))
    }
}
