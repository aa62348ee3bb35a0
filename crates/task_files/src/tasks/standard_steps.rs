//! The reusable steps that come with the program. Their files are in `crates/task_files/steps`.

use std::sync::LazyLock;

use escapement_formats::yaml;
use serde_json::Value;

/// A standard step.
#[derive(Debug)]
pub struct StandardStep {
    /// What `uses` calls it.
    pub name: &'static str,
    /// Its file.
    pub text: &'static str,
    /// That file's `description`, `inputs` and `script`.
    pub document: Value,
}

impl StandardStep {
    fn new(name: &'static str, text: &'static str) -> Self {
        let document = yaml::read(text).ok().and_then(|mut all| all.pop()).unwrap_or_default();
        Self { name, text, document }
    }

    /// Its script. A built-in step has none.
    #[must_use]
    pub fn script(&self) -> Option<&str> {
        self.document["script"].as_str()
    }

    /// What it does.
    #[must_use]
    pub fn description(&self) -> &str {
        self.document["description"].as_str().unwrap_or_default()
    }
}

/// All of them, by name.
#[must_use]
pub fn standard_steps() -> &'static [StandardStep] {
    static STEPS: LazyLock<[StandardStep; 5]> = LazyLock::new(|| {
        let files = [
            ("copy", include_str!("../../steps/copy.yaml")),
            ("mail", include_str!("../../steps/mail.yaml")),
            ("python", include_str!("../../steps/python.yaml")),
            ("sql", include_str!("../../steps/sql.yaml")),
            ("ssh", include_str!("../../steps/ssh.yaml")),
        ];
        files.map(|(name, text)| StandardStep::new(name, text))
    });
    &*STEPS
}

/// The one with this name.
#[must_use]
pub fn standard_step(name: &str) -> Option<&'static StandardStep> {
    standard_steps().iter().find(|step| step.name == name)
}

/// The script that a built-in step was in 0.5.0. A cluster that writes format 25 cannot store a built-in step.
pub(super) fn step_of_format_25(name: &str) -> Option<&'static StandardStep> {
    static STEPS: LazyLock<[StandardStep; 2]> = LazyLock::new(|| {
        [
            StandardStep::new("mail", include_str!("../../steps/format_25/mail.yaml")),
            StandardStep::new("sql", include_str!("../../steps/format_25/sql.yaml")),
        ]
    });
    STEPS.iter().find(|step| step.name == name)
}
