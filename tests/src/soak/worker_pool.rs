//! Runs each workload on its own thread until the pool is stopped.

use std::sync::Arc;
use std::thread::JoinHandle;

use super::churn::{
    BadClient, BlockingQueryWorkload, CatalogWorkload, ConfigEntryWorkload, DnsWorkload,
    KvWorkload, PeeringWorkload, ServiceWorkload, StepContext, Workload,
};
use super::side::Side;
use super::stop::StopSignal;
use super::tally::Tally;
use crate::random::Random;

/// Number of workers per cluster that send blocking queries.
const READERS_PER_CLUSTER: u64 = 10;
const BAD_CLIENTS_PER_CLUSTER: u64 = 3;

type Worker = Box<dyn Workload>;

/// A pool of threads that each run one workload.
pub(super) struct WorkerPool {
    stop: StopSignal,
    threads: Vec<JoinHandle<Worker>>,
    /// The KV workload of each cluster, retained so that its ledger can be checked after the
    /// workers stop.
    pub(super) keys: Vec<KvWorkload>,
}

impl WorkerPool {
    pub(super) fn start(sides: &[Side; 2], seed: u64, tally: &Arc<Tally>) -> Self {
        let mut random = Random::seeded(seed);
        let mut workers: Vec<Worker> =
            vec![Box::new(PeeringWorkload::new(sides, random.next_u64()))];
        let mut keys = Vec::new();
        for side in sides {
            let side_keys = KvWorkload::new(side, random.next_u64());
            keys.push(side_keys.clone());
            workers.push(Box::new(side_keys));
            workers.push(Box::new(CatalogWorkload::new(side, random.next_u64())));
            workers.push(Box::new(ServiceWorkload::new(side, random.next_u64())));
            workers.push(Box::new(ConfigEntryWorkload::new(side, random.next_u64())));
            workers.push(Box::new(DnsWorkload::new(side, random.next_u64())));
            for _ in 0..READERS_PER_CLUSTER {
                workers.push(Box::new(BlockingQueryWorkload::new(side, random.next_u64())));
            }
            for _ in 0..BAD_CLIENTS_PER_CLUSTER {
                workers.push(Box::new(BadClient::new(side, random.next_u64())));
            }
        }
        // The workers have a separate stop signal because the run continues with its final checks
        // after they stop.
        let stop = StopSignal::default();
        let start = |worker: Worker| {
            let (stop, tally) = (stop.clone(), Arc::clone(tally));
            std::thread::spawn(move || run_worker(worker, &stop, &tally))
        };
        let threads = workers.into_iter().map(start).collect();
        Self { stop, threads, keys }
    }

    /// Stops and joins the workers without cleaning up their data.
    pub(super) fn finish(self) -> Result<Vec<Worker>, String> {
        self.stop.set();
        let join = |thread: JoinHandle<Worker>| {
            thread.join().map_err(|_| "a soak worker panicked".to_owned())
        };
        self.threads.into_iter().map(join).collect()
    }
}

fn run_worker(mut worker: Worker, stop: &StopSignal, tally: &Tally) -> Worker {
    while !stop.is_set() {
        if let Err(error) = worker.step(StepContext { stop, tally }) {
            tally.record_error(worker.name(), &error);
        }
        stop.pause(worker.interval());
    }
    worker
}
