//! The calls between the clusters, and the applications that record which of them arrive.
//!
//! A call's path names its route, so an application can tell a denied call from an allowed one, and
//! both from the probes of health checks and `consul doctor`.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::load::{Stop, Tally, Worker};
use crate::mesh;
use crate::node::{Cluster, Node};
use crate::service::{Route, Service};
use crate::testbed::{REQUEST_TIMEOUT, Testbed};

/// Time in which an instance calls each of its routes once. `consul doctor` cannot judge a denied
/// route whose last call is over 20 s old.
const CYCLE: Duration = Duration::from_secs(5);

const CALL_PREFIX: &str = "/call/";
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok";

/// A route's name, and the application at which its call has arrived.
type Arrival = (String, Cluster, Service);

/// The number of calls that the applications have received.
#[derive(Debug, Clone, Default)]
pub(crate) struct Arrivals(Arc<Mutex<BTreeMap<Arrival, u64>>>);

impl Arrivals {
    /// Starts the applications of all hosts. They run until this process exits.
    pub(crate) fn start_applications(testbed: &Testbed) -> Result<Self, String> {
        let arrivals = Self::default();
        for node in Node::all() {
            for &service in Service::on(node) {
                let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, service.port()));
                let listener = testbed.host(node).inside(bind);
                let listener = listener.map_err(|e| format!("{service} on {node}: {e}"))?;
                let arrivals = arrivals.clone();
                std::thread::spawn(move || arrivals.serve(&listener, node.cluster, service));
            }
        }
        Ok(arrivals)
    }

    fn serve(&self, listener: &TcpListener, cluster: Cluster, service: Service) {
        for stream in listener.incoming().flatten() {
            let arrivals = self.clone();
            std::thread::spawn(move || drop(arrivals.respond(&stream, cluster, service)));
        }
    }

    fn respond(
        &self,
        mut stream: &TcpStream,
        cluster: Cluster,
        service: Service,
    ) -> io::Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let mut reader = BufReader::new(stream);
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Ok(());
        }
        // Record the call before its headers, because any part of a denied call is too much.
        if let Some(route) = line.split(' ').nth(1).and_then(|it| it.strip_prefix(CALL_PREFIX)) {
            *self.counts().entry((route.to_owned(), cluster, service)).or_default() += 1;
        }
        while reader.read_line(&mut line)? > 2 {}
        stream.write_all(RESPONSE)
    }

    /// Fails if a denied call has arrived, or if any call has reached the wrong application.
    pub(crate) fn check_none_forbidden(&self) -> Result<(), String> {
        let routes = Route::all(true);
        let allowed: Vec<_> =
            routes.into_iter().filter(|it| it.is_allowed()).map(arrival).collect();
        let counts = self.counts();
        match counts.iter().find(|(found, _)| !allowed.contains(found)) {
            None => Ok(()),
            Some(((route, cluster, service), count)) => Err(format!(
                "{count} calls of {route} arrived at {service} in {cluster}; expected none, \
                 because they are denied or have another destination"
            )),
        }
    }

    /// Like [`Self::check_none_forbidden`], but also requires an arrival on each allowed route and
    /// a rejection on each denied one. Returns a summary.
    pub(crate) fn check(&self, routes: &[Route], tally: &Tally) -> Result<String, String> {
        self.check_none_forbidden()?;
        let mut arrived = 0;
        let mut rejected = 0;
        for &route in routes {
            let (total, count) = if route.is_allowed() {
                (&mut arrived, self.counts().get(&arrival(route)).copied().unwrap_or_default())
            } else {
                (&mut rejected, tally.successes(&workload(route)))
            };
            if count == 0 {
                let outcome = if route.is_allowed() { "arrived" } else { "was rejected" };
                return Err(format!("no call of {route} {outcome}, so the run proves nothing"));
            }
            *total += count;
        }
        Ok(format!(
            "on {} routes, {arrived} allowed calls arrived, and {rejected} denied calls were \
             rejected, of which none arrived",
            routes.len()
        ))
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<Arrival, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn arrival(route: Route) -> Arrival {
    (route.to_string(), route.peer, route.destination)
}

fn workload(route: Route) -> String {
    format!("{} calls: {route}", if route.is_allowed() { "allowed" } else { "denied" })
}

/// Returns one worker for each instance. Those of the site are idle until it is added.
pub(crate) fn workers<'a>(testbed: &'a Testbed, tally: &'a Tally) -> Vec<Worker<'a>> {
    let mut workers: Vec<Worker<'a>> = Vec::new();
    for node in Node::all() {
        for &source in Service::on(node) {
            workers.push(Box::new(move |stop: &Stop| {
                while !stop.is_set() {
                    let routes = Route::of_instance(node, source, testbed.has_site());
                    call_each(testbed, tally, &routes, stop);
                }
            }));
        }
    }
    workers
}

fn call_each(testbed: &Testbed, tally: &Tally, routes: &[Route], stop: &Stop) {
    if routes.is_empty() {
        stop.pause(Duration::from_secs(1));
    }
    for &route in routes.iter().take_while(|_| !stop.is_set()) {
        tally.record(&workload(route), check(testbed, route));
        stop.pause(CYCLE / routes.len() as u32);
    }
}

/// Makes one call, which must have the outcome that the intentions call for.
pub(crate) fn check(testbed: &Testbed, route: Route) -> Result<(), String> {
    evaluate(route, &call(testbed, route, &format!("{CALL_PREFIX}{route}"))?)
}

/// Allows the denied routes, and waits until each carries a call. A denied TCP call looks like any
/// other broken one, so only this shows that the intentions were what stopped it.
///
/// It must be the last step, because `consul doctor` reports a denial after a success as a fault.
pub(crate) fn check_denied_routes_can_work(testbed: &Testbed) -> Result<String, String> {
    for &cluster in testbed.clusters() {
        mesh::write_intentions(testbed, cluster, mesh::OtherCallers::Allowed)?;
    }
    let mut routes = Route::all(testbed.has_site());
    routes.retain(|route| !route.is_allowed());
    for &route in &routes {
        testbed.wait(&format!("a call of {route} once it is allowed"), || {
            require_status(&call(testbed, route, "/control")?, 200)
        })?;
    }
    Ok(format!("each of the {} denied routes carries a call once it is allowed", routes.len()))
}

/// Returns the response, which is empty if the sidecar accepts the connection and then ends it.
fn call(testbed: &Testbed, route: Route, path: &str) -> Result<String, String> {
    let connection = testbed.host(route.node).connect(Ipv4Addr::LOCALHOST, route.local_port());
    let mut stream = connection.map_err(|error| format!("cannot connect: {error}"))?;
    let host = route.destination;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    let mut response = Vec::new();
    let outcome = stream
        .set_read_timeout(Some(REQUEST_TIMEOUT))
        .and_then(|()| stream.write_all(request.as_bytes()))
        .and_then(|()| stream.read_to_end(&mut response));
    match outcome {
        Err(error)
            if ![ErrorKind::ConnectionReset, ErrorKind::BrokenPipe].contains(&error.kind()) =>
        {
            Err(format!("no complete response: {error}"))
        }
        _ => Ok(String::from_utf8_lossy(&response).into_owned()),
    }
}

/// Fails unless `response` is the one that the intentions call for.
fn evaluate(route: Route, response: &str) -> Result<(), String> {
    if route.is_allowed() {
        require_status(response, 200)
    } else if route.destination.is_http {
        require_status(response, 403)
    } else if response.is_empty() {
        Ok(())
    } else {
        Err(format!("expected a closed connection, got {response:?}"))
    }
}

fn require_status(response: &str, status: u16) -> Result<(), String> {
    if response.starts_with(&format!("HTTP/1.1 {status} ")) {
        return Ok(());
    }
    let found = response.lines().next().unwrap_or("a closed connection");
    Err(format!("expected status {status}, got {found}"))
}

#[cfg(test)]
mod tests {
    use product_tests::http;

    use super::*;

    fn find_route(is_allowed: bool, is_http: bool) -> Route {
        let matches =
            |it: &Route| it.is_allowed() == is_allowed && it.destination.is_http == is_http;
        Route::all(true).into_iter().find(matches).unwrap()
    }

    /// Sends a request to an application that stands for the destination of `route`.
    fn deliver(arrivals: &Arrivals, route: Route, path: &str) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let (stream, _) = listener.accept().unwrap();
                arrivals.respond(&stream, route.peer, route.destination).unwrap();
            });
            assert_eq!(http::request(port, "GET", path, "").unwrap().body, "ok");
        });
    }

    #[test]
    fn denied_or_misrouted_call_that_arrives_fails() {
        let allowed = find_route(true, true);
        let denied = find_route(false, false);
        for called in [denied, allowed] {
            let arrivals = Arrivals::default();
            deliver(&arrivals, denied, "/probe");
            deliver(&arrivals, allowed, &format!("{CALL_PREFIX}{allowed}"));
            assert_eq!(arrivals.check_none_forbidden(), Ok(()));
            deliver(&arrivals, denied, &format!("{CALL_PREFIX}{called}"));
            let error = arrivals.check_none_forbidden().unwrap_err();
            assert!(error.starts_with(&format!("1 calls of {called} arrived")), "{error}");
        }
    }

    #[test]
    fn run_without_arrivals_or_without_rejections_fails() {
        let routes = [find_route(true, true), find_route(false, true)];
        let arrivals = Arrivals::default();
        let tally = Tally::default();
        assert!(arrivals.check(&routes, &tally).unwrap_err().contains("arrived"));
        deliver(&arrivals, routes[0], &format!("{CALL_PREFIX}{}", routes[0]));
        tally.record(&workload(routes[1]), Err("cannot connect".to_owned()));
        assert!(arrivals.check(&routes, &tally).unwrap_err().contains("was rejected"));
        tally.record(&workload(routes[1]), Ok(()));
        assert!(arrivals.check(&routes, &tally).is_ok());
    }

    #[test]
    fn only_the_response_of_a_denial_counts_as_a_rejection() {
        let responses = ["HTTP/1.1 200 OK", "HTTP/1.1 403 Forbidden", "HTTP/1.1 503 Down", ""];
        let accepted = |route| responses.map(|response| evaluate(route, response).is_ok());
        assert_eq!(accepted(find_route(true, false)), [true, false, false, false]);
        assert_eq!(accepted(find_route(false, true)), [false, true, false, false]);
        assert_eq!(accepted(find_route(false, false)), [false, false, false, true]);
    }
}
