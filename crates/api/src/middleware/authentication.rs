//! Authentication by token or API key, and rate limiting.
//!
//! Invariant: a valid token is never rejected because of invalid tokens from the same address. Does not
//! contain: authorization.

#[cfg(feature = "oidc")]
pub(crate) mod provider_logins;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use actix_web::http::StatusCode;
use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpMessage as _, HttpRequest};
use escapement_actors::concurrency;
#[cfg(feature = "oidc")]
use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::activity::{ActivityKind, SignIn};
use escapement_domain::tenants::session::{EndedSession, SessionId};
use escapement_executor::Cidr;
use escapement_security::reloadable::Reloadable;
use escapement_security::{
    ApiKeyText, ClusterKey, CustomRoles, Keys, Principal, Role, SessionKey, TokenError, VerifiedToken, bearer,
};
use escapement_service::admin::shards::is_reserved_tenant;
use escapement_service::context::activities::AuditedAction;
use escapement_service::{Service, ServiceError};
use escapement_telemetry::CorrelationId;
use governor::clock::Clock;
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::DashMapStateStore;
use governor::{Quota, RateLimiter};
use parking_lot::Mutex;

use super::client_address;
use crate::pages::{OnceLink, token_in};
use crate::problem::Problem;
use crate::router;
use crate::shards::proxy::RoutingHistory;

/// Invalid tokens allowed per address, as a burst and then per minute. The same limit applies to sign-in
/// steps.
const INVALID_TOKENS_PER_MINUTE: NonZeroU32 = NonZeroU32::MIN.saturating_add(59);
/// Sign-outs and requests for a link allowed per user, as a burst and then per minute. Each one is an event, and needs no permission.
const OWN_CHANGES_PER_MINUTE: NonZeroU32 = NonZeroU32::MIN.saturating_add(59);
/// Number of tracked clients above which idle ones are evicted.
const TRACKED_CLIENTS_MAX: usize = 10_000;
/// Minimum interval between this node's attempts to record the use of an API key, until the cluster confirms
/// it.
const KEY_USE_RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// How long after `escapement login` its last token expires. A logout is remembered for that long.
const LOGIN_LIFETIME: Span = Span::hours(30 * 24);

/// Bytes of the groups in a session's token. Browsers store cookies of up to 4,096 bytes.
#[cfg(feature = "oidc")]
const SESSION_GROUPS_BYTES_MAX: usize = 1_500;

/// The holder of a credential, and whether the use of its API key should be recorded.
type Verified = Result<(Principal, bool), TokenError>;

/// Authenticates requests and enforces rate limits.
pub struct Admission {
    service: Service,
    keys: Keys,
    /// The peers whose `X-Forwarded-For` is believed.
    trusted_proxies: Reloadable<Vec<Cidr>>,
    invalid_tokens: Limiter<IpAddr>,
    /// Limits sign-in steps, because each one calls the identity provider.
    #[cfg(feature = "oidc")]
    sign_ins: Limiter<IpAddr>,
    /// Limits sign-outs and requests for a link by tenant and subject.
    own_changes: Limiter<(String, String)>,
    /// Limits requests by tenant and subject.
    per_caller: Reloadable<Option<Limiter<(String, String)>>>,
    /// When the use of each API key was last recorded.
    key_use_recorded_at: Mutex<BTreeMap<String, Duration>>,
    /// The one-time sign-in link, until it is used.
    once: Mutex<Option<OnceLink>>,
}

/// This node's monotonic clock.
struct NodeClock(Service);

impl Clock for NodeClock {
    type Instant = Duration;

    fn now(&self) -> Duration {
        self.0.clock().monotonic()
    }
}

/// A rate limiter per key.
struct Limiter<K: Hash + Eq + Clone> {
    limiter: RateLimiter<K, DashMapStateStore<K>, NodeClock, NoOpMiddleware<Duration>>,
    clock: NodeClock,
}

impl<K: Hash + Eq + Clone> Limiter<K> {
    fn new(quota: Quota, service: &Service) -> Self {
        let clock = || NodeClock(service.clone());
        Self { limiter: RateLimiter::dashmap_with_clock(quota, clock()), clock: clock() }
    }

    /// Counts a request, or returns how long to wait.
    fn count(&self, who: &K) -> Result<(), Duration> {
        if self.limiter.len() > TRACKED_CLIENTS_MAX {
            self.limiter.retain_recent();
        }
        self.limiter.check_key(who).map_err(|next| next.wait_time_from(self.clock.now()))
    }
}

impl Admission {
    /// Limits each token holder to `requests_per_second`; `None` is unlimited.
    pub fn new(
        service: &Service,
        keys: Keys,
        requests_per_second: Option<NonZeroU32>,
        once: Option<OnceLink>,
    ) -> Self {
        Self {
            service: service.clone(),
            keys,
            trusted_proxies: Reloadable::new(Vec::new()),
            invalid_tokens: Limiter::new(Quota::per_minute(INVALID_TOKENS_PER_MINUTE), service),
            #[cfg(feature = "oidc")]
            sign_ins: Limiter::new(Quota::per_minute(INVALID_TOKENS_PER_MINUTE), service),
            own_changes: Limiter::new(Quota::per_minute(OWN_CHANGES_PER_MINUTE), service),
            per_caller: Reloadable::new(
                requests_per_second.map(|limit| Limiter::new(Quota::per_second(limit), service)),
            ),
            key_use_recorded_at: Mutex::default(),
            once: Mutex::new(once),
        }
    }

    /// Changes `requests_per_second`. Every client starts with a full allowance.
    pub fn limit_requests(&self, per_second: Option<NonZeroU32>) {
        self.per_caller.set(per_second.map(|limit| Limiter::new(Quota::per_second(limit), &self.service)));
    }

    /// Sets the peers whose `X-Forwarded-For` is believed.
    pub fn trust_proxies(&self, proxies: Vec<Cidr>) {
        self.trusted_proxies.set(proxies);
    }

    /// The address under which a request is recorded, logged and limited.
    pub fn client_address(&self, request: &HttpRequest) -> IpAddr {
        if let Some(journey) = request.extensions().get::<RoutingHistory>() {
            return journey.client;
        }
        let headers = request.headers();
        client_address::signed(headers, || self.secret_for(client_address::PURPOSE)).unwrap_or_else(|| {
            let peer = request.peer_addr().map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.ip());
            client_address::behind_proxies(peer, headers, &self.trusted_proxies.get())
        })
    }

    /// Derives a cluster-wide secret for one purpose; `None` if the keys can only verify tokens.
    pub fn secret_for(&self, purpose: &str) -> Option<[u8; 32]> {
        self.keys.secret_for(purpose)
    }

    /// The keys that sign and verify tokens.
    pub(crate) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The custom roles.
    pub fn roles(&self) -> CustomRoles {
        self.keys.current_roles()
    }

    /// The cluster's signing key; `None` if the nodes share no secret.
    pub(crate) fn cluster_key(&self) -> Option<ClusterKey> {
        ClusterKey::of(&self.keys, self.service.vault())
    }

    fn session_key(&self) -> SessionKey {
        SessionKey::of(&self.keys, self.service.vault())
    }

    /// The token and the session in a session's cookie. Any other credential is its own token.
    pub(crate) fn open_session<'c>(&self, credential: &'c str) -> (Cow<'c, str>, Option<SessionId>) {
        match SessionKey::is_cookie(credential).then(|| self.session_key().open(credential)).flatten() {
            Some((token, session)) => (token.into(), Some(session)),
            None => (credential.into(), None),
        }
    }

    /// The token in the `Authorization` header. A malformed header counts as an invalid token.
    pub(crate) fn bearer_token<'r>(&self, request: &'r HttpRequest) -> Result<&'r str, Problem> {
        let header = request.headers().get(AUTHORIZATION).map(|value| value.to_str().unwrap_or("-"));
        bearer(header).map_err(|error| match error {
            TokenError::Missing => error.into(),
            _ => self.refuse(request, error),
        })
    }

    /// The holder of a token. An invalid one counts against the limit of the client's address.
    pub(crate) async fn identify(&self, token: &str, request: &HttpRequest) -> Result<Principal, Problem> {
        let verified = self.verify_on_shards(token).await?;
        let (principal, should_record) = verified.map_err(|error| self.refuse(request, error))?;
        if should_record {
            self.record_key_use(&principal, request);
        }
        Ok(principal)
    }

    /// The tenant of a correctly signed token, which may have been revoked.
    pub(crate) async fn tenant_in(&self, token: &str) -> Option<String> {
        self.keys.await_key_of(token).await;
        Some(self.keys.verify(token, self.service.now()).ok()?.tenant)
    }

    /// As [`Admission::verify`], also for a credential whose tenant is on another shard. Counts against no limit.
    pub(crate) async fn verify_on_shards(&self, token: &str) -> Result<Verified, ServiceError> {
        self.keys.await_key_of(&self.open_session(token).0).await;
        self.verify_on_shards_at(token, self.service.now()).await
    }

    /// As [`Admission::check_again`]. An open request outlasts an outage of its credential's shard. It does not
    /// outlast one of the `grants` with which it began.
    pub(crate) async fn check_again_on_shards(&self, token: &str, grants: &[Role]) -> Result<(), TokenError> {
        let verified = self.verify_on_shards_at(token, self.service.now().plus(Keys::LEEWAY)).await;
        let Ok(verified) = verified else { return Ok(()) };
        let roles = verified?.0.roles;
        if grants.iter().all(|grant| roles.contains(grant)) { Ok(()) } else { Err(TokenError::Revoked) }
    }

    async fn verify_on_shards_at(&self, credential: &str, now: Timestamp) -> Result<Verified, ServiceError> {
        let (token, session) = self.open_session(credential);
        let verified = self.verify_token_on_shards(&token, now).await?;
        let (Ok((user, _)), Some(session)) = (&verified, session) else { return Ok(verified) };

        let shards = self.service.shard_service();
        if shards.directory().is_some() && shards.is_signed_out_at_home(user, session).await {
            return Ok(Err(TokenError::SignedOut));
        }
        Ok(self.service.access_service().check_not_signed_out(user, session).and(verified))
    }

    async fn verify_token_on_shards(&self, token: &str, now: Timestamp) -> Result<Verified, ServiceError> {
        let verified = self.verify(token, now);
        let shards = self.service.shard_service();
        if shards.directory().is_none() {
            return Ok(verified);
        }
        Ok(match (ApiKeyText::read(token), verified) {
            (Some(key), Err(TokenError::UnknownApiKey)) => {
                Box::pin(shards.check_key_at_home(&key, &self.roles())).await?.map(|holder| (holder, false))
            }
            (None, Ok((holder, _))) => {
                let id = self.keys.verify_token(token, now).ok().and_then(|verified| verified.id);
                let checked = Box::pin(shards.check_token_at_home(&holder, id)).await;
                checked.map(|()| (holder, false))
            }
            (_, verified) => verified,
        })
    }

    /// Counts a request against `requests_per_second`.
    pub(crate) fn count_request(&self, principal: &Principal, request: &HttpRequest) -> Result<(), Problem> {
        let per_caller = self.per_caller.get();
        let Some(per_caller) = &*per_caller else { return Ok(()) };
        per_caller.count(&(principal.tenant.clone(), principal.subject.clone())).map_err(|wait| {
            self.record_refusal(principal, request, StatusCode::TOO_MANY_REQUESTS);
            Problem::rate_limited("this token sends too many requests", wait)
        })
    }

    /// Checks the token of a request that is still open. Counts against no limit.
    pub fn check_again(&self, credential: &str) -> Result<(), TokenError> {
        let (token, session) = self.open_session(credential);
        // The leeway for the issuer's clock would use up the five seconds within which a stream has to close.
        let (user, _) = self.verify(&token, self.service.now().plus(Keys::LEEWAY))?;
        session.map_or(Ok(()), |session| self.service.access_service().check_not_signed_out(&user, session))
    }

    /// Validates a token for the dashboard, records the sign-in, and returns the value of the session's cookie. That
    /// value cannot sign in itself, or a copy of it could outlive its session.
    pub fn admit_session(&self, token: &str, with: SignIn, request: &HttpRequest) -> Result<String, Problem> {
        let principal = self.holder_of(token, request).map_err(|error| self.refuse(request, error))?;
        if principal.limits.is_some() {
            return Err(Problem::forbidden("limited API keys cannot sign in to the dashboard"));
        }
        self.record(ActivityKind::SignedIn(with), Some(&principal), request);
        self.begin_session(token)
    }

    /// The credential of a new session for a valid token, which its user can end by signing out.
    pub(crate) fn begin_session(&self, token: &str) -> Result<String, Problem> {
        if !self.service.access_service().supports_sessions() {
            return Ok(token.to_owned());
        }
        let cookie = self.session_key().seal(token, self.service.now(), self.service.entropy());
        Ok(cookie.ok_or(TokenError::Malformed)?)
    }

    /// Counts a write that needs no permission against the limit of its user.
    pub(crate) fn count_own_change(&self, user: &Principal, detail: &'static str) -> Result<(), Problem> {
        let counted = self.own_changes.count(&(user.tenant.clone(), user.subject.clone()));
        counted.map_err(|wait| Problem::rate_limited(detail, wait))
    }

    /// The session that a user's request to sign out ends; `None` if the cookie is a bare token.
    pub fn session_to_end(
        &self,
        user: &Principal,
        request: &HttpRequest,
    ) -> Result<Option<EndedSession>, Problem> {
        self.session_of(user, token_in(request.headers()).unwrap_or_default())
    }

    /// The same for a cookie or a bearer token that has been verified.
    pub(crate) fn session_of(
        &self,
        user: &Principal,
        credential: &str,
    ) -> Result<Option<EndedSession>, Problem> {
        let (token, Some(id)) = self.open_session(credential) else { return Ok(None) };
        self.count_own_change(user, "you are still signed in: too many sign-outs")?;

        let expires_at = match ApiKeyText::read(&token) {
            Some(_) => None,
            None if SessionKey::is_renewable(credential) => Some(id.began_at.plus(LOGIN_LIFETIME)),
            None => Some(self.keys.verify_token(&token, self.service.now())?.expires_at),
        };
        Ok(Some(EndedSession { id, expires_at }))
    }

    /// Whether a user whom an identity provider has authenticated has a role or a grant. Another shard's grants are unknown.
    #[cfg(feature = "oidc")]
    pub fn has_access(&self, user: &escapement_security::OidcUser, groups: &[String]) -> bool {
        let grants = self.service.access_service().stored_grants(&user.tenant);
        !user.roles.is_empty()
            || grants.iter().any(|(_, stored)| stored.grant.is_for(&user.subject, groups))
            || self.service.shard_service().directory().is_some()
    }

    /// Begins a session for a user whom an identity provider has authenticated, and returns the value of its cookie.
    #[cfg(feature = "oidc")]
    pub fn admit_oidc_user(
        &self,
        user: &escapement_security::OidcUser,
        groups: Vec<String>,
        session: Duration,
        request: &HttpRequest,
    ) -> Result<String, Problem> {
        self.admit_session(&self.mint_for(user, groups, session)?, SignIn::IdentityProvider, request)
    }

    #[cfg(feature = "oidc")]
    fn mint_for(
        &self,
        user: &escapement_security::OidcUser,
        mut groups: Vec<String>,
        session: Duration,
    ) -> Result<String, Problem> {
        let escapement_security::OidcUser { subject, tenant, roles } = user;
        // A user can be in more groups than a cookie holds, so those with grants come first.
        let grants = self.service.access_service().stored_grants(tenant);
        groups.shared_sort_by_key(|group| {
            !grants.iter().any(|(_, stored)| stored.grant.is_for("", std::slice::from_ref(group)))
        });
        let mut bytes = 0;
        groups.retain(|group| {
            bytes += group.len() + 3;
            bytes <= SESSION_GROUPS_BYTES_MAX
        });
        let token = self.keys.mint_with_groups(subject, tenant, roles, &groups, session, self.service.now());
        token.map_err(|error| Problem::forbidden(error.to_string()))
    }

    /// Counts a step of an identity provider sign-in against the limit of the client's address.
    #[cfg(feature = "oidc")]
    pub fn count_sign_in(&self, request: &HttpRequest) -> Result<(), Problem> {
        let counted = self.sign_ins.count(&self.client_address(request));
        counted.map_err(|wait| Problem::rate_limited("too many sign-ins from this address", wait))
    }

    /// Records in the event log that a request with a valid token was refused.
    pub(crate) fn record_refusal(&self, who: &Principal, request: &HttpRequest, status: StatusCode) {
        let method = router::method_label(request.method());
        let pattern = router::route_label(request);
        let call = format!("{method} {pattern}").into();
        let kind = ActivityKind::RequestsRefused { call, status: status.as_u16() };
        self.record(kind, Some(who), request);
    }

    /// Records an action or attempted action in the event log, under the cluster's tenant if the caller is
    /// unknown.
    fn record(&self, kind: ActivityKind, who: Option<&Principal>, request: &HttpRequest) {
        let (tenant, subject) =
            who.map_or((CLUSTER_TENANT, ""), |who| (who.tenant.as_str(), who.subject.as_str()));
        let action = AuditedAction {
            tenant: tenant.into(),
            kind,
            subject: subject.into(),
            address: self.client_address(request).to_string().into(),
        };
        self.service.note(action, correlation_of(request));
    }

    /// Consumes the one-time sign-in link and returns its token.
    pub fn take_link_token(&self, code: &str) -> Option<String> {
        let mut once = self.once.lock();
        let is_match = once.as_ref().is_some_and(|link| link.code == code);
        if is_match { once.take().map(|link| link.token) } else { None }
    }

    fn holder_of(&self, token: &str, request: &HttpRequest) -> Result<Principal, TokenError> {
        let (principal, should_record) = self.verify(token, self.service.now())?;
        if should_record {
            self.record_key_use(&principal, request);
        }
        Ok(principal)
    }

    /// Verifies an API key, or a JWT as of `now`. Returns the holder and whether the key's use should be
    /// recorded.
    fn verify(&self, token: &str, now: Timestamp) -> Verified {
        let Some(key) = ApiKeyText::read(token) else {
            let VerifiedToken { mut principal, id, groups, .. } = self.keys.verify_token(token, now)?;
            self.service.check_not_revoked(&principal, id.as_deref())?;
            self.service.add_grants(&mut principal, &groups, || self.roles());
            let is_reserved = is_reserved_tenant(&principal.tenant);
            return if is_reserved { Err(TokenError::NoTenant) } else { Ok((principal, false)) };
        };
        let (mut principal, should_record) = self.service.access_service().holder_of(&key, &self.roles())?;
        self.service.check_not_revoked(&principal, None)?;
        self.service.add_grants(&mut principal, &[], || self.roles());
        Ok((principal, should_record))
    }

    /// Records the use of an API key in the background.
    fn record_key_use(&self, principal: &Principal, request: &HttpRequest) {
        let now = self.service.clock().monotonic();
        let who = format!("{}\n{}", principal.tenant, principal.subject);
        let before = self.key_use_recorded_at.lock().insert(who, now);
        if before.is_none_or(|before| now.saturating_sub(before) >= KEY_USE_RECORD_INTERVAL) {
            let service = self.service.clone();
            let principal = principal.clone();
            let correlation = correlation_of(request);
            concurrency::spawn_local(async move {
                service.access_service().record_api_key_use(principal, correlation).await
            });
        }
    }

    /// Rejects an invalid token and counts it against the limit of the client's address.
    fn refuse(&self, request: &HttpRequest, error: TokenError) -> Problem {
        self.refuse_with(request, error.into())
    }

    /// The same for any kind of credential.
    pub(crate) fn refuse_with(&self, request: &HttpRequest, problem: Problem) -> Problem {
        self.record(ActivityKind::TokensRefused, None, request);
        match self.invalid_tokens.count(&self.client_address(request)) {
            Ok(()) => problem,
            Err(wait) => Problem::rate_limited("too many invalid tokens from this address", wait),
        }
    }
}

pub(crate) fn correlation_of(request: &HttpRequest) -> Arc<str> {
    let extensions = request.extensions();
    extensions.get::<CorrelationId>().map_or_else(Arc::default, |correlation| correlation.as_str().into())
}
