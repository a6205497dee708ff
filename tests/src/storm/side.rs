//! One server under crash testing, with its data directory, writers and their ledgers.

use std::io::Write;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender};
use std::thread::JoinHandle;
use std::time::Instant;

use super::disk::Snapshots;
use super::ledger::{Ledger, Loss, find_losses};
use super::report::Report;
use super::view::{EXTERNAL_SERVICE, LOCAL_SERVICE, collect_first_responses};
use super::writer::Writer;
use crate::agent::{Agent, AgentSpec};
use crate::log;
use crate::poll::WAIT_TIMEOUT;
use crate::random::Random;
use crate::scratch::Scratch;

/// Per-server state that persists across restarts.
#[derive(Debug)]
pub(super) struct Side {
    scratch: Scratch,
    pub(super) spec: AgentSpec,
    pub(super) writers: Vec<Writer>,
}

impl Side {
    /// Creates the state for one server with an empty data directory. Each writer maintains
    /// `services_per_writer` exportable services.
    pub(super) fn new(
        scratch: &Scratch,
        spec: AgentSpec,
        writers: u64,
        services_per_writer: u64,
        random: &mut Random,
    ) -> Self {
        let writer = |number| Writer::new(number, random.next_u64(), services_per_writer);
        Self { scratch: scratch.clone(), spec, writers: (0..writers).map(writer).collect() }
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        self.scratch.path(&format!("{}-data", self.spec.node))
    }

    /// Returns the names of all exportable services: those of each writer, plus `LOCAL_SERVICE` and
    /// `EXTERNAL_SERVICE`.
    pub(super) fn exportable_services(&self) -> Vec<String> {
        let writer_services = self.writers.iter().flat_map(Writer::exported_services);
        writer_services.chain([LOCAL_SERVICE.to_owned(), EXTERNAL_SERVICE.to_owned()]).collect()
    }

    pub(super) fn snapshots(&self) -> Snapshots {
        Snapshots::list(&self.data_dir())
    }

    /// Starts the server and checks its first responses against the acknowledged writes.
    pub(super) fn start_and_verify(
        &mut self,
        report: &mut Report,
        out: &mut dyn Write,
    ) -> Result<Agent, String> {
        let mut agent = Agent::launch(&self.scratch, self.spec.clone())?;
        let views = collect_first_responses(&mut agent)?;
        let ledgers: Vec<&Ledger> = self.writers.iter().map(|writer| &writer.ledger).collect();
        let losses: Vec<Loss> = views.iter().flat_map(|view| find_losses(&ledgers, view)).collect();
        for writer in &mut self.writers {
            losses.iter().for_each(|loss| writer.ledger.mark_reported(loss));
            views
                .iter()
                .filter(|view| view.is_definitive())
                .for_each(|view| writer.ledger.resolve_in_flight(view));
        }
        report.record_losses(&losses, out)?;
        match log::find_panic_line(&agent.process.log()) {
            Some(line) => Err(format!("{} panicked: {line}", self.spec.node)),
            None => Ok(agent),
        }
    }

    /// Starts each writer on its own thread.
    pub(super) fn spawn_writers(&mut self, ack_tx: &SyncSender<bool>) -> Vec<JoinHandle<Writer>> {
        let port = self.spec.http_port;
        let start = |writer: Writer| {
            let ack_tx = ack_tx.clone();
            std::thread::spawn(move || writer.run(port, &ack_tx))
        };
        std::mem::take(&mut self.writers).into_iter().map(start).collect()
    }

    /// Joins the writer threads. The caller must first drop the acknowledgement receiver, so that
    /// the writers stop.
    pub(super) fn join_writers(&mut self, threads: Vec<JoinHandle<Writer>>) -> Result<(), String> {
        for thread in threads {
            self.writers.push(thread.join().map_err(|_| "a writer panicked".to_owned())?);
        }
        Ok(())
    }
}

/// Waits until `acknowledged` writes have succeeded or `should_kill` returns `true`. `should_kill`
/// is called after each write. Fails on timeout or if all writers have stopped.
pub(super) fn wait_for_kill_point(
    acknowledged: u64,
    ack_rx: &Receiver<bool>,
    mut should_kill: impl FnMut() -> Result<bool, String>,
) -> Result<(), String> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut count = 0;
    while count < acknowledged {
        let remaining = deadline.saturating_duration_since(Instant::now());
        let is_acknowledged = ack_rx
            .recv_timeout(remaining)
            .map_err(|e| format!("only {count} writes were acknowledged: {e}"))?;
        count += u64::from(is_acknowledged);
        if should_kill()? {
            break;
        }
    }
    Ok(())
}
