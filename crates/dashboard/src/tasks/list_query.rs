//! The filters and order of the task list, as they appear in its URL.

use escapement_api::request::Parameters;
use escapement_base::enum_names::EnumNames as _;
use escapement_service::tasks::condition::TaskCondition;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::survey::TaskOrder;
use escapement_service::tasks::view::TaskState;

use crate::context::frame::encoded;

const CONDITIONS: [(&str, ConditionFilter); 3] = [
    ("failing", ConditionFilter::Failing),
    ("running", ConditionFilter::Running),
    ("waiting", ConditionFilter::Waiting),
];
/// Each order with its name in the URL and on the page.
pub(super) const ORDERS: [(&str, TaskOrder, &str); 5] = [
    ("attention", TaskOrder::Attention, "Failing first"),
    ("name", TaskOrder::Name, "Name"),
    ("next", TaskOrder::Next, "Next run"),
    ("last", TaskOrder::LastRun, "Last run"),
    ("created", TaskOrder::Created, "Created"),
];

/// A filter by condition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConditionFilter {
    Failing,
    Running,
    Waiting,
}

#[derive(Clone)]
pub(super) struct ListQuery {
    /// A part of a name.
    pub(super) search: String,
    /// `name=value`, or a name for any value.
    pub(super) label: String,
    pub(super) state: Option<TaskState>,
    pub(super) show: Option<ConditionFilter>,
    pub(super) order: TaskOrder,
}

impl ListQuery {
    pub(super) fn read(parameters: &mut Parameters) -> Self {
        let mut search = parameters.text("name").unwrap_or_default().trim().to_owned();
        let mut label = parameters.text("label").unwrap_or_default();
        if search.contains('=') {
            label = std::mem::take(&mut search);
        }
        Self {
            search,
            label,
            state: parameters.choice("state", TaskState::NAMES),
            show: parameters.choice("show", &CONDITIONS),
            order: parameters
                .choice("sort", &ORDERS.map(|(word, order, _)| (word, order)))
                .unwrap_or_default(),
        }
    }

    pub(super) fn filter(&self) -> TaskFilter {
        let label = match self.label.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), Some(value.to_owned()))),
            None => (!self.label.is_empty()).then(|| (self.label.clone(), None)),
        };
        let search = Some(self.search.clone()).filter(|part| !part.is_empty());
        TaskFilter { state: self.state, label, search, ..TaskFilter::default() }
    }

    pub(super) fn admits(&self, state: TaskState, condition: TaskCondition) -> bool {
        self.state.is_none_or(|wanted| wanted == state)
            && self.show.is_none_or(|show| match show {
                ConditionFilter::Failing => condition.is_failing,
                ConditionFilter::Running => condition.is_running,
                ConditionFilter::Waiting => condition.is_waiting,
            })
    }

    /// The parameters that differ from their defaults.
    pub(super) fn fields(&self) -> Vec<(&'static str, String)> {
        let show = CONDITIONS.iter().find(|(_, show)| Some(*show) == self.show);
        let order =
            ORDERS.iter().find(|(_, order, _)| *order == self.order && *order != TaskOrder::default());
        let fields = [
            ("show", show.map_or("", |(word, _)| *word)),
            ("state", self.state.map_or("", TaskState::word)),
            ("name", self.search.as_str()),
            ("label", self.label.as_str()),
            ("sort", order.map_or("", |(word, ..)| *word)),
        ];
        fields
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name, value.to_owned()))
            .collect()
    }

    /// The query string with its `?`, or nothing. `position` selects a page.
    pub(super) fn suffix(&self, position: Option<String>) -> String {
        let fields = self.fields().into_iter().map(|(name, value)| format!("{name}={}", encoded(&value)));
        let fields: Vec<String> = fields.chain(position).collect();
        if fields.is_empty() { String::new() } else { format!("?{}", fields.join("&")) }
    }
}
