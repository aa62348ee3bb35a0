//! Operations on a tenant's calendars.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::command::Request;
use escapement_domain::replica::Replica;
use escapement_domain::replica::calendars::StoredCalendar;
use escapement_domain::response::Accepted;
use escapement_domain::schedule::calendar::Calendar;
use escapement_domain::timestamp::Timestamp;
use escapement_security::Permission;

use super::ScheduleService;
use super::calendar_input::calendar_name;
use crate::caller::Caller;
use crate::error::ServiceError;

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
    /// Creates or replaces a calendar, and returns whether it is new.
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
        caller.may(Permission::ManageCalendars)?;
        calendar_name(name).map_err(|error| ServiceError::Invalid { faults: vec![error] })?;
        let before = self.find_calendar_consistently(caller, name).await?;
        let committed = self
            .execute(caller, Intent::Shared(Request::PutCalendar { name: name.into(), calendar }))
            .await?;
        let new = before.is_none() && committed.accepted == Accepted::Calendar { version: 1 };
        let view = self.find_calendar(caller.tenant(), name).ok_or_else(|| no_such(name))?;
        Ok((view, new))
    }

    /// Returns a calendar.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn calendar(self, caller: &Caller, name: &str) -> Result<CalendarView, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.find_calendar(caller.tenant(), name).ok_or_else(|| no_such(name))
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
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut items: Vec<CalendarView> = self.deps.machine.read(|replica| {
            let Some(tenant) = replica.tenant_number(caller.tenant()) else { return Vec::new() };
            let follows = |name: &str| after.is_none_or(|after| name > after);
            let following = replica.calendars().of(tenant).filter(|(name, _)| follows(name));
            let view = |(name, stored)| CalendarView::of(replica, caller.tenant(), name, stored);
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
        caller.may(Permission::ManageCalendars)?;
        self.execute(caller, Intent::Shared(Request::DeleteCalendar { name: name.into() })).await.map(|_| ())
    }

    /// Finds a calendar of the caller's tenant. If it is missing locally, catches up with the leader and
    /// checks again.
    async fn find_calendar_consistently(
        self,
        caller: &Caller,
        name: &str,
    ) -> Result<Option<CalendarView>, ServiceError> {
        if let Some(view) = self.find_calendar(caller.tenant(), name) {
            return Ok(Some(view));
        }
        self.barrier().await?;
        Ok(self.find_calendar(caller.tenant(), name))
    }

    pub(crate) fn find_calendar(self, tenant: &str, name: &str) -> Option<CalendarView> {
        self.deps.machine.read(|replica| {
            let stored = replica.calendars().get(replica.tenant_number(tenant)?, name)?;
            Some(CalendarView::of(replica, tenant, &name.into(), stored))
        })
    }
}

impl CalendarView {
    fn of(replica: &Replica, tenant: &str, name: &Arc<str>, stored: &StoredCalendar) -> Self {
        let tenant = replica.tenant_number(tenant);
        Self {
            name: name.clone(),
            calendar: stored.calendar.clone(),
            version: stored.version,
            updated_at: stored.updated_at,
            tasks: tenant.map_or(0, |tenant| replica.calendars().users(tenant, name)),
        }
    }
}

fn no_such(name: &str) -> ServiceError {
    ServiceError::NoSuchCalendar { name: name.into() }
}
