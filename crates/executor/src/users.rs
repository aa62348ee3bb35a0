//! Which user each tenant's programs run as, and which users a task may choose.
//!
//! Invariant: once any tenant has its own users, no program runs as the node's user unless the configuration
//! says so. Users are looked up only at startup and on reload.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::file_rules::FileRules;
use super::user::{ProgramUser, RunAs, UserAccount, UserError};

/// The users that programs run as.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessUsers {
    /// The users that a task may choose, by tenant name. The first is the default.
    pub by_tenant: BTreeMap<String, Vec<ProgramUser>>,
    /// For all other tenants.
    pub others: Option<ProgramUser>,
}

impl ProcessUsers {
    /// Whether all programs run as the node's user.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.by_tenant.is_empty() && self.others.is_none()
    }

    /// The user for a tenant's program, given the user that its task requests, if any. `None` means the
    /// node's user.
    ///
    /// # Errors
    /// A message that names the setting that would allow it.
    pub fn choose(&self, tenant: &str, user: Option<&str>) -> Result<Option<&ProgramUser>, String> {
        let allowed = self.by_tenant.get(tenant).map_or(self.others.as_slice(), Vec::as_slice);
        let Some(user) = user else {
            let first = allowed.first();
            return if first.is_some() || self.is_node() {
                Ok(first)
            } else {
                Err(format!(
                    "programs of tenant `{tenant}` do not run on this node: its `execution.process_users` lists no user for the tenant"
                ))
            };
        };
        if let Some(found) = allowed.iter().find(|allowed| allowed.name() == user) {
            return Ok(Some(found));
        }
        let names: Vec<String> = allowed.iter().map(|allowed| format!("`{}`", allowed.name())).collect();
        let names = if names.is_empty() { "no user".to_owned() } else { names.join(", ") };
        let is_listed = self.by_tenant.contains_key(tenant) || self.others.is_none();
        let key = if is_listed { "process_users" } else { "process_user" };
        Err(format!(
            "programs of tenant `{tenant}` do not run as `{user}`: execution.{key} of this node or agent allows {names}"
        ))
    }

    /// The error of the first user who exists on this machine and cannot reach the data directory `data`.
    #[must_use]
    pub fn barred_from(&self, data: &Path) -> Option<UserError> {
        // A host sets the mode of the directory itself.
        let data = std::path::absolute(data).ok()?;
        self.all().find_map(|user| RunAs::find(user).ok()??.check_reachable(user, data.parent()?).err())
    }

    /// Every configured user.
    pub fn all(&self) -> impl Iterator<Item = &ProgramUser> {
        self.by_tenant.values().flatten().chain(&self.others)
    }
}

/// A user on this machine.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// The user to switch to, if not the node's own.
    pub(crate) run_as: Option<RunAs>,
    pub(crate) account: UserAccount,
    /// The supplementary groups after the switch.
    pub(crate) groups: Vec<u32>,
    pub(crate) allows_setuid: bool,
}

impl Identity {
    fn find(user: &ProgramUser, files: &FileRules, work: &Path) -> Result<Self, UserError> {
        let run_as = RunAs::find(user)?;
        run_as.map_or(Ok(()), |run_as| run_as.check_reachable(user, work))?;

        let groups = match run_as {
            Some(run_as) if files.users_with_groups.contains(user) => user.groups(run_as)?,
            _ => Vec::new(),
        };
        let allows_setuid = files.users_with_setuid.contains(user);
        Ok(Self { run_as, account: UserAccount::of(run_as), groups, allows_setuid })
    }
}

/// The users of [`ProcessUsers`], resolved on this machine.
pub(crate) struct Identities {
    users: ProcessUsers,
    /// Every configured user.
    found: BTreeMap<ProgramUser, Identity>,
    /// The node's own user.
    node: Identity,
}

impl Identities {
    /// Looks up all users and checks that they can reach the working directories.
    pub(crate) fn find(users: &ProcessUsers, files: &FileRules, work: &Path) -> Result<Self, UserError> {
        let found = users.all().map(|user| Ok((user.clone(), Identity::find(user, files, work)?)));
        let found = found.collect::<Result<_, _>>()?;
        Ok(Self {
            users: users.clone(),
            found,
            node: Identity {
                run_as: None,
                account: UserAccount::of(None),
                groups: Vec::new(),
                allows_setuid: true,
            },
        })
    }

    /// The node's own user.
    pub(crate) fn node(&self) -> &Identity {
        &self.node
    }

    /// The user for a tenant's program; see [`ProcessUsers::choose`].
    ///
    /// # Errors
    /// A message that names the setting that would allow it.
    pub(crate) fn of(&self, tenant: &str, user: Option<&str>) -> Result<&Identity, String> {
        let Some(user) = self.users.choose(tenant, user)? else { return Ok(&self.node) };
        self.found
            .get(user)
            .ok_or_else(|| format!("user `{}` did not exist when this node started", user.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> ProgramUser {
        ProgramUser::any(name).expect("a user")
    }

    /// Checks which user a program of `acme` runs as under this configuration.
    #[track_caller]
    fn check(
        listed: Option<&[&str]>,
        others: Option<&str>,
        chosen: Option<&str>,
        expected: Result<&str, &str>,
    ) {
        let acme = listed.map(|names| ("acme".to_owned(), names.iter().map(|name| user(name)).collect()));
        let by_tenant = acme.into_iter().chain([("globex".to_owned(), vec![user("globex")])]).collect();
        let users = ProcessUsers { by_tenant, others: others.map(user) };
        match (users.choose("acme", chosen), expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, Some(&user(expected))),
            (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
            (found, expected) => panic!("{found:?}, not {expected:?}"),
        }
    }

    #[test]
    fn programs_run_as_the_tenants_first_user_or_the_default_user() {
        check(Some(&["jobs", "root"]), Some("nobody"), None, Ok("jobs"));
        check(None, Some("nobody"), None, Ok("nobody"));
        check(None, None, None, Err("`acme` do not run on this node"));
        check(Some(&[]), Some("nobody"), None, Err("lists no user for the tenant"));
    }

    #[test]
    fn a_task_chooses_among_its_tenants_users() {
        check(Some(&["jobs", "root"]), None, Some("root"), Ok("root"));
        check(None, Some("nobody"), Some("nobody"), Ok("nobody"));
        check(
            Some(&["jobs", "root"]),
            None,
            Some("globex"),
            Err("execution.process_users of this node or agent allows `jobs`, `root`"),
        );
        check(Some(&["jobs"]), Some("nobody"), Some("nobody"), Err("do not run as `nobody`"));
        check(
            None,
            Some("jobs"),
            Some("root"),
            Err("execution.process_user of this node or agent allows `jobs`"),
        );
        check(None, None, Some("globex"), Err("allows no user"));
    }

    #[test]
    fn programs_run_as_the_node_only_if_no_user_is_configured() {
        let find = |users: &ProcessUsers| {
            Identities::find(users, &FileRules::default(), Path::new("/")).expect("users")
        };
        let unconfigured = find(&ProcessUsers::default());
        assert!(unconfigured.of("acme", None).is_ok() && unconfigured.of("acme", Some("root")).is_err());
        let own = ProgramUser::any(&UserAccount::of(None).name).expect("a user");
        let users = ProcessUsers { by_tenant: [("globex".to_owned(), vec![own])].into(), others: None };
        assert!(find(&users).of("globex", None).is_ok() && find(&users).of("acme", None).is_err());
    }
}
