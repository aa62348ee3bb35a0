//! Operations on a tenant's calendars.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::{OccurrenceOverride, Request};
use escapement_domain::messages::response::Accepted;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::rules::calendars::StoredCalendar;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::setting_change::{NotificationReach, SettingAction};
use escapement_domain::tasks::state::Task;
use escapement_schedule::CalendarState;
use escapement_schedule::calendar::Calendar;
use escapement_security::Permission;

use super::ScheduleService;
use super::calendar_input::{CalendarInput, calendar_name};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::setting_rights::{has_all, label_map};

/// The hosts that one warning names.
const NAMED_HOSTS_MAX: usize = 100;

/// A snapshot of a calendar.
#[derive(Clone, Debug)]
pub struct CalendarView {
    /// Its name.
    pub name: Arc<str>,
    /// The calendar's definition.
    pub calendar: Arc<Calendar>,
    /// Incremented on each change, starting at 1.
    pub version: u32,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// The number of tasks that use it.
    pub tasks: u64,
}

/// A page of calendars.
#[derive(Clone, Debug, Default)]
pub struct CalendarPage {
    /// The calendars, by name.
    pub items: Vec<CalendarView>,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<Arc<str>>,
}

impl<'a> ScheduleService<'a> {
    /// As [`Self::save_calendar`], for a calendar that has the labels that it is to get.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn put_calendar(
        self,
        caller: &Caller,
        name: &str,
        calendar: Calendar,
    ) -> Result<(CalendarView, bool), ServiceError> {
        self.save_calendar(caller, name, CalendarInput { calendar, keeps_labels: false }).await
    }

    /// Creates or replaces a calendar, and returns whether it is new.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn save_calendar(
        self,
        caller: &Caller,
        name: &str,
        input: CalendarInput,
    ) -> Result<(CalendarView, bool), ServiceError> {
        let CalendarInput { mut calendar, keeps_labels } = input;
        caller.may_on_some_tasks(Permission::ManageCalendars)?;
        calendar_name(name).map_err(|error| ServiceError::Invalid { faults: vec![error] })?;

        self.barrier().await?;
        // The names decide nothing, and an iCalendar file that the last release accepted now has them.
        if !self.deps.replica.supports(Capability::DayNames) {
            calendar.day_names = BTreeMap::new().into();
        }
        let before = self.find_calendar(caller.tenant(), name);
        let stored = before.as_ref().map(|view| view.calendar.label_list());
        let wanted = (!keeps_labels).then(|| calendar.label_list());
        let what = format!("the calendar `{name}`");
        let labels = caller.labels_for_setting(
            Permission::ManageCalendars,
            &what,
            stored.as_deref(),
            wanted.as_deref(),
        )?;
        self.require_labelled_settings(&labels).await?;
        self.check_quiet_hours(caller, name, &labels)?;
        calendar.labels = label_map(&labels).into();

        if let Some(obstacle) = calendar.business_obstacle()
            && before.as_ref().is_some_and(|it| {
                it.calendar.business_obstacle().is_none() && self.gives_business_days(caller, it)
            })
        {
            let detail = format!(
                "tasks take their business days from this calendar, and the new version {obstacle}; use a separate one"
            );
            return Err(ServiceError::invalid("", detail));
        }
        if let Some(before) = &before {
            self.skip_new_times(caller, before, &calendar).await?;
        }
        let checked_labels = stored.unwrap_or_else(|| calendar.label_list());
        let request = self.setting_request(name, checked_labels, SettingAction::PutCalendar(calendar));
        let committed = self.execute(caller, Intent::Shared(request)).await?;
        let new = before.is_none() && committed.accepted == Accepted::Calendar { version: 1 };
        let view = self.find_calendar(caller.tenant(), name).ok_or_else(|| no_such(name))?;
        Ok((view, new))
    }

    /// A notification keeps the name of a deleted calendar, so a team could otherwise create it and silence that one.
    fn check_quiet_hours(self, caller: &Caller, name: &str, labels: &[Arc<str>]) -> Result<(), ServiceError> {
        let is_left_out = |reach: NotificationReach| {
            reach.calendars.iter().any(|used| used == name) && !has_all(&reach.labels, labels)
        };
        let has_other_users = |state: &ClusterState| {
            let tenant = state.tenant_number(caller.tenant());
            let all = tenant.into_iter().flat_map(|tenant| state.notifications().of(tenant));
            all.map(|(_, stored)| NotificationReach::of(stored)).any(is_left_out)
        };
        if labels.is_empty() || !self.deps.replica.read(has_other_users) {
            return Ok(());
        }

        let detail = "a notification without these labels takes its quiet hours from a calendar of this name; label or \
                      change that notification first, or choose another name";
        Err(ServiceError::invalid("/labels", detail.into()))
    }

    /// A manual skip or move names a time, so its occurrence would run at the new time that a calendar gives it. That time is
    /// skipped first, and so is never due without its skip.
    async fn skip_new_times(
        self,
        caller: &Caller,
        before: &CalendarView,
        new: &Calendar,
    ) -> Result<(), ServiceError> {
        let now = self.now();
        let new = Arc::new(new.without_edits().replacing(&before.calendar, now));
        for task in self.business_tasks(caller, before).iter().filter(|it| !it.activity.overrides.is_empty())
        {
            let definition = task.definition.open_definition()?;
            let timetable = |calendar: &Arc<Calendar>| {
                let find = |name: &str| match *name == *before.name {
                    true => Some(calendar.clone()),
                    false => self.stored_calendar(caller, name),
                };
                Timetable::with_calendars(&definition, task.id, task.created_at, &find).ok()
            };
            let Some((old, new)) = timetable(&before.calendar).zip(timetable(&new)) else { continue };

            let clock = definition.business_clock();
            let changed = BTreeSet::from_iter(task.activity.overrides.keys().copied().filter(|at| *at > now));
            let new_times = move || {
                let moved = changed.iter().filter_map(|at| old.new_time_of(&new, clock, *at));
                Vec::from_iter(moved.filter(|at| *at > now && !changed.contains(at)))
            };
            for at in self.evaluate(caller, new_times).await {
                let skip = Request::ChangeOccurrence { task: task.id, at, change: OccurrenceOverride::Skip };
                self.execute_with_key(caller, None, Intent::Shared(skip)).await?;
            }
        }
        Ok(())
    }

    /// The tasks that name a calendar, and may have business days.
    fn business_tasks(self, caller: &Caller, view: &CalendarView) -> Vec<Task> {
        self.deps.replica.read(|state| {
            let tasks =
                state.tenant_number(caller.tenant()).into_iter().flat_map(|it| state.tasks_of(it, None));
            let users = tasks.filter(|task| task.rules.calendars.contains(&view.name));
            let users = users.take(usize::try_from(view.tasks).unwrap_or(usize::MAX));
            users.filter(|task| task.may_have_business_days()).cloned().collect()
        })
    }

    fn gives_business_days(self, caller: &Caller, view: &CalendarView) -> bool {
        let tasks = self.business_tasks(caller, view);
        let mut definitions = tasks.iter().filter_map(|task| task.definition.open_definition().ok());
        definitions.any(|definition| definition.business_calendars().any(|name| *name == *view.name))
    }

    /// A calendar of the caller's tenant, without any check of rights.
    pub(crate) fn stored_calendar(self, caller: &Caller, name: &str) -> Option<Arc<Calendar>> {
        Some(self.find_calendar(caller.tenant(), name)?.calendar)
    }

    /// Whether a calendar allows work now, if it is enforced.
    #[must_use]
    pub fn calendar_state(self, caller: &Caller, view: &CalendarView) -> Option<CalendarState> {
        let now = self.now();
        let known = self
            .deps
            .replica
            .read(|state| state.calendar_state(state.tenant_number(caller.tenant())?, &view.name))?;
        // This node may not have applied the leader's next plan yet.
        Some(if known.until > now { known } else { view.calendar.state_at(now) })
    }

    /// Warnings about a calendar that was just saved.
    #[must_use]
    pub fn calendar_warnings(self, caller: &Caller, view: &CalendarView) -> Vec<String> {
        let calendar = &view.calendar;
        let mut warnings = Vec::new();
        let needs_zone = !calendar.days.is_empty() || calendar.window_zones().any(|zone| zone.is_none());
        if calendar.is_enforced() && calendar.timezone.is_none() && needs_zone {
            warnings.push(
                "without `timezone`, an enforced calendar is in UTC, whatever the time zones of its tasks"
                    .into(),
            );
        }

        let mut unscheduled = 0;
        let mut borrowers = BTreeMap::new();
        self.deps.replica.read(|state| {
            let tasks =
                state.tenant_number(caller.tenant()).into_iter().flat_map(|it| state.tasks_of(it, None));
            let users = tasks.filter(|task| task.rules.calendars.contains(&view.name));
            for task in users.take(usize::try_from(view.tasks).unwrap_or(usize::MAX)) {
                unscheduled += usize::from(task.rules.timing == Timing::Unscheduled);
                if let Some((host, loan)) = state.loan_of(task).filter(|(_, loan)| loan.recalled_at.is_some())
                {
                    let is_online =
                        state.agents().get(&(task.tenant, host.clone())).is_some_and(|it| it.is_online);
                    let until = borrowers.entry((is_online, host.clone())).or_insert(loan.until);
                    *until = loan.until.max(*until);
                }
            }
        });
        if unscheduled > 0 && !calendar.is_enforced() {
            warnings.push(format!("without `enforce: true`, it has no effect on tasks without a schedule ({unscheduled} of its tasks)"));
        }

        // A host that counts as online may have lost its connection a moment ago, so all are named, the offline ones first.
        let mut hosts =
            Vec::from_iter(borrowers.iter().take(NAMED_HOSTS_MAX).map(|((is_online, host), until)| {
                format!("`{host}` ({}until {until} at the latest)", if *is_online { "" } else { "offline, " })
            }));
        hosts.extend(
            (borrowers.len() > NAMED_HOSTS_MAX)
                .then(|| format!("and {} more", borrowers.len() - NAMED_HOSTS_MAX)),
        );
        if !hosts.is_empty() {
            let rule = "these hosts keep their old schedules until they return their loans, which a connected host does at once";
            warnings.push(format!("{rule}: {}", hosts.join(", ")));
        }
        warnings
    }

    /// Returns a calendar.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn calendar(self, caller: &Caller, name: &str) -> Result<CalendarView, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let view = self.find_calendar(caller.tenant(), name);
        view.filter(|view| caller.sees_setting(&view.calendar.label_list())).ok_or_else(|| no_such(name))
    }

    /// Lists the calendars whose names sort after `after`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn calendars(
        self,
        caller: &Caller,
        after: Option<&str>,
        limit: usize,
    ) -> Result<CalendarPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut items: Vec<CalendarView> = self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return Vec::new() };
            let follows = |name: &str| after.is_none_or(|after| name > after);
            let following = state
                .calendars()
                .of(tenant)
                .filter(|(name, stored)| follows(name) && caller.sees_setting(&stored.calendar.label_list()));
            let view = |(name, stored)| CalendarView::of(state, caller.tenant(), name, stored);
            following.take(limit + 1).map(view).collect()
        });
        let more = items.len() > limit;
        items.truncate(limit);
        let next = items.last().map(|last| last.name.clone()).filter(|_| more);
        Ok(CalendarPage { items, next })
    }

    /// Deletes a calendar that no task uses.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn delete_calendar(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        caller.may_on_some_tasks(Permission::ManageCalendars)?;
        let request = if caller.may_on_setting(Permission::ManageCalendars, &[]) {
            Request::DeleteCalendar { name: name.into() }
        } else {
            self.barrier().await?;
            let labels = self.stored_calendar(caller, name).ok_or_else(|| no_such(name))?.label_list();
            caller.may_manage_setting(
                Permission::ManageCalendars,
                &format!("the calendar `{name}`"),
                &labels,
            )?;
            self.setting_request(name, labels, SettingAction::DeleteCalendar)
        };
        self.execute(caller, Intent::Shared(request)).await.map(|_| ())
    }

    pub(crate) fn find_calendar(self, tenant: &str, name: &str) -> Option<CalendarView> {
        self.deps.replica.read(|state| {
            let stored = state.calendars().get(state.tenant_number(tenant)?, name)?;
            Some(CalendarView::of(state, tenant, &name.into(), stored))
        })
    }
}

impl CalendarView {
    fn of(state: &ClusterState, tenant: &str, name: &Arc<str>, stored: &StoredCalendar) -> Self {
        let tenant = state.tenant_number(tenant);
        Self {
            name: name.clone(),
            calendar: stored.calendar.clone(),
            version: stored.version,
            updated_at: stored.updated_at,
            tasks: tenant.map_or(0, |tenant| state.calendars().users(tenant, name)),
        }
    }
}

fn no_such(name: &str) -> ServiceError {
    ServiceError::NoSuchCalendar { name: name.into() }
}
