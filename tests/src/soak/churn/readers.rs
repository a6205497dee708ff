//! Workload that runs blocking queries, some to completion and some abandoned early.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use super::{StepContext, Workload, catalog};
use crate::http;
use crate::poll::WAIT_TIMEOUT;
use crate::random::Random;
use crate::soak::side::Side;
use crate::soak::tally::Counter;

#[derive(Debug)]
pub(in crate::soak) struct BlockingQueryWorkload {
    side: Side,
    random: Random,
}

impl BlockingQueryWorkload {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed) }
    }

    /// Picks a random request path. It always has a query string, so that `&index=` can be
    /// appended.
    fn random_path(&mut self) -> String {
        let (number, peer) = (self.random.below(catalog::SERVICE_COUNT), self.side.peer);
        match self.random.below(9) {
            0 => format!("/v1/health/service/flap-{number}?passing"),
            1 | 2 => format!("/v1/health/service/flap-{number}?peer={peer}"),
            3 => format!("/v1/health/service/base-{}?peer={}", number % 20, self.side.second_peer),
            4 => format!("/v1/health/service/flap-{number}?filter=Service.Tags%20contains%20v1"),
            5 => "/v1/kv/soak/1?recurse".to_owned(),
            6 => "/v1/catalog/services?".to_owned() + ["stale", "consistent"][number as usize % 2],
            7 => format!("/v1/health/state/critical?peer={peer}"),
            _ => "/v1/peerings?x".to_owned(),
        }
    }

    /// Reads the current index of `path`, then sends a blocking query that waits up to two seconds
    /// for a change.
    fn wait_for_change(&self, path: &str) -> Result<(), String> {
        let initial_response = http::request(self.side.http, "GET", path, "")?;
        // The short-lived peering may not exist at the moment, so 404 and 500 are acceptable.
        if ![200, 404, 500].contains(&initial_response.status) {
            return Err(format!(
                "GET {path}: {} {}",
                initial_response.status,
                initial_response.body.trim()
            ));
        }
        let index = initial_response.header("X-Consul-Index").unwrap_or("1").to_owned();
        let path = format!("{path}&index={index}&wait=2s");
        let blocking_response = http::request(self.side.http, "GET", &path, "")?;
        match blocking_response.status {
            200 | 404 => Ok(()),
            500 if path.contains(self.side.second_peer) => Ok(()),
            status => Err(format!("GET {path}: {status} {}", blocking_response.body.trim())),
        }
    }

    /// Starts a blocking query with an index that the server will never reach, then disconnects.
    fn abandon_query(&mut self, context: StepContext<'_>, path: &str) -> std::io::Result<()> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.side.http));
        let mut stream = TcpStream::connect_timeout(&address, WAIT_TIMEOUT)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let request_head = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n");
        if self.random.below(2) == 0 {
            // Read at least part of one response first, then reuse the connection.
            stream.write_all(request_head(path).as_bytes())?;
            let _ = stream.read(&mut [0; 4096])?;
        }
        stream.write_all(request_head(&format!("{path}&index=99999999999&wait=10m")).as_bytes())?;
        context.stop.pause(Duration::from_millis(self.random.below(3_000)));
        Ok(())
    }
}

impl Workload for BlockingQueryWorkload {
    fn name(&self) -> &'static str {
        "readers"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(20)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        let path = self.random_path();
        if self.random.below(2) == 0 {
            self.wait_for_change(&path)?;
            context.count(Counter::Read);
        } else {
            self.abandon_query(context, &path)
                .map_err(|e| format!("abandoning query on {path}: {e}"))?;
            context.count(Counter::AbortedConnection);
        }
        Ok(())
    }
}
