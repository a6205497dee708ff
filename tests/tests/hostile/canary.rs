//! Background traffic on a healthy peering, to verify that it keeps working while another peer
//! misbehaves.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use product_tests::http;
use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};

/// Name of the service whose health check the canary toggles.
pub(crate) const CANARY_SERVICE: &str = "pulse";

/// A thread that repeatedly toggles a check on the exporter, writes a key on the importer and waits
/// for the check to replicate.
#[derive(Debug)]
pub(crate) struct Canary {
    stop: Arc<AtomicBool>,
    rounds: Arc<AtomicUsize>,
    /// Keys that the canary wrote successfully.
    keys: Arc<Mutex<Vec<String>>>,
    thread: JoinHandle<Result<(), String>>,
}

impl Canary {
    /// Starts the background thread. `keys` holds the keys acknowledged before a server restart, if
    /// any.
    pub(crate) fn start(exporter: &Cluster, importer: &Cluster, keys: Vec<String>) -> Self {
        let first_round = keys.len();
        let endpoints = Endpoints {
            exporter: exporter.agent.spec.http_port,
            importer: importer.agent.spec.http_port,
            peer: importer.peer,
            keys: Arc::new(Mutex::new(keys)),
        };
        let (stop, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let (stop_flag, round_counter) = (Arc::clone(&stop), Arc::clone(&rounds));
        let keys = Arc::clone(&endpoints.keys);
        let thread = std::thread::spawn(move || {
            for number in first_round.. {
                if stop_flag.load(Ordering::Relaxed) {
                    break;
                }
                endpoints.run_round(number).map_err(|error| format!("round {number}: {error}"))?;
                round_counter.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        });
        Self { stop, rounds, keys, thread }
    }

    /// Waits until a round that started after this call has completed. Then stops the thread and
    /// returns the keys whose writes were acknowledged.
    pub(crate) fn finish(self) -> Vec<String> {
        let rounds_before = self.rounds.load(Ordering::Relaxed);
        // Wait for two rounds, because the current round may have started before this call.
        let progress = poll::until(WAIT_TIMEOUT, || {
            let has_completed = self.rounds.load(Ordering::Relaxed) >= rounds_before + 2;
            let keep_waiting = !has_completed && !self.thread.is_finished();
            if keep_waiting { Err("the healthy peering has stalled") } else { Ok(()) }
        });
        let (result, keys) = self.stop_and_join();
        assert_eq!((result, progress), (Ok(()), Ok(())), "the healthy peering was disrupted");
        keys
    }

    /// Stops the thread, ignoring its errors, and returns the keys whose writes were acknowledged.
    /// Used after a server was killed.
    pub(crate) fn abort(self) -> Vec<String> {
        self.stop_and_join().1
    }

    fn stop_and_join(self) -> (Result<(), String>, Vec<String>) {
        self.stop.store(true, Ordering::Relaxed);
        let result = self.thread.join().expect("the canary thread panicked");
        let keys = std::mem::take(&mut *self.keys.lock().unwrap_or_else(PoisonError::into_inner));
        (result, keys)
    }
}

struct Endpoints {
    exporter: u16,
    importer: u16,
    peer: &'static str,
    keys: Arc<Mutex<Vec<String>>>,
}

impl Endpoints {
    fn run_round(&self, number: usize) -> Result<(), String> {
        let (verb, status) =
            if number.is_multiple_of(2) { ("fail", "critical") } else { ("pass", "passing") };
        let change = format!("/v1/agent/check/{verb}/service:{CANARY_SERVICE}-1");
        put(self.exporter, &change, "")?;
        let key = format!("pulse/{number:06}");
        put(self.importer, &format!("/v1/kv/{key}"), status)?;
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).push(key);
        let path = format!("/v1/health/service/{CANARY_SERVICE}?peer={}", self.peer);
        poll::until(WAIT_TIMEOUT, || {
            let response = http::request(self.importer, "GET", &path, "")?;
            let found = &response.json()[0]["Checks"][0]["Status"];
            if found == status {
                Ok(())
            } else {
                Err(format!("status is {found}, expected {status}"))
            }
        })
    }
}

fn put(port: u16, path: &str, body: &str) -> Result<(), String> {
    let response = http::request(port, "PUT", path, body)?;
    if response.status == 200 {
        Ok(())
    } else {
        Err(format!("{path}: {} {}", response.status, response.body))
    }
}
