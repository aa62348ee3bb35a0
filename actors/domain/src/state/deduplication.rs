//! The deduplication window: responses to client commands are kept for a while, so that a repeated command
//! returns its first outcome.
//!
//! A command older than the window is rejected, because it cannot be checked for duplicates. Nothing expires
//! by itself; a scheduler command advances the floors.
//!
//! Logged time may jump ahead and be corrected. A response is therefore dropped only after enough of those
//! commands: the leader waits [`WINDOW_TICK`] between two of them, on a monotonic clock.
//!
//! From format 24, new responses are stored compactly, in `responses`. Earlier ones stay in their maps until they expire, because
//! converting an hour of them would stall the log.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, TaskId, TenantId};
use escapement_base::limits::{COMMAND_WINDOW, IDEMPOTENCY_WINDOW, WINDOW_TICK};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize, Serializer};

use super::ClusterState;
use super::apply::ApplyContext;
use super::responses::{Encoded, Entry, RequestId, Responses};
use crate::encoding::capability::Capability;
use crate::messages::command::{Client, Idempotency};
use crate::messages::event::Event;
use crate::messages::record::Hash;
use crate::messages::response::{Accepted, CommandResponse, Rejection};
use crate::state::footprint::{Account, account};
use crate::tenants::rules::shards::Transfer;

/// Ticks that are remembered.
const TICKS: usize = ticks_in(IDEMPOTENCY_WINDOW);

/// Bytes of a request's digest that are kept from format 24. They only tell apart the requests that have one key.
pub(crate) const DIGEST_BYTES: usize = 8;

/// Remembered responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    pub(crate) responses: BTreeMap<CommandId, Remembered>,
    pub(crate) by_time: BTreeMap<(Timestamp, CommandId), ()>,
    #[serde(serialize_with = "in_order_of_texts")]
    pub(crate) keys: BTreeMap<Key, Keyed>,
    pub(crate) keyed: BTreeMap<(Timestamp, TenantId, Arc<str>), ()>,
    commands_floor: Timestamp,
    keys_floor: Timestamp,
    /// The logged time of the most recent ticks, oldest first.
    #[serde(with = "Since::<10>")]
    ticks: VecDeque<Timestamp>,
    #[serde(with = "Since::<24>")]
    by_command: Responses,
    #[serde(with = "Since::<24>")]
    by_key: Responses,
}

account! {
    Window {
        counted: by_command, by_key;
        flat: commands_floor, keys_floor;
        free:
            responses = "from before format 24, and expires within an hour",
            by_time = "from before format 24, and expires within an hour",
            keys = "from before format 24, and expires within an hour",
            keyed = "from before format 24, and expires within an hour",
            ticks = "at most `TICKS`";
    }
}

fn id_of_command(command: CommandId) -> RequestId {
    ((command.0 >> 64) as u64, command.0 as u64)
}

fn id_of_key(key: &str) -> RequestId {
    let hash = Hash::of(key.as_bytes()).0;
    (start_of(&hash), start_of(&hash[DIGEST_BYTES..]))
}

fn start_of(digest: &[u8]) -> u64 {
    u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default())
}

/// A key is not bound for an empty lease, which is polled repeatedly, or for a limit that passes. Other rejections are bound, so
/// that a delayed earlier try of the same request is rejected too.
pub(crate) fn binds_key(response: &CommandResponse) -> bool {
    match &response.outcome {
        Ok(accepted) => *accepted != Accepted::Leased(Vec::new()),
        Err(rejection) => !matches!(rejection, Rejection::TooMany { .. } | Rejection::MemoryFull(..)),
    }
}

/// A tenant's idempotency key. Keys are ordered by a hash first, so that a search need not fetch the text of
/// each that it passes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "(TenantId, Arc<str>)")]
pub(crate) struct Key {
    tenant: TenantId,
    hash: u32,
    text: Arc<str>,
}

impl From<(TenantId, Arc<str>)> for Key {
    fn from((tenant, text): (TenantId, Arc<str>)) -> Self {
        // FNV-1a. Keys that collide are only compared as texts.
        let hash = text
            .bytes()
            .fold(0x811c_9dc5, |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        Self { tenant, hash, text }
    }
}

/// Writes keys without their hashes, which are no part of a snapshot.
fn in_order_of_texts<S: Serializer>(keys: &BTreeMap<Key, Keyed>, serializer: S) -> Result<S::Ok, S::Error> {
    let mut pairs: Vec<_> = keys.iter().map(|(key, keyed)| ((key.tenant, &*key.text), keyed)).collect();
    pairs.sort_unstable_by_key(|(key, _)| *key);
    serializer.collect_map(pairs)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Keyed {
    pub(crate) digest: [u8; 32],
    pub(crate) response: Remembered,
}

/// A compact response. There may be one for every task created within the hour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "CommandResponse", into = "CommandResponse")]
pub(crate) enum Remembered {
    /// Every one of these tasks was created.
    Created {
        index: u64,
        tasks: Arc<[TaskId]>,
    },
    Other(Arc<CommandResponse>),
}

impl From<CommandResponse> for Remembered {
    fn from(response: CommandResponse) -> Self {
        if let Ok(Accepted::Tasks(tasks)) = &response.outcome
            && tasks.iter().all(Result::is_ok)
        {
            let tasks = tasks.iter().flatten().copied().collect();
            return Self::Created { index: response.index, tasks };
        }
        Self::Other(Arc::new(response))
    }
}

impl From<Remembered> for CommandResponse {
    fn from(remembered: Remembered) -> Self {
        match remembered {
            Remembered::Created { index, tasks } => {
                Self { index, outcome: Ok(Accepted::Tasks(tasks.iter().copied().map(Ok).collect())) }
            }
            Remembered::Other(response) => Arc::unwrap_or_clone(response),
        }
    }
}

impl Window {
    /// Checks a command before it is applied: returns its first response, or a rejection if it must not be
    /// applied.
    #[must_use]
    pub fn recall(&self, client: &Client, tenant: Option<TenantId>) -> Option<Recalled> {
        let forgotten = Bug::ForgottenCommand.is_planted();
        if let Some(response) = self.responses.get(&client.command).filter(|_| !forgotten) {
            return Some(Recalled::First(response.clone().into()));
        }
        if let Some(entry) = self.by_command.get(id_of_command(client.command), None).filter(|_| !forgotten) {
            return Some(Recalled::First(entry.response.decode()));
        }
        if client.issued_at < self.commands_floor {
            return Some(Recalled::Refused(Rejection::Expired { floor: self.commands_floor }));
        }
        let key = client.idempotency.as_ref()?;
        let tenant = tenant?;
        let (is_same, response) = match self.by_key.get(id_of_key(&key.key), Some(tenant)) {
            Some(entry) => (entry.digest == start_of(&key.digest), entry.response.decode()),
            None => {
                let keyed = self.keys.get(&(tenant, key.key.clone()).into())?;
                (keyed.digest == key.digest, keyed.response.clone().into())
            }
        };
        if is_same {
            return Some(Recalled::First(response));
        }
        // A rejected request may be corrected and sent again with the same key.
        response.outcome.is_ok().then_some(Recalled::Refused(Rejection::KeyReused))
    }

    /// Remembers a response by command id, and also by idempotency key unless it is an empty lease or reports a limit.
    pub(crate) fn remember(
        &mut self,
        times: CommandTimes,
        tenant: TenantId,
        command: CommandId,
        idempotency: Option<&Idempotency>,
        response: &CommandResponse,
    ) {
        let entry = Entry {
            id: id_of_command(command),
            tenant,
            at: times.at.max(times.issued_at),
            digest: 0,
            is_lease: matches!(response.outcome, Ok(Accepted::Leased(_))),
            response: Encoded::new(&response.encode()),
        };
        if let Some(Idempotency { key, digest }) = idempotency.filter(|_| binds_key(response)) {
            self.by_key.put(Entry {
                id: id_of_key(key),
                at: times.at,
                digest: start_of(digest),
                ..entry.clone()
            });
        }
        self.by_command.put(entry);
    }

    /// Clamps the floors that the leader requests, so that no response within the window is dropped.
    #[must_use]
    pub fn within(&self, commands: Timestamp, keys: Timestamp) -> (Timestamp, Timestamp) {
        let logged_before = |window| {
            let place = self.ticks.len().checked_sub(ticks_in(window));
            place.and_then(|place| self.ticks.get(place)).copied().unwrap_or(Timestamp::MIN)
        };
        (commands.min(logged_before(COMMAND_WINDOW)), keys.min(logged_before(IDEMPOTENCY_WINDOW)))
    }

    /// Drops a tenant's idempotency keys. Responses contain no tenant names and expire with the window.
    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.keys.retain(|key, _| key.tenant != tenant);
        self.keyed.retain(|(_, owner, _), ()| *owner != tenant);
        self.by_key.retain(&|entry| entry.tenant != tenant);
    }

    /// Records that at least [`WINDOW_TICK`] has passed since the last tick.
    pub(crate) fn tick(&mut self, logged: Timestamp) {
        if self.ticks.len() == TICKS {
            self.ticks.pop_front();
        }
        self.ticks.push_back(logged);
    }

    /// Drops responses from before these instants.
    pub fn advance(&mut self, commands: Timestamp, keys: Timestamp) {
        self.expire(commands, keys, &|_| true);
    }

    /// The key of a lease outlives its command only while `is_held`: a worker needs it only to recover its attempts.
    fn expire(&mut self, commands: Timestamp, keys: Timestamp, is_held: &dyn Fn(&Entry) -> bool) {
        self.commands_floor = self.commands_floor.max(commands);
        self.keys_floor = self.keys_floor.max(keys);
        self.by_command.retain(&|entry| entry.at >= self.commands_floor);
        self.by_key.retain(&|entry| {
            entry.at >= self.keys_floor
                && (!entry.is_lease || entry.at >= self.commands_floor || is_held(entry))
        });
        while let Some(((at, command), ())) = self.by_time.first_key_value() {
            if *at >= self.commands_floor {
                break;
            }
            self.responses.remove(command);
            self.by_time.pop_first();
        }
        while let Some(((at, tenant, key), ())) = self.keyed.first_key_value() {
            if *at >= self.keys_floor {
                break;
            }
            self.keys.remove(&(*tenant, key.clone()).into());
            self.keyed.pop_first();
        }
    }

    /// Rewinds every instant with `back`. Commands are retried for less time than they are remembered, so a
    /// command issued under the wrong time cannot return after it is forgotten under the corrected one.
    pub(crate) fn set_back(&mut self, back: impl Fn(Timestamp) -> Timestamp) {
        self.ticks
            .iter_mut()
            .chain([&mut self.commands_floor, &mut self.keys_floor])
            .for_each(|at| *at = back(*at));
        self.by_command.set_back(&back);
        self.by_key.set_back(&back);
        let by_time = std::mem::take(&mut self.by_time).into_keys();
        self.by_time = by_time.map(|(at, command)| ((back(at), command), ())).collect();
        let keyed = std::mem::take(&mut self.keyed).into_keys();
        self.keyed = keyed.map(|(at, tenant, key)| ((back(at), tenant, key), ())).collect();
    }

    /// The time of the oldest remembered response.
    #[must_use]
    pub fn oldest(&self) -> Option<Timestamp> {
        let command = self.by_time.first_key_value().map(|((at, _), ())| *at);
        let key = self.keyed.first_key_value().map(|((at, ..), ())| *at);
        let compact = self.by_command.iter().chain(self.by_key.iter()).map(|entry| entry.at);
        compact.chain(command).chain(key).min()
    }

    /// Whether no response is remembered.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held(None) == 0 && self.by_time.is_empty() && self.keyed.is_empty()
    }

    /// Copies idempotency keys. A command ID is only ever repeated within its cluster.
    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for (key, keyed) in source.keys.iter().filter(|(key, _)| key.tenant == transfer.from) {
            // The caller waits until its node has applied this index, and the source's means nothing here.
            let response = CommandResponse { index: transfer.log_index, ..keyed.response.clone().into() };
            let keyed = Keyed { digest: keyed.digest, response: response.into() };
            self.keys.insert(Key { tenant: transfer.to, ..key.clone() }, keyed);
        }
        for entry in source.by_key.iter().filter(|entry| entry.tenant == transfer.from) {
            let response = CommandResponse { index: transfer.log_index, ..entry.response.decode() };
            self.by_key.put(Entry {
                tenant: transfer.to,
                response: Encoded::new(&response.encode()),
                ..*entry
            });
        }
        let times = source.keyed.keys().filter(|(_, tenant, _)| *tenant == transfer.from);
        self.keyed.extend(times.map(|(at, _, key)| ((*at, transfer.to, key.clone()), ())));
    }
}

/// The number of ticks after which a duration has certainly passed.
const fn ticks_in(window: Span) -> usize {
    window.0.div_ceil(WINDOW_TICK.0) as usize
}

impl ClusterState {
    /// Drops responses, reopen markers and lost workers from before `commands`.
    pub(crate) fn forget_before(&mut self, commands: Timestamp, keys: Timestamp, at: Timestamp) {
        let token_of = |id| Some(self.executions.get(&id)?.grant()?.token);
        self.window.expire(commands, keys, &|entry| {
            matches!(entry.response.decode().outcome, Ok(Accepted::Leased(all)) if all.iter().any(|(id, token)| token_of(*id) == Some(*token)))
        });
        if self.supports(Capability::HistoryFields) {
            self.window.tick(at);
        }
        // A proposal that rests on older read models is refused as expired from here on.
        self.reopened.retain(|_, (_, at)| *at >= commands);
        self.gone.retain(|_, at| *at >= commands);
    }
}

impl ApplyContext<'_> {
    pub(crate) fn advance_window(&mut self, commands: Timestamp, keys: Timestamp) -> Accepted {
        // Ticks are counted only once every member supports them.
        let counted = self.replica.supports(Capability::HistoryFields);
        let (commands, keys) =
            if counted { self.replica.window.within(commands, keys) } else { (commands, keys) };
        self.record(TenantId::CLUSTER, Event::WindowAdvanced { commands, keys });
        Accepted::Done
    }
}

/// The timestamps of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommandTimes {
    /// When it was logged.
    pub at: Timestamp,
    /// When the client issued it, by its own clock.
    pub issued_at: Timestamp,
}

/// The result of the duplicate check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recalled {
    /// The command's first response.
    First(CommandResponse),
    /// It must not be applied.
    Refused(Rejection),
}

#[cfg(test)]
mod tests {
    use escapement_base::codec;

    use super::*;

    /// Nodes of other releases read them, and write the same.
    #[test]
    fn keys_are_written_as_a_map_of_tenants_and_texts() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Keys(#[serde(serialize_with = "in_order_of_texts")] BTreeMap<Key, Keyed>);

        let keyed = |index| Keyed {
            digest: [7; 32],
            response: CommandResponse { index, outcome: Ok(Accepted::Done) }.into(),
        };
        let plain: BTreeMap<(TenantId, Arc<str>), Keyed> = (0..50_u32)
            .map(|number| ((TenantId(number % 2), number.to_string().into()), keyed(number.into())))
            .collect();
        let keys = Keys(plain.iter().map(|(key, keyed)| (key.clone().into(), keyed.clone())).collect());
        let bytes = codec::encode(&plain);
        assert_eq!(codec::encode(&keys), bytes);
        assert_eq!(codec::decode::<Keys, 4_096>("keys", &bytes), Ok(keys));
    }
}
