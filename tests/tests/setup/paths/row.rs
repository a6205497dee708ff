//! The steps of each kind of row: the fault, the checks while it lasts, and the repair.
//!
//! A row repairs its fault and prints its measurements also if a check has failed.

use std::fmt;
use std::time::{Duration, Instant};

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{Host, TIMEOUT};
use product_tests::notice::print_measurement;
use product_tests::poll;
use serde_json::Value;

use super::fault::{self, Silence};
use super::report::{self, MAX_RETURN, MAX_RETURN_AFTER_ERRORS};
use super::topology::{Hop, Mesh, Topology};
use super::usage;
use crate::workload::{self, Behavior, Load, Protocol};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Row {
    /// One of the hop's two hosts is silent.
    OneSilent(Hop, Silence),
    /// All of the hub's instances are silent.
    AllSilent(Silence),
    /// A firewall before the hop's hosts forgets the open connections, and admits new ones.
    Forgotten(Hop),
    Unavailable,
    Slow,
    FastErrors,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OneSilent(hop, silence) => write!(f, "{hop}, {silence}"),
            Self::AllSilent(silence) => write!(f, "all local instances, {silence}"),
            Self::Forgotten(_) => f.write_str("a firewall forgets connections"),
            Self::Unavailable => f.write_str("an instance answers 503"),
            Self::Slow => f.write_str("an instance takes 2 s"),
            Self::FastErrors => f.write_str("an instance answers 500 at once, its twin in 200 ms"),
        }
    }
}

impl Row {
    pub(super) fn run(self, mesh: &Mesh) -> Result<(), String> {
        print_measurement(&format!("{}: {self}", mesh.topology));
        let outcome = match self {
            Self::OneSilent(hop, silence) => run_one_silent(mesh, hop, silence),
            Self::AllSilent(silence) => {
                wait_for_both_instances(mesh)?;
                let hosts: Vec<_> = mesh.hub.instances.iter().collect();
                run_silent(mesh, Hop::HubInstance, &hosts, silence)
            }
            Self::Forgotten(hop) => run_forgotten(mesh, hop),
            Self::Unavailable => BadInstance::UNAVAILABLE.run(mesh),
            Self::Slow => BadInstance::SLOW.run(mesh),
            Self::FastErrors => BadInstance::FAST_ERRORS.run(mesh),
        };
        // The repair has released the requests that the faulty path was holding.
        let recovery = mesh.wait_for_successes(Instant::now(), 5);
        let repeated = workload::repeated_requests();
        assert!(repeated.is_empty(), "{self}: these requests arrived twice: {repeated:?}");
        all([outcome, recovery])
    }
}

/// Joins the errors of several checks.
fn all(outcomes: impl IntoIterator<Item = Result<(), String>>) -> Result<(), String> {
    let errors: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

fn print(load: &Load, figures: &str) {
    print_measurement(&format!("  {load:<16}  {figures}"));
}

fn wait_for_both_instances(mesh: &Mesh) -> Result<(), String> {
    let start = Instant::now();
    let wait = |host| usage::wait_for_calls(mesh, Hop::HubInstance, host, start).map(drop);
    mesh.hub.instances.iter().try_for_each(wait)
}

/// Silences the host that carries more of the loads, once both are in use. Among equals it takes
/// another than the last row did, whose findings `doctor` may still show.
fn run_one_silent(mesh: &Mesh, hop: Hop, silence: Silence) -> Result<(), String> {
    let mut candidates = Vec::new();
    for host in mesh.hosts(hop) {
        candidates.push((host, usage::wait_for_calls(mesh, hop, host, Instant::now())?));
    }
    let busiest = candidates.into_iter().max_by_key(|(host, times)| {
        (times.iter().flatten().count(), mesh.last_faulty.get() != Some(host.address))
    });
    let (host, times) = busiest.unwrap();
    mesh.last_faulty.set(Some(host.address));
    for (load, _) in mesh.loads.iter().zip(times).filter(|(_, time)| time.is_none()) {
        print(load, "had no connection through the faulty host");
    }
    run_silent(mesh, hop, &[host], silence)
}

fn run_silent(mesh: &Mesh, hop: Hop, hosts: &[&Host], silence: Silence) -> Result<(), String> {
    mesh.wait_for_successes(Instant::now(), 5)?;
    let injected = Instant::now();
    hosts.iter().for_each(|host| silence.inject(host));
    // `doctor` runs before the long run ends, because a frozen proxy later fails a check, and is
    // then no longer an endpoint.
    let avoidance = mesh.wait_for_successes(injected, 20).and_then(|()| {
        let diagnosis = wait_for_doctor(mesh, hop, hosts[0], 0);
        all([diagnosis, mesh.wait_for_successes(injected, mesh.settings.long_run)])
    });
    // The agents notice a frozen proxy and a lost tunnel by themselves.
    let is_hidden = silence == Silence::DroppedPackets && mesh.topology != Topology::Tunnels;
    let server = &mesh.cluster(hop).server;
    let health = if is_hidden { check_health(server) } else { Ok(()) };
    let calls: Vec<_> = mesh.loads.iter().map(|load| load.calls(injected)).collect();

    let repaired = Instant::now();
    hosts.iter().for_each(|host| silence.repair(host));
    let times = usage::wait_for_calls(mesh, hop, hosts[0], repaired);
    for (index, (load, calls)) in mesh.loads.iter().zip(calls).enumerate() {
        let back = match times.as_ref().map(|times| times[index]) {
            Ok(Some(time)) => format!("back after {}", report::time(time, MAX_RETURN)),
            Ok(None) => "keeps its connections".to_owned(),
            Err(_) => "not all calls are back".to_owned(),
        };
        print(load, &format!("{}; {back}", report::failures(&calls, injected)));
    }
    all([avoidance, health, times.map(drop)])
}

fn run_forgotten(mesh: &Mesh, hop: Hop) -> Result<(), String> {
    let hosts = mesh.hosts(hop);
    let injected = Instant::now();
    for host in hosts {
        fault::forget_connections(host, mesh.hub.gateways.iter().chain([&mesh.hub.server]));
    }
    let outcome = mesh.wait_for_successes(injected, mesh.settings.long_run);
    for load in &mesh.loads {
        print(load, &report::failures(&load.calls(injected), injected));
    }
    let has_dropped = |host: &Host| fault::has_matched(&host.iptables("-L -n -v -x"), "DROP");
    assert!(hosts.iter().any(has_dropped), "the firewall has dropped no packet");
    hosts.iter().for_each(Host::unblock_all);
    outcome
}

/// One of two instances gives bad HTTP responses.
struct BadInstance {
    bad: Behavior,
    twin: Behavior,
    /// Number of calls over which the shares are measured.
    calls: usize,
    /// Limit of the calls that the twin does not serve. It is at least four standard deviations
    /// from the half that a random choice gives.
    max_percent: f64,
    target_percent: f64,
    is_ejected: bool,
}

impl BadInstance {
    const UNAVAILABLE: Self = Self {
        bad: Behavior { status: 503, ..Behavior::HEALTHY },
        twin: Behavior::HEALTHY,
        calls: 600,
        max_percent: 10.0,
        target_percent: 2.0,
        is_ejected: true,
    };
    const SLOW: Self = Self {
        bad: Behavior { latency: Duration::from_secs(2), ..Behavior::HEALTHY },
        twin: Behavior::HEALTHY,
        calls: 200,
        max_percent: 30.0,
        target_percent: 10.0,
        is_ejected: false,
    };
    /// The less busy instance is the bad one, which that rule alone would give 75 % of the calls.
    const FAST_ERRORS: Self = Self {
        bad: Behavior { status: 500, ..Behavior::HEALTHY },
        twin: Behavior { latency: Duration::from_millis(200), ..Behavior::HEALTHY },
        calls: 400,
        max_percent: 60.0,
        target_percent: 60.0,
        is_ejected: false,
    };

    fn run(&self, mesh: &Mesh) -> Result<(), String> {
        wait_for_both_instances(mesh)?;
        let [bad, twin] = [0, 1].map(|index| &mesh.hub.instances[index]);
        let loads: Vec<_> = mesh.loads.iter().filter(|it| it.protocol != Protocol::Tcp).collect();
        let injected = Instant::now();
        mesh.applications[0].set_behavior(self.bad);
        mesh.applications[1].set_behavior(self.twin);
        let wait = |it: &&Load| it.wait("enough calls", injected, |all| all.len() >= self.calls);
        let calls: Result<Vec<_>, _> = loads.iter().map(wait).collect();
        let mut outcomes = vec![check_health(&mesh.hub.server)];
        if self.is_ejected {
            outcomes.push(wait_for_doctor(mesh, Hop::HubInstance, bad, 1));
        }

        let repaired = Instant::now();
        mesh.applications.iter().for_each(|it| it.set_behavior(Behavior::HEALTHY));
        let target = if self.bad.status == 200 { MAX_RETURN } else { MAX_RETURN_AFTER_ERRORS };
        for (load, calls) in loads.into_iter().zip(calls?) {
            let time = usage::wait_for_response(load, bad, repaired);
            let back =
                time.as_ref().map_or_else(|_| "never".into(), |it| report::time(*it, target));
            let share = report::bad_share(&calls, self.target_percent);
            print(load, &format!("{share}; back after {back}"));
            outcomes.push(time.map(drop));
            let percent = report::percent(&calls, |call| !call.was_answered_by(twin));
            if percent > self.max_percent {
                outcomes.push(Err(format!("{load}: {percent:.1} % missed the healthy instance")));
            }
        }
        all(outcomes)
    }
}

/// Fails if a check is critical, because that would divert the calls without the proxies' help.
fn check_health(server: &Host) -> Result<(), String> {
    let token = server.ok("cat .config/consul/tokens/management.token");
    let reply = server.api(Some(token.trim()), "GET", "/v1/health/state/critical", "")?;
    if reply.body.trim() == "[]" { Ok(()) } else { Err(format!("checks fail: {}", reply.body)) }
}

/// Waits until `doctor` exits with `exit_code`, and a problem names an endpoint on `avoided`.
fn wait_for_doctor(mesh: &Mesh, hop: Hop, avoided: &Host, exit_code: i32) -> Result<(), String> {
    let server = mesh.observer(hop);
    let endpoint = format!("{}:", avoided.address);
    // A gateway that has lost its tunnels is no longer an endpoint, and is named by its node.
    let names_host = |text: String| {
        text.contains(&endpoint)
            || (mesh.topology == Topology::Tunnels
                && text.contains(&format!("{}: no tunnel", avoided.name)))
    };
    let status = if exit_code == 0 { "warning" } else { "broken" };
    poll::until(TIMEOUT, || {
        let output = server.run(DOCTOR);
        let report: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let mut findings = report["Findings"].as_array().into_iter().flatten();
        let is_named = findings.any(|it| it["Status"] == status && names_host(it.to_string()));
        if is_named && output.code == Some(exit_code) {
            return Ok(());
        }
        // The report changes only with further calls, and constant runs would slow them down.
        mesh.loads[0].wait("more calls", Instant::now(), |calls| calls.len() >= 10)?;
        Err(format!(
            "expected `doctor` on {} to name {} and exit with {exit_code}, found {:?}: {}{}",
            server.name, avoided.address, output.code, report["Findings"], output.stderr
        ))
    })
}
