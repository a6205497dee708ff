//! Token resolution on a client agent.
//!
//! A server sends a token's policies, which are compiled here and used for `acl.token_ttl`. They
//! govern only what the agent answers itself: a server authorizes each request that it receives
//! with the token's current rules. If no server answers, `acl.down_policy` applies.
//!
//! The rules of an unused token do not expire, because `extend-cache` may need them at any time. A
//! server is instead asked, at growing intervals, if the token still exists.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use metrics::CacheSize;
use model::{
    Caller, Secret, Str,
    acl::{ANONYMOUS_SECRET, Authorizer, DefaultPolicy, Rules, fingerprint},
};
use parking_lot::Mutex;
use raft::{
    rt::{
        self, Instant,
        channel::{self, Notify},
    },
    watch::Watchers,
};

use super::{
    options::ClientOptions,
    upstream::{SILENCE, Upstream},
};
use crate::{
    Consistency, Identity, RpcError,
    acl::{RuleCache, TokenRules, token_deadline},
    bounded_cache::{BoundedCache, Cached, Charge, IDLE_TTL, SWEEP_INTERVAL, Usage},
    forward::decode,
    read::message::{Subject, Version},
};

/// Approximate memory of a cache entry without its secret and its identity, in bytes.
const ENTRY_BYTES: usize = 512;
/// Maximum interval at which a server is asked if an unused token still exists.
const MAX_RECHECK_INTERVAL: Duration = Duration::from_secs(3_600);
/// Maximum wait for a server before `acl.down_policy` applies. It allows for a second server.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after a failure during which requests do not wait for another attempt.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Maximum number of tokens that are refreshed concurrently in the background.
const MAX_REFRESHES: usize = 16;

/// `acl.down_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DownPolicy {
    Allow,
    Deny,
    /// Keeps using the expired rules of a cached token, and denies other tokens.
    ExtendCache,
    /// Like `ExtendCache`, but requests do not wait for the refresh of an expired token.
    AsyncCache,
}

/// The reason for asking a server about a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// A request or a stream needs current permissions.
    Use,
    /// The token is unused. A failure changes nothing, and in particular applies no down policy.
    Recheck,
}

#[derive(Debug)]
pub(super) struct Tokens {
    upstream: Arc<Upstream>,
    is_enabled: bool,
    ttl: Duration,
    down_policy: DownPolicy,
    unrestricted: Arc<Identity>,
    recovery: Arc<Identity>,
    pub(super) rules: RuleCache,
    /// The source of the registrations through which identities are invalidated.
    watchers: Watchers,
    /// The key is the fingerprint of the secret.
    cache: Mutex<BoundedCache<Str, Arc<CachedToken>>>,
    refresh_wanted: Notify,
}

#[derive(Debug)]
struct CachedToken {
    key: Str,
    secret: Option<Secret<String>>,
    /// Set if a rejection must not expire, because the down policy would allow the token.
    retains_rejection: bool,
    /// Locked while a server is asked.
    turn: channel::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    outcome: Result<Arc<Identity>, RpcError>,
    /// Version of the rules in `outcome`; `None` if it does not come from a server's rules.
    version: Option<Version>,
    /// Time until which `outcome` is used without asking a server.
    fresh_until: Instant,
    used_at: Instant,
    /// Time at which a server last confirmed the rules.
    confirmed_at: Instant,
    /// Value of [`Upstream::replies`] at the last failure.
    replies_at_failure: u64,
    is_wanted: bool,
    /// Set if an ACL write may have overtaken the last attempt.
    is_overtaken: bool,
    /// Numbers of the last attempt that began and of the last that ended.
    attempts: (u64, u64),
}

impl Tokens {
    pub(super) fn new(upstream: Arc<Upstream>, options: &ClientOptions) -> Self {
        Self {
            upstream,
            is_enabled: options.acl.enabled,
            // The limit keeps deadlines representable.
            ttl: options.token_ttl.min(Duration::from_secs(365 * 24 * 3_600)),
            down_policy: match options.acl.down_policy.as_str() {
                "allow" => DownPolicy::Allow,
                "extend-cache" => DownPolicy::ExtendCache,
                "async-cache" => DownPolicy::AsyncCache,
                _ => DownPolicy::Deny,
            },
            unrestricted: Arc::new(Identity::unrestricted()),
            recovery: Arc::new(Identity::recovery(&options.node_name)),
            rules: RuleCache::new(options.datacenter.clone(), options.acl.default_policy),
            watchers: Watchers::default(),
            cache: Mutex::default(),
            refresh_wanted: Notify::new(),
        }
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// Returns the outcome of the last resolution. An expired one is refreshed in the background.
    pub(super) fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, RpcError> {
        let secret = match caller {
            Caller::Client(secret) if self.is_enabled => secret,
            Caller::Recovery if self.is_enabled => return Ok(Arc::clone(&self.recovery)),
            _ => return Ok(Arc::clone(&self.unrestricted)),
        };
        let token =
            self.cache.lock().get(&key(secret.as_ref())).cloned().ok_or(RpcError::NotCached)?;
        let mut state = token.state.lock();
        state.used_at = rt::now();
        if state.used_at >= state.fresh_until && !std::mem::replace(&mut state.is_wanted, true) {
            self.refresh_wanted.notify_one();
        }
        // An identity in the cache has not been invalidated, so only its token can have expired.
        let current = state.outcome.as_ref().map_err(RpcError::clone)?;
        let expired = RpcError::TokenNotFound { is_bootstrapped: true };
        if current.is_current() { Ok(Arc::clone(current)) } else { Err(expired) }
    }

    /// Returns `true` if results that the caller received earlier may be served to it again while
    /// no server confirms its permissions.
    pub(super) fn allows_held_results(&self, caller: &Caller) -> bool {
        match self.identify(caller) {
            Ok(identity) => !identity.is_unresolved() || self.down_policy != DownPolicy::Deny,
            Err(RpcError::NotCached) => self.down_policy != DownPolicy::Deny,
            Err(_) => false,
        }
    }

    pub(super) async fn prepare(&self, caller: &Caller) {
        let (Caller::Client(secret), true) = (caller, self.is_enabled) else { return };
        let token = self.entry(secret.as_ref());
        let is_usable = {
            let mut state = token.state.lock();
            state.used_at = rt::now();
            let is_async = self.down_policy == DownPolicy::AsyncCache && state.version.is_some();
            // The down policy ends with the outage, even during the pause after a failure.
            let has_recovered = state.outcome.as_ref().is_ok_and(|it| it.is_unresolved())
                && state.replies_at_failure != self.upstream.replies();
            // A rejection is not reused, because the token may have been created since.
            state.outcome.is_ok() && !has_recovered && (rt::now() < state.fresh_until || is_async)
        };
        if is_usable {
            return self.upstream.metrics.count("acl.token.cache_hit");
        }
        self.upstream.metrics.count("acl.token.cache_miss");
        let start = rt::now();
        self.refresh(&token, Purpose::Use).await;
        self.upstream.metrics.measure("acl.ResolveToken", rt::now() - start);
    }

    /// Expires every token, after an ACL write through this agent.
    pub(super) fn expire_all(&self) {
        let now = rt::now();
        for token in self.cache.lock().values() {
            let mut state = token.state.lock();
            (state.fresh_until, state.is_overtaken) = (now, true);
        }
        self.refresh_wanted.notify_one();
    }

    /// Refreshes the expired tokens that are in use, so that blocked readers and streams learn of a
    /// revocation. Never returns.
    pub(super) async fn maintain(&self) {
        if !self.is_enabled {
            return std::future::pending().await;
        }
        loop {
            drop(rt::timeout_at(rt::now() + SILENCE, self.refresh_wanted.notified()).await);
            let now = rt::now();
            let due = self.select(&|it| now >= it.fresh_until && (it.is_wanted || it.is_held()));
            let refresh = |token: Arc<CachedToken>| async move {
                self.refresh(&token, Purpose::Use).await;
            };
            stream::iter(due).for_each_concurrent(MAX_REFRESHES, refresh).await;
            rt::sleep(SILENCE / 20).await;
        }
    }

    /// Drops the rules of deleted tokens, and later the records of their rejection. Nothing expires
    /// unless the agent `is_connected`, so that an outage does not revive a token. Never returns.
    pub(super) async fn drop_unused(&self, is_connected: impl Fn() -> bool) {
        loop {
            rt::sleep(SWEEP_INTERVAL).await;
            if !is_connected() {
                continue;
            }
            let removed = self.cache.lock().sweep();
            invalidate(removed);
            let now = rt::now();
            let due = self.select(&|state| state.needs_recheck(now));
            for token in due {
                if !self.refresh(&token, Purpose::Recheck).await {
                    break;
                }
            }
            self.rules.sweep();
        }
    }

    /// Returns `true` if the last reply of a server was that the token does not exist.
    pub(super) fn is_rejected(&self, secret: &Secret<String>) -> bool {
        let key = key(Some(secret));
        self.cache.lock().peek(&key).is_some_and(|token| token.state.lock().is_rejected())
    }

    pub(super) fn size(&self) -> CacheSize {
        self.cache.lock().size()
    }

    /// Returns the tokens whose state `matches`, in an order that a simulation can repeat.
    fn select(&self, matches: &dyn Fn(&State) -> bool) -> Vec<Arc<CachedToken>> {
        let cache = self.cache.lock();
        let selected = cache.values().filter(|token| matches(&token.state.lock()));
        let mut tokens: Vec<_> = selected.cloned().collect();
        drop(cache);
        tokens.sort_unstable_by(|one, other| one.key.cmp(&other.key));
        tokens
    }

    fn entry(&self, secret: Option<&Secret<String>>) -> Arc<CachedToken> {
        let key = key(secret);
        let mut cache = self.cache.lock();
        if let Some(token) = cache.get(&key) {
            return Arc::clone(token);
        }
        let now = rt::now();
        let state = State {
            outcome: Err(RpcError::NotCached),
            version: None,
            fresh_until: now,
            used_at: now,
            confirmed_at: now,
            replies_at_failure: 0,
            is_wanted: false,
            is_overtaken: false,
            attempts: (0, 0),
        };
        let token = Arc::new(CachedToken {
            key: key.clone(),
            secret: secret.cloned(),
            retains_rejection: self.down_policy == DownPolicy::Allow,
            turn: channel::Mutex::default(),
            state: Mutex::new(state),
        });
        let removed = cache.insert(key, Arc::clone(&token));
        drop(cache);
        invalidate(removed);
        token
    }

    /// Asks a server for the token's rules. Concurrent callers share an attempt. Returns `false` if
    /// no server answered this call's own attempt.
    async fn refresh(&self, token: &CachedToken, purpose: Purpose) -> bool {
        let arrival = token.state.lock().attempts;
        let _turn = token.turn.lock().await;
        let (attempt, known) = {
            let mut state = token.state.lock();
            let has_ended = state.attempts.1 > arrival.1;
            if state.attempts.1 > arrival.0 || has_ended && rt::now() < state.fresh_until {
                return true;
            }
            state.attempts.0 += 1;
            state.is_overtaken = false;
            (state.attempts.0, state.version)
        };
        let target = self.upstream.target(&Caller::Client(token.secret.clone()), Subject::Token);
        let start = rt::now();
        // A stale read also works without a quorum. The server confirms that a token is unknown.
        let read = Box::pin(self.upstream.read(&target, Consistency::Stale, known));
        let fetched = rt::timeout_at(start + RESOLVE_TIMEOUT, read).await;
        let resolved = fetched.unwrap_or(Err(RpcError::NoLeader)).and_then(|fetched| {
            let identity = fetched.body.map(|body| self.compile(decode(&body.0)?)).transpose()?;
            Ok((identity, fetched.meta.version))
        });
        let is_answered = !resolved.as_ref().is_err_and(RpcError::is_retry_safe);
        if !is_answered && purpose == Purpose::Recheck {
            return false;
        }
        let mut state = token.state.lock();
        (state.attempts.1, state.is_wanted) = (attempt, false);
        match resolved {
            Ok((identity, version)) => {
                state.confirmed_at = start;
                state.fresh_until = if state.is_overtaken { start } else { start + self.ttl };
                if let Some(identity) = identity {
                    state.replace(Ok(identity), Some(version));
                }
            }
            Err(error) if error.is_retry_safe() => self.apply_down_policy(&mut state, &error),
            Err(error) => {
                state.fresh_until = rt::now();
                state.replace(Err(error), None);
            }
        }
        drop(state);
        let removed = self.cache.lock().update(&token.key, |_| {});
        invalidate(removed);
        is_answered
    }

    fn apply_down_policy(&self, state: &mut State, error: &RpcError) {
        // Without servers an attempt fails at once, and the first after a join must not be skipped.
        let pause = if *error == RpcError::NoServers { Duration::ZERO } else { RETRY_PAUSE };
        state.fresh_until = rt::now() + pause;
        state.replies_at_failure = self.upstream.replies();
        let default = match (self.down_policy, &state.outcome, state.version) {
            (DownPolicy::ExtendCache | DownPolicy::AsyncCache, Ok(_), _)
            | (_, Ok(_), None)
            // An outage does not revive a token that was deleted.
            | (_, Err(RpcError::TokenNotFound { .. }), _) => return,
            (DownPolicy::Allow, ..) => DefaultPolicy::Allow,
            _ => DefaultPolicy::Deny,
        };
        failures::notice!(warn, %error, policy = ?default, "cannot resolve a token; applying acl.down_policy");
        let authorizer = Arc::new(Authorizer::new(Rules::default(), default));
        let identity = Identity::from_token(None, authorizer, 0, None, self.watchers.register(&[]));
        let last_resolved = state.outcome.as_ref().ok().cloned();
        state.replace(Ok(Arc::new(identity.into_unresolved(last_resolved))), None);
    }

    fn compile(&self, rules: Option<TokenRules>) -> Result<Arc<Identity>, RpcError> {
        let Some(TokenRules { token, policies, implied, index, host_node, inference }) = rules
        else {
            // With ACLs disabled on the servers, no token can be verified.
            return Err(RpcError::PermissionDenied(
                "ACL support disabled: ACLs are enabled on this agent but not on the servers; use \
                 the same acl.enabled on all agents"
                    .into(),
            ));
        };
        let authorizer = self.rules.authorizer(&policies, implied)?;
        let expires_at =
            token.as_ref().and_then(|token| token_deadline(token, self.upstream.now()));
        let registration = self.watchers.register(&[]);
        let identity = Identity::from_token(token, authorizer, index, expires_at, registration);
        let rule_bytes = RuleCache::estimate_bytes(&policies);
        Ok(Arc::new(
            identity.confined_to(host_node).with_inference(inference).with_rule_bytes(rule_bytes),
        ))
    }
}

impl Cached for Arc<CachedToken> {
    /// Enough for about 5,000 tokens that each have small rules of their own.
    const MAX_BYTES: usize = 24 << 20;
    const MAX_EMPTY_BYTES: usize = 2 << 20;

    fn charge(&self) -> Charge {
        let state = self.state.lock();
        let secret_bytes = self.secret.as_ref().map_or(0, |secret| secret.expose().len());
        let identity_bytes = state.outcome.as_ref().map_or(0, |identity| identity.size());
        let bytes = ENTRY_BYTES + secret_bytes + identity_bytes;
        Charge { bytes, is_empty: !state.has_rules() }
    }

    fn usage(&self) -> Usage {
        let state = self.state.lock();
        if Self::strong_count(self) > 1 || state.is_held() {
            Usage::InUse
        } else if state.has_rules() || self.retains_rejection && state.is_rejected() {
            Usage::Retained
        } else {
            Usage::Idle
        }
    }
}

impl State {
    /// Returns `true` if a blocked reader or a stream holds the identity.
    fn is_held(&self) -> bool {
        self.outcome.as_ref().is_ok_and(|identity| Arc::strong_count(identity) > 1)
    }

    /// Returns `true` if the entry holds a server's rules, even if the down policy overrides them.
    fn has_rules(&self) -> bool {
        self.outcome.as_ref().is_ok_and(|it| !it.last_resolved().is_unresolved())
    }

    const fn is_rejected(&self) -> bool {
        matches!(self.outcome, Err(RpcError::TokenNotFound { .. }))
    }

    /// Returns `true` if a server should be asked about an unused token. The interval doubles with
    /// each confirmation.
    fn needs_recheck(&self, now: Instant) -> bool {
        let unused_for = self.confirmed_at.saturating_duration_since(self.used_at);
        let interval = unused_for.clamp(IDLE_TTL, MAX_RECHECK_INTERVAL);
        let due_at = self.confirmed_at.max(self.used_at) + interval;
        self.has_rules() && now >= due_at.max(self.fresh_until)
    }

    fn replace(&mut self, outcome: Result<Arc<Identity>, RpcError>, version: Option<Version>) {
        self.version = version;
        if let Ok(previous) = std::mem::replace(&mut self.outcome, outcome) {
            previous.invalidate();
        }
    }
}

fn key(secret: Option<&Secret<String>>) -> Str {
    fingerprint(secret.map_or(ANONYMOUS_SECRET, |secret| secret.expose()))
}

/// Invalidates the identities of tokens that have left the cache, because nothing refreshes them.
fn invalidate(removed: Vec<Arc<CachedToken>>) {
    for token in removed {
        token.state.lock().replace(Err(RpcError::NotCached), None);
    }
}
