//! The tunnels of one peering: which of them may carry calls, and the status that they report.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use h2::client::SendRequest;
use mesh::{flow_control::FullRates, plan::HOST_WAS_REMOVED};
use model::{
    Str,
    tunnel::{TunnelError, TunnelStatus},
};
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::DropGuard;

use super::{credentials::Credentials, failure::Failure};
use crate::{
    connection::ConnectionContext,
    removals::Remote,
    shared_link::SharedLink,
    stats::{Gauge, ListenerStats},
    tunnel_stream::{Chunk, UnreadBudget},
};

/// Maximum number of a peering's tunnels of one direction at one gateway, with those that drain.
const MAX_TUNNELS: usize = 64;
/// Maximum time between failures that count as repeats, in seconds.
const REPEAT_SECONDS: u64 = 60;

/// The part of the plan that concerns one peering.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) role: Role,
}

/// The role of this gateway.
#[derive(Debug)]
pub(crate) enum Role {
    Hub {
        /// A random ID of this process, so that the site does not learn the names of nodes.
        gateway: u64,
        gateway_count: u32,
        /// The listener for calls to sites. A tunnel is of no use while it is not bound.
        listener: Arc<ListenerStats>,
        /// The server names that forward tunnels reach. `None` if the plan is too old to list them.
        exports: Option<BTreeSet<Str>>,
    },
    Site {
        addresses: BTreeSet<Str>,
    },
}

/// The stages of a tunnel, which only moves forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The tunnel has yet to complete a round trip.
    Starting,
    Open,
    /// One end has a new certificate, or the hub was silent. The tunnel takes calls until it has
    /// been replaced.
    Stale,
    /// The client opens no more streams.
    Draining,
    /// The server also refuses streams that are on their way.
    Revoked,
}

/// The state of one tunnel.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) phase: Phase,
    pub(super) address: Str,
    /// `true` if the tunnel carries the site's calls instead of the hub's.
    pub(super) is_forward: bool,
    /// At a site, `true` if the hub's gateway has announced that it accepts forward tunnels.
    pub(super) offers_forward: bool,
    /// Number of pings since the last call of a forward tunnel ended.
    pub(super) idle_pings: u32,
    /// At a site, the hub's gateway.
    pub(super) gateway: Option<u64>,
    /// At the calling end, the handle that opens streams.
    pub(super) sender: Option<SendRequest<Chunk>>,
    pub(super) streams: Gauge,
    pub(super) link: Arc<SharedLink>,
    pub(super) full_rates: FullRates,
    pub(super) round_trip: Duration,
    /// The credentials that last accepted `certificates`.
    pub(super) credentials: Arc<Credentials>,
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) verified_at: UnixTime,
    /// In Unix seconds.
    pub(super) expires_at: u64,
    pub(super) remote: Option<Arc<Remote>>,
    /// Resets the tunnel and its streams when the entry is removed.
    pub(super) _close: DropGuard,
}

impl Entry {
    pub(super) const fn is_usable(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Stale)
    }

    pub(super) fn advance(&mut self, phase: Phase) {
        self.phase = self.phase.max(phase);
        if self.phase >= Phase::Draining {
            self.sender = None;
        }
    }

    /// Checks the other end against the current credentials.
    fn verify(&mut self, current: &Arc<Credentials>) -> Result<(), Failure> {
        if !self.credentials.accepts_same(current) {
            // Expiry alone does not end the calls in progress, as it does not without a tunnel.
            current.verify(&self.certificates, self.verified_at)?;
        }
        if self.phase != Phase::Starting {
            if self.credentials.leaf != current.leaf {
                self.advance(Phase::Stale);
            }
            self.credentials = Arc::clone(current);
        }
        Ok(())
    }

    /// Returns the reason that the other end may start no more calls.
    fn revocation(&self, now: u64) -> Option<&'static str> {
        let is_removed = self.remote.as_ref().is_some_and(|remote| remote.is_removed());
        let expiry = (now > self.expires_at).then_some("its certificate has expired");
        is_removed.then_some(HOST_WAS_REMOVED).or(expiry)
    }
}

/// An attempt to open a forward tunnel that has not succeeded.
#[derive(Debug)]
pub(super) enum Dial {
    Pending,
    /// The gateway takes no forward tunnel, but may take ordinary connections.
    Declined {
        until: Instant,
    },
    Failed {
        until: Instant,
        error: io::Error,
    },
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) settings: Arc<Settings>,
    /// `false` while the proxy is suspended or shutting down.
    pub(super) is_accepting: bool,
    is_removed: bool,
    pub(super) tunnels: BTreeMap<u64, Entry>,
    /// At a site, the number of gateways that the hub last announced.
    pub(super) gateway_count: u32,
    /// At a site, `true` if all the gateways that it last had tunnels to accept forward tunnels.
    pub(super) is_forward_offered: bool,
    /// At a site, the recent dials of forward tunnels, by address.
    pub(super) dials: BTreeMap<Str, Dial>,
    /// At a site the last error of each address, and at a hub the last of all.
    errors: BTreeMap<Str, TunnelError>,
    was_connected: bool,
}

impl State {
    const fn addresses(settings: &Settings) -> Option<&BTreeSet<Str>> {
        match &settings.role {
            Role::Site { addresses } => Some(addresses),
            Role::Hub { .. } => None,
        }
    }

    pub(super) fn is_site(&self) -> bool {
        Self::addresses(&self.settings).is_some()
    }

    /// Returns the tunnels that take the hub's calls and need no replacement.
    pub(super) fn open(&self) -> impl Iterator<Item = &Entry> {
        self.usable().filter(|it| it.phase == Phase::Open)
    }

    pub(super) fn usable(&self) -> impl Iterator<Item = &Entry> {
        self.tunnels.values().filter(|it| !it.is_forward && it.is_usable())
    }

    pub(super) fn record(&mut self, address: &Str, failure: Failure) {
        let at = UnixTime::now().as_secs();
        let recent = self.errors.values().filter(|it| at.saturating_sub(it.at) < REPEAT_SECONDS);
        let repeats = recent.map(|it| it.repeats).max().unwrap_or(0).saturating_add(1);
        let Failure { cause, detail } = failure;
        let key = if self.is_site() { address.clone() } else { Str::default() };
        if repeats == 1
            || self.errors.get(&key).is_none_or(|last| last.cause != cause) && self.is_site()
        {
            let peer = &self.settings.credentials.peer.name;
            tracing::warn!("a tunnel with peer {peer} at {address} failed: {detail}");
        }
        let address = address.clone();
        self.errors
            .insert(key, TunnelError { cause, address, detail, at, is_resolved: false, repeats });
    }

    /// Applies the settings, the time and the removed hosts to every tunnel.
    fn review(&mut self) {
        let now = UnixTime::now().as_secs();
        let settings = Arc::clone(&self.settings);
        let is_dialed =
            |address: &Str| Self::addresses(&settings).is_none_or(|all| all.contains(address));
        let replaced: BTreeSet<u64> = self.open().filter_map(|it| it.gateway).collect();
        let forward = self.tunnels.values().filter(|it| it.is_forward && it.phase == Phase::Open);
        let replaced_addresses: BTreeSet<Str> = forward.map(|it| it.address.clone()).collect();
        let lacks_exports = matches!(settings.role, Role::Hub { exports: None, .. });
        let is_accepting = self.is_accepting;
        let mut failures = Vec::new();
        self.tunnels.retain(|_, tunnel| {
            // Only a tunnel that was stale before can have a replacement among `replaced`.
            let (has_successor, is_wanted) = if tunnel.is_forward {
                (replaced_addresses.contains(&tunnel.address), !lacks_exports)
            } else {
                (
                    tunnel.gateway.is_some_and(|it| replaced.contains(&it)),
                    is_dialed(&tunnel.address),
                )
            };
            let is_replaced = tunnel.phase == Phase::Stale && has_successor;
            if let Err(failure) = tunnel.verify(&settings.credentials) {
                failures.push((tunnel.address.clone(), failure));
                return false;
            }
            if let Some(reason) = tunnel.revocation(now) {
                if tunnel.phase < Phase::Draining {
                    failures.push((tunnel.address.clone(), Failure::identity_rejected(reason)));
                }
                tunnel.advance(Phase::Revoked);
            } else if is_replaced || !is_accepting || !is_wanted {
                tunnel.advance(Phase::Draining);
            }
            true
        });
        for (address, failure) in failures {
            self.record(&address, failure);
        }
        self.errors.retain(|address, _| is_dialed(address));
        if self.usable().next().is_some() {
            let is_offered = self.usable().all(|it| it.offers_forward);
            self.is_forward_offered = is_offered;
        }
    }

    fn status(&self) -> TunnelStatus {
        let peer = &self.settings.credentials.peer;
        let tunnels = self.usable().count() as u32;
        let is_site = self.is_site();
        let errors = self.errors.values().map(|error| {
            let has_tunnel = || self.open().any(|it| it.address == error.address);
            TunnelError {
                is_resolved: if is_site { has_tunnel() } else { tunnels > 0 },
                ..error.clone()
            }
        });
        let met: BTreeSet<u64> = self.usable().filter_map(|it| it.gateway).collect();
        let rates = || self.tunnels.values().map(|it| it.full_rates);
        TunnelStatus {
            peer: peer.name.clone(),
            peering_id: peer.peering_id.clone(),
            is_site,
            tunnels,
            streams: self.tunnels.values().map(|it| it.streams.get() as u32).sum(),
            round_trip_micros: self.usable().map(|it| it.round_trip.as_micros() as u64).min(),
            full_send_rate: Some(rates().map(|it| it.sent).sum::<u64>()).filter(|it| *it > 0),
            full_receive_rate: Some(rates().map(|it| it.received).sum::<u64>())
                .filter(|it| *it > 0),
            gateways_met: met.len() as u32,
            gateway_count: self.gateway_count,
            last_error: errors.max_by_key(|error| (!error.is_resolved, error.at, error.repeats)),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Peering {
    /// Identifies the peering in the limits that the proxy counts.
    pub(super) serial: u64,
    pub(super) connections: ConnectionContext,
    pub(super) budget: Arc<UnreadBudget>,
    pub(super) state: Mutex<State>,
    changed: watch::Sender<()>,
}

pub(super) fn next_serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Relaxed)
}

impl Peering {
    /// Creates a peering that has no tunnels until [`Self::set_accepting`] permits them.
    pub(crate) fn new(
        settings: Settings,
        connections: &ConnectionContext,
        budget: &Arc<UnreadBudget>,
    ) -> Arc<Self> {
        let state = State {
            settings: Arc::new(settings),
            is_accepting: false,
            is_removed: false,
            tunnels: BTreeMap::new(),
            gateway_count: 0,
            is_forward_offered: false,
            dials: BTreeMap::new(),
            errors: BTreeMap::new(),
            was_connected: false,
        };
        Arc::new(Self {
            serial: next_serial(),
            connections: connections.clone(),
            budget: Arc::clone(budget),
            state: Mutex::new(state),
            changed: watch::Sender::default(),
        })
    }

    pub(super) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.state.lock().settings)
    }

    /// Closes the tunnels that `settings` no longer accept, before it returns.
    pub(crate) fn configure(&self, settings: Settings) {
        self.update(|state| state.settings = Arc::new(settings));
    }

    pub(crate) fn set_accepting(&self, is_accepting: bool) {
        self.update(|state| state.is_accepting = is_accepting);
    }

    /// Applies the current time and removed hosts.
    pub(crate) fn review(&self) {
        self.update(|_| ());
    }

    /// Resets all tunnels, and withdraws the status.
    pub(crate) fn remove(&self) {
        let mut state = self.state.lock();
        state.is_removed = true;
        state.is_accepting = false;
        state.tunnels.clear();
        self.connections.counters.set_tunnels(&state.settings.credentials.peer.peering_id, None);
    }

    /// Makes a change, and publishes its consequences.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        if !state.is_removed {
            state.review();
            let status = state.status();
            let is_connected = status.tunnels > 0;
            if std::mem::replace(&mut state.was_connected, is_connected) != is_connected {
                let text = if is_connected { "has a tunnel" } else { "has no tunnel" };
                tracing::info!("the peering with {} {text}", status.peer);
            }
            let id = &state.settings.credentials.peer.peering_id;
            self.connections.counters.set_tunnels(id, Some(status));
        }
        drop(state);
        self.changed.send_replace(());
        result
    }

    /// Waits until `find` returns a value.
    pub(super) async fn wait_for<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        let mut changed = self.changed.subscribe();
        loop {
            let found = find(&self.state.lock());
            if let Some(found) = found {
                return found;
            }
            // The channel cannot close, because `self` holds its sender.
            let _ = changed.changed().await;
        }
    }

    /// Adds a tunnel whose handshake is complete. At the limit, it displaces the oldest one that
    /// drains, so that long calls cannot block the renewal of certificates.
    pub(super) fn admit(&self, id: u64, mut entry: Entry) -> Result<(), Failure> {
        self.update(|state| {
            let is_listening = match &state.settings.role {
                Role::Hub { listener, .. } => *listener.is_listening.borrow(),
                Role::Site { .. } => true,
            };
            if !(state.is_accepting && is_listening) {
                return Err(Failure::not_ready(
                    "the gateway is stopping or suspended, or cannot listen on its tunnel_port",
                ));
            }
            // The plan may have changed during the handshake.
            entry.verify(&state.settings.credentials)?;
            if let Some(reason) = entry.revocation(entry.verified_at.as_secs()) {
                return Err(Failure::identity_rejected(reason));
            }
            let mut alike =
                state.tunnels.iter().filter(|(_, it)| it.is_forward == entry.is_forward);
            if alike.clone().count() >= MAX_TUNNELS {
                let oldest = alike.find(|(_, it)| it.phase >= Phase::Draining);
                let oldest = *oldest.ok_or_else(Failure::too_many)?.0;
                state.tunnels.remove(&oldest);
            }
            state.tunnels.insert(id, entry);
            Ok(())
        })
    }
}
