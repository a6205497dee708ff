//! Clients that follow a register with blocking queries.

use std::time::Duration;

use raft::rt;
use server::{Consistency, ReadOptions, Server};

use crate::{
    history::Check,
    load::{Clients, MODES},
    plan::{millis, one_in, pick},
    register::{Register, Version},
};

/// Longer than a run, so that no timeout hides a wakeup that was lost.
const LONG_WAIT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Follows `register` until the process ends. `server` is the agent's own, if it has one.
pub(crate) async fn watch(clients: Clients, server: Option<Server>, register: Register) {
    let (history, agent) = (&clients.history, clients.agent);
    let (mut seen, mut min_index) = (Version::default(), 0);
    let consistency = pick(&MODES);
    history.events().watched.remove(&(agent, register));
    loop {
        let wait = if one_in(5) { millis(100..2_000) } else { LONG_WAIT };
        let options = ReadOptions { min_index, wait, consistency };
        let result = tokio::select! {
            biased;
            result = clients.read(register, options) => result,
            stored = overdue_change(server.as_ref(), register, options) => {
                let text = format!("{agent} has {stored:?} of {register}, but {options:?} still blocks");
                return history.fail(Check::Watch, text);
            }
        };
        let Ok((version, index)) = result else {
            rt::sleep(millis(100..500)).await;
            continue;
        };
        if index < min_index || (index == min_index && version != seen) {
            let text = format!(
                "{agent} returned {version:?} of {register} at index {index} to {options:?}, after {seen:?}"
            );
            return history.fail(Check::Watch, text);
        }
        (seen, min_index) = (version, index);
        history.note("blocking queries", index);
        history.events().watched.insert((agent, register), version);
    }
}

/// Resolves once the server's store has had a change for so long that the query must have returned.
async fn overdue_change(
    server: Option<&Server>,
    register: Register,
    options: ReadOptions,
) -> Version {
    let Some(server) = server.filter(|_| options.min_index > 0) else {
        return std::future::pending().await;
    };
    // Polls are counted, because time also passes while the process is paused. Unless the read is
    // stale, it may wait for a leader before and after it blocks.
    let mut polls_left = if options.consistency == Consistency::Stale { 2 } else { 200 };
    loop {
        rt::sleep(POLL_INTERVAL).await;
        let stored = register.stored(&server.store());
        polls_left -= u32::from(stored.modify_index > options.min_index);
        if polls_left == 0 {
            return stored;
        }
    }
}
