//! The reads and writes that clients send to one agent.

use std::time::Duration;

use raft::rt;
use server::{ClusterClient, Consistency, ReadOptions, RpcError};
use tokio::{sync::watch, task::JoinSet, time::timeout};

use crate::{
    history::{History, Read},
    plan::{AgentId, LOAD_TIME, below, millis, one_in, pick},
    process,
    register::{CALLER, Register, Version},
};

const MAX_IN_FLIGHT: usize = 4;
/// Time for which a pair of shared keys is in use, in seconds.
const KEY_LIFE_SECONDS: u64 = 4;
pub(crate) const MODES: [Consistency; 3] =
    [Consistency::Consistent, Consistency::Default, Consistency::Stale];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Setup,
    /// Clients send requests. Watched registers are written only until the given time, so that no
    /// later write hides a wakeup that was lost.
    Load {
        watched_until: Duration,
    },
    Settle,
}

impl Phase {
    pub(crate) fn load() -> Self {
        Self::Load { watched_until: process::now() + LOAD_TIME - millis(0..20_000) }
    }
}

/// The clients of one agent process.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    pub(crate) agent: AgentId,
    pub(crate) started_at: Duration,
    pub(crate) cluster: ClusterClient,
    pub(crate) history: History,
    pub(crate) phase: watch::Receiver<Phase>,
}

impl Clients {
    /// Sleeps, and returns `false` if the load has ended.
    pub(crate) async fn continues_after(&self, pause: Duration) -> bool {
        rt::sleep(pause).await;
        *self.phase.borrow() != Phase::Settle
    }

    /// Sends requests without waiting for earlier ones, so that an outage does not stop the load.
    pub(crate) async fn send_requests(self) {
        let mut requests = JoinSet::new();
        while self.continues_after(millis(1..500)).await {
            while requests.try_join_next().is_some() {}
            if requests.len() < MAX_IN_FLIGHT {
                // Some clients disconnect while their request is under way.
                let limit = if one_in(25) { millis(1..60) } else { millis(3_000..15_000) };
                requests.spawn(timeout(limit, self.clone().send_request()));
            }
        }
        requests.join_all().await;
    }

    async fn send_request(self) {
        let now = process::now();
        let shared = Register::Shared(now.as_secs() / KEY_LIFE_SECONDS * 2 + below(2) as u64);
        let writes_watched =
            matches!(*self.phase.borrow(), Phase::Load { watched_until } if now < watched_until);
        match below(20) {
            0..3 => _ = self.write(shared, None).await,
            3..5 => {
                if let Ok((version, _)) = self.read(shared, mode(pick(&MODES))).await {
                    self.write(shared, Some(version)).await;
                }
            }
            5..9 => _ = self.write_unique().await,
            9 if writes_watched => _ = self.write(pick(&Register::WATCHED), None).await,
            10 => drop(self.read(pick(&Register::WATCHED), mode(pick(&MODES))).await),
            11..16 => drop(self.read(shared, mode(Consistency::Consistent)).await),
            _ => drop(self.read(shared, mode(pick(&MODES[1..]))).await),
        }
    }

    pub(crate) async fn write_unique(&self) -> bool {
        let register = Register::Unique(self.history.moment().order.cast_unsigned());
        self.write(register, one_in(2).then(Version::default)).await
    }

    /// Writes a new value, as a check-and-set if `expected` is given. Returns `false` on an error.
    async fn write(&self, register: Register, expected: Option<Version>) -> bool {
        let value = self.history.begin_write(register, expected.map(|it| it.value));
        let is_large = matches!(register, Register::Shared(_)) && one_in(4);
        let padding = if is_large { 500 + below(1_500) } else { 0 };
        let command = register.put(value, expected.map(|it| it.modify_index), padding);
        let result = self.cluster.command(CALLER, command).await;
        self.history.end_write(value, &result);
        result.is_ok()
    }

    /// Returns the contents and the index of the response.
    pub(crate) async fn read(
        &self,
        register: Register,
        options: ReadOptions,
    ) -> Result<(Version, u64), RpcError> {
        let call = self.history.moment();
        let result = register.get(&self.cluster, options).await;
        match &result {
            Ok((version, _)) => self.history.add_read(Read {
                register,
                process: (self.agent, self.started_at),
                consistency: options.consistency,
                version: *version,
                call,
                end: self.history.moment(),
            }),
            Err(error) => self.history.note_error("read", error),
        }
        result
    }
}

pub(crate) fn mode(consistency: Consistency) -> ReadOptions {
    ReadOptions { consistency, ..ReadOptions::default() }
}
