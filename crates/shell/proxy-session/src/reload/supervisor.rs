//! Runs the reloads of a proxy one at a time, and ends all of its processes together.

use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use proxy::MAX_RETIREMENT;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::channel::{Channel, Inheritance, Message};
use super::control::Control;
use super::process::Process;
use super::worker::Worker;
use crate::errors::SessionError;

/// Maximum number of retired processes, each of which holds memory and connections to the agent.
const MAX_RETIRED: usize = 16;
/// Time after which a process that was asked to stop is killed. It exceeds the drain timeout.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub struct Supervisor {
    command: Command,
    current: Process,
    /// The new process, during a reload.
    candidate: Option<Process>,
    retired: JoinSet<()>,
    stopping: CancellationToken,
}

impl Supervisor {
    /// Returns the supervisor with this process's worker. `command` must start a process that calls
    /// [`Worker::inherit`].
    pub fn new(command: Command) -> io::Result<(Self, Worker)> {
        let (channel, socket) = Channel::pair()?;
        let supervisor = Self {
            command,
            current: Process::own(channel),
            candidate: None,
            retired: JoinSet::new(),
            stopping: CancellationToken::new(),
        };
        Ok((supervisor, Worker::first(Channel::new(socket)?)))
    }

    /// Runs until `interrupted` returns or the active worker ends. A second interrupt kills the
    /// children instead of waiting for them.
    pub async fn run(mut self, mut interrupted: impl AsyncFnMut()) -> Result<(), SessionError> {
        tokio::select! {
            biased;
            () = interrupted() => {}
            // After a crash, kill the retired processes, whose drain would delay the restart.
            result = self.serve() => result?,
        }
        self.stopping.cancel();
        if let Some(process) = self.candidate {
            self.retired.spawn(outlast(process, self.stopping.clone()));
        }
        // Stop the active process last, because calls are refused from its exit until a restart.
        let stopping = async {
            self.retired.join_all().await;
            outlast(self.current, self.stopping).await;
        };
        tokio::select! {
            () = stopping => {}
            () = interrupted() => {}
        }
        Ok(())
    }

    async fn serve(&mut self) -> Result<(), SessionError> {
        let control = Control::listen()
            .inspect_err(|error| tracing::warn!("the proxy cannot be reloaded: {error}"));
        loop {
            // An exit must not cancel this future, which may have accepted a connection.
            let mut requested = pin!(async {
                match &control {
                    Ok(control) => control.next().await,
                    Err(_) => pending().await,
                }
            });
            let request = loop {
                // After a failure, the worker keeps a higher count, which only delays a removal.
                let _ = self.current.set_other_processes(self.retired.len()).await;
                tokio::select! {
                    biased;
                    status = self.current.exited() => {
                        let failure = status.filter(|status| !status.success());
                        return failure.map_or(Ok(()), |status| Err(SessionError::Process(status)));
                    }
                    Some(_) = self.retired.join_next() => {}
                    request = &mut requested => break request,
                }
            };
            let result = self.reload().await;
            match &result {
                Ok(pid) => tracing::info!("reloaded: process {pid} has taken over"),
                Err(reason) => tracing::error!("the reload failed: {reason}"),
            }
            request.respond(result).await;
        }
    }

    async fn reload(&mut self) -> Result<u32, String> {
        if self.retired.len() >= MAX_RETIRED {
            return Err(format!(
                "{MAX_RETIRED} earlier processes still have connections; wait for up to an hour, \
                 or restart the proxy"
            ));
        }
        if let Some(obstacle) = self.current.check_agent().await.map_err(old_process_failed)? {
            return Err(obstacle);
        }
        let inheritance = self.current.share().await.map_err(old_process_failed)?;
        let others = self.retired.len() + 1;
        self.current.set_other_processes(others).await.map_err(old_process_failed)?;
        let new = Process::spawn(&mut self.command).map_err(|error| {
            let program = self.command.as_std().get_program().display();
            new_process_failed(format!("cannot run {program}: {error}"))
        })?;
        let new = self.candidate.insert(new);
        let result = hand_over(&mut self.current, new, inheritance, others).await;
        if result.is_ok() {
            std::mem::swap(&mut self.current, new);
        } else {
            // A frozen process reads this when it continues, and `serve` notices a dead one.
            let _ = self.current.enter(Message::Activate).await;
        }
        // Even a process that has failed may have accepted connections.
        let is_retired = new.enter(Message::Retire).await.is_ok();
        if let Some(process) = self.candidate.take().filter(|_| is_retired || result.is_ok()) {
            self.retired.spawn(outlast(process, self.stopping.clone()));
        }
        result.map(|()| self.current.id())
    }
}

async fn hand_over(
    old: &mut Process,
    new: &mut Process,
    inheritance: Inheritance,
    others: usize,
) -> Result<(), String> {
    new.inherit(inheritance).await.map_err(new_process_failed)?;
    new.set_other_processes(others).await.map_err(new_process_failed)?;
    new.wait_for_ports().await.map_err(new_process_failed)?;
    // The old process may have had no connection to the agent.
    if let Some(obstacle) = new.check_agent().await.map_err(new_process_failed)? {
        return Err(obstacle);
    }
    old.enter(Message::Yield).await.map_err(old_process_failed)?;
    new.wait_for_tunnels().await.map_err(new_process_failed)?;
    new.enter(Message::Activate).await.map_err(new_process_failed)
}

fn old_process_failed(cause: String) -> String {
    format!("the running process cannot hand over: {cause}; restart the proxy")
}

fn new_process_failed(cause: String) -> String {
    format!(
        "the new process cannot take over: {cause}. The old one keeps running. Read the proxy's \
         log, fix the cause and reload again; a return to release 0.6.0 needs a restart"
    )
}

/// Waits for a process to exit, and kills it if it is overdue.
async fn outlast(mut process: Process, stopping: CancellationToken) {
    let _ = timeout(MAX_RETIREMENT, stopping.run_until_cancelled(process.exited())).await;
    let _ = timeout(STOP_TIMEOUT, process.stop()).await;
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use proxy::Counters;

    use super::*;

    #[tokio::test]
    async fn active_worker_counts_a_retired_process_until_it_exits() {
        let (mut supervisor, worker) = Supervisor::new(Command::new("false")).unwrap();
        let (channel, retired) = Channel::pair().unwrap();
        supervisor.retired.spawn(outlast(Process::own(channel), CancellationToken::new()));
        let mut others = worker.other_processes.subscribe();
        let counting = async {
            drop(others.wait_for(|count| *count == 1).await.unwrap());
            drop(retired);
            drop(others.wait_for(|count| *count == 0).await.unwrap());
        };
        let counters = Counters::default();
        tokio::select! {
            result = supervisor.serve() => panic!("the supervisor has ended: {result:?}"),
            () = worker.serve(&counters, || false) => panic!("the worker has ended"),
            result = timeout(Duration::from_secs(30), counting) => result.unwrap(),
        }
    }

    #[tokio::test]
    async fn reload_is_refused_beside_an_outdated_agent() {
        let (mut supervisor, worker) = Supervisor::new(Command::new("false")).unwrap();
        worker.has_outdated_agent.store(true, Ordering::Relaxed);
        let counters = Counters::default();
        let error = tokio::select! {
            result = supervisor.reload() => result.unwrap_err(),
            () = worker.serve(&counters, || false) => panic!("the worker has ended"),
        };
        assert!(error.contains("upgrade the agent first"), "{error}");
    }
}
