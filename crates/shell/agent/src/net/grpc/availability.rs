//! Decides whether this server should hold the streams of clients that can use any server, and
//! lists the healthy servers.
//!
//! Such a client changes servers only when its streams end. One task observes the server, and the
//! streams wait for its verdict, so an idle stream needs no timer.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use model::{
    Str,
    member::{MemberStatus, Members, tag},
    tenancy::DEFAULT,
};
use parking_lot::Mutex;
use raft::{ServerInfo, rt};
use server::Server;
use state::Store;
use tokio::sync::watch;
use tonic::Status;

/// Age of the local store at which streams end. It is longer than an election, because each change
/// of servers lengthens a client's backoff.
const MAX_STORE_AGE: Duration = Duration::from_secs(15);
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HealthyServer {
    pub(crate) id: Str,
    pub(crate) address: IpAddr,
    pub(crate) wan_address: Option<Str>,
    pub(crate) version: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    CatchingUp,
    Serving,
    NoLeader,
    Quarantined,
    /// The server is leaving or stopping. This state is final.
    Withdrawn,
}

impl State {
    fn check(self) -> Result<(), Status> {
        let cause = match self {
            Self::Serving => return Ok(()),
            Self::CatchingUp => "has not caught up with a leader yet".to_owned(),
            Self::NoLeader => format!("has been out of sync with a leader for {MAX_STORE_AGE:?}"),
            Self::Quarantined => "has a state that differs from the other servers".to_owned(),
            Self::Withdrawn => "is shutting down".to_owned(),
        };
        Err(Status::unavailable(format!("this server {cause}; try another server")))
    }
}

struct Observation {
    /// `None` until the server has caught up with a leader.
    store_age: Option<Duration>,
    is_quarantined: bool,
    /// `None` if nothing that the list depends on has changed since the last observation.
    servers: Option<Vec<HealthyServer>>,
}

/// Everything that the list of healthy servers depends on. None of it changes with time alone.
struct ListInputs {
    members: Members,
    servers: Vec<(ServerInfo, bool)>,
    store_index: u64,
}

type Observer = Box<dyn Fn() -> Observation + Send + Sync>;

/// A shared handle that tells whether this server should hold streams. A client agent is always
/// available.
#[derive(Clone)]
pub(crate) struct Availability(Arc<Shared>);

struct Shared {
    /// `None` on a client agent.
    observer: Option<Observer>,
    state: watch::Sender<State>,
    servers: watch::Sender<Vec<HealthyServer>>,
}

impl fmt::Debug for Availability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Availability").field(&*self.0.state.borrow()).finish()
    }
}

impl Availability {
    pub(crate) fn new(server: Option<Server>, members: watch::Receiver<Members>) -> Self {
        Self::with_observer(server.map(|server| -> Observer {
            let listed = Mutex::new(None);
            Box::new(move || {
                let members = members.borrow().clone();
                observe(&server, members, &mut listed.lock())
            })
        }))
    }

    fn with_observer(observer: Option<Observer>) -> Self {
        let state = if observer.is_some() { State::CatchingUp } else { State::Serving };
        let servers = watch::Sender::new(Vec::new());
        Self(Arc::new(Shared { observer, state: watch::Sender::new(state), servers }))
    }

    /// Fails with `UNAVAILABLE` if this server is catching up, has lost its leader, is quarantined
    /// or is stopping, so that the client opens its stream on another server.
    pub(crate) fn check(&self) -> Result<(), Status> {
        self.state().check()
    }

    /// Like [`Self::check`], but succeeds on a server that has lost its leader.
    pub(crate) fn check_stale(&self) -> Result<(), Status> {
        match self.state() {
            State::NoLeader => Ok(()),
            state => state.check(),
        }
    }

    /// Waits until open streams must end, and returns their status.
    pub(crate) async fn ended(&self) -> Status {
        let mut states = self.0.state.subscribe();
        loop {
            let state = *states.borrow_and_update();
            if let Err(status) = state.check() {
                return status;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = states.changed().await;
        }
    }

    pub(crate) fn servers(&self) -> watch::Receiver<Vec<HealthyServer>> {
        self.0.servers.subscribe()
    }

    /// Sends the clients away, because the server is about to leave or stop.
    pub(crate) fn withdraw(&self) {
        if self.0.observer.is_some() {
            self.0.state.send_replace(State::Withdrawn);
        }
    }

    /// Keeps this server's availability and the list of healthy servers current. Never returns.
    pub(crate) async fn monitor(&self) {
        loop {
            self.refresh();
            rt::next_tick(OBSERVATION_INTERVAL).await;
        }
    }

    fn state(&self) -> State {
        let state = *self.0.state.borrow();
        // Observe again before rejecting a client, because each rejection lengthens its backoff.
        if state != State::Serving {
            self.refresh();
        }
        *self.0.state.borrow()
    }

    fn refresh(&self) {
        let Some(observe) = &self.0.observer else { return };
        // Observing under the lock keeps an older observation from replacing a newer one.
        self.0.state.send_if_modified(|state| {
            let Observation { store_age, is_quarantined, servers } = observe();
            if let Some(servers) = servers {
                self.0
                    .servers
                    .send_if_modified(|known| std::mem::replace(known, servers) != *known);
            }
            let next = match store_age {
                _ if *state == State::Withdrawn => State::Withdrawn,
                _ if is_quarantined => State::Quarantined,
                None => State::CatchingUp,
                Some(age) if age >= MAX_STORE_AGE => State::NoLeader,
                Some(_) => State::Serving,
            };
            std::mem::replace(state, next) != next
        });
    }
}

/// Reads the store's age anew, and lists the servers if their inputs differ from `listed`.
fn observe(server: &Server, members: Members, listed: &mut Option<ListInputs>) -> Observation {
    let store = server.store();
    let mut servers = server.raft_servers();
    servers.sort_by(|a, b| a.0.name.cmp(&b.0.name));
    let store_index = store.index();
    let is_listed = listed.as_ref().is_some_and(|last| {
        Arc::ptr_eq(&last.members, &members)
            && last.servers == servers
            && last.store_index == store_index
    });
    let healthy = (!is_listed).then(|| healthy_servers(&store, &members, &servers));
    *listed = Some(ListInputs { members, servers, store_index });
    Observation {
        store_age: server.store_age(),
        is_quarantined: server.is_quarantined(),
        servers: healthy,
    }
}

/// Lists the voters and read replicas that gossip reports alive. Clients send their tokens to these
/// servers, so the list comes from the Raft configuration and not from the catalog.
fn healthy_servers(
    store: &Store,
    members: &Members,
    servers: &[(ServerInfo, bool)],
) -> Vec<HealthyServer> {
    let healthy = |(candidate, is_voter): &(ServerInfo, bool)| {
        let member = members.get(&candidate.name)?;
        let is_ready = *is_voter || member.tag(tag::READ_REPLICA).is_some();
        let is_alive =
            member.status == MemberStatus::Alive && member.node_id() == Some(&*candidate.node_id);
        let row = store.agent_node(DEFAULT, &candidate.name);
        (is_ready && is_alive).then_some(HealthyServer {
            id: candidate.node_id.clone(),
            address: candidate.address.parse::<SocketAddr>().ok()?.ip(),
            wan_address: row.and_then(|row| row.node.tagged_addresses.get("wan").cloned()),
            version: member.tag(tag::BUILD)?.split(':').next()?.to_owned(),
        })
    };
    servers.iter().filter_map(healthy).collect()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn streams_end_without_a_leader_and_when_the_server_leaves() {
        let contact = Arc::new(Mutex::new(None::<Instant>));
        let observed = Arc::clone(&contact);
        let availability = Availability::with_observer(Some(Box::new(move || Observation {
            store_age: observed.lock().map(|at| Instant::now().duration_since(at)),
            is_quarantined: false,
            servers: None,
        })));
        assert!(availability.check_stale().unwrap_err().message().contains("not caught up"));

        let start = Instant::now();
        *contact.lock() = Some(start);
        availability.check().unwrap();
        tokio::select! {
            () = availability.monitor() => unreachable!(),
            status = availability.ended() => assert_eq!(status.code(), tonic::Code::Unavailable),
        }
        assert_eq!(Instant::now().duration_since(start).as_secs(), 15);
        availability.check().unwrap_err();
        availability.check_stale().unwrap();

        *contact.lock() = Some(Instant::now());
        availability.check().unwrap();
        assert!(availability.ended().now_or_never().is_none());
        availability.withdraw();
        availability.check_stale().unwrap_err();
        assert!(availability.ended().await.message().contains("shutting down"));
    }

    #[test]
    fn quarantined_server_holds_no_stream() {
        let availability = Availability::with_observer(Some(Box::new(|| Observation {
            store_age: Some(Duration::ZERO),
            is_quarantined: true,
            servers: None,
        })));
        assert!(availability.check_stale().unwrap_err().message().contains("differs"));
        assert!(availability.ended().now_or_never().is_some());
    }
}
