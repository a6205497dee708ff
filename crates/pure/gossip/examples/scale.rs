//! Measures traffic and failure detection in a simulated pool. See `docs/internals/gossip.md`.
//!
//! Arguments: the number of members (5,000), the packet loss in percent (0) and the seed (1).

#![expect(clippy::print_stdout, reason = "the report is the output of this command")]

#[path = "../tests/it/network.rs"]
mod network;

use std::time::Duration;

use gossip::{Notice, Output, Pool};
use model::member::MemberStatus;
use network::{Network, Traffic, config};

const IDLE_TIME: Duration = Duration::from_secs(10);
/// Number of members that are killed at once.
const VICTIMS: usize = 5;
const MAX_DETECTION_SECONDS: u32 = 120;

fn main() {
    let argument = |position, default| {
        std::env::args_os().nth(position).map_or(default, |text| {
            text.to_str().and_then(|text| text.parse().ok()).expect("arguments are numbers")
        })
    };
    let size: usize = argument(1, 5_000);
    let mut network = converged(size, argument(3, 1) as u64);
    network.loss_percent = argument(2, 0);
    println!("{size} members, {} % packet loss", network.loss_percent);

    network.run_for(IDLE_TIME);
    report_traffic("idle", &mut network, IDLE_TIME);

    let start = network.now;
    (0..VICTIMS).for_each(|host| network.hosts[host].is_running = false);
    network.call(VICTIMS, |pool, _| pool.user_event("deploy", b"v2")).expect("a small event");
    for _ in 0..MAX_DETECTION_SECONDS {
        network.run_for(Duration::from_secs(1));
        if network.hosts.iter().skip(VICTIMS).all(|host| host.pool.stats().failed >= VICTIMS) {
            break;
        }
    }
    let elapsed = network.now - start;
    report_traffic("during the failures", &mut network, elapsed);
    report_times("user event", &network, start, |output| matches!(output, Output::Event(_)));
    let victims: Vec<String> = (0..VICTIMS).map(name).collect();
    for victim in &victims {
        report_times(&format!("{victim} suspected"), &network, start, |output| {
            suspect(output) == Some(victim.as_str())
        });
        report_times(&format!("{victim} failed"), &network, start, |output| {
            let Output::Member(member) = output else { return false };
            *member.name == **victim && member.status == MemberStatus::Failed
        });
    }
    report_times("false suspicions", &network, start, |output| {
        suspect(output).is_some_and(|name| victims.iter().all(|victim| victim != name))
    });
    let errors: usize = network.hosts.iter().map(|host| host.errors.len()).sum();
    println!("rejected state exchanges: {errors}");
}

fn suspect(output: &Output) -> Option<&str> {
    let Output::Notice(Notice::Suspected { name }) = output else { return None };
    Some(name)
}

fn name(index: usize) -> String {
    format!("node-{index:05}")
}

/// Starts members that already know each other, because simulating the joins would take hours.
fn converged(size: usize, seed: u64) -> Network {
    let mut network = Network::new(seed);
    let settings = |index| config(&name(index), index as u64, index);
    let mut template = Pool::new(settings(0), seed, Duration::ZERO).expect("valid settings");
    for index in 0..size {
        network.start(settings(index));
        let state = network.call(index, |pool, _| pool.local_state(false));
        template.merge_response(&state, Duration::ZERO).expect("the members are compatible");
    }
    while template.poll_output().is_some() {}
    for index in 0..size {
        network.call(index, |pool, now| pool.copy_members(&template, now));
    }
    // A join into the full pool is part of the idle phase.
    network.join(size - 1, 0);
    network
}

fn report_traffic(phase: &str, network: &mut Network, elapsed: Duration) {
    let Traffic { packets, udp_bytes, tcp_bytes } = std::mem::take(&mut network.traffic);
    let rate = |total: u64| total as f64 / network.hosts.len() as f64 / elapsed.as_secs_f64();
    println!(
        "{phase}, sent per member and second: {:.1} packets, {:.0} B over UDP, {:.0} B over TCP",
        rate(packets),
        rate(udp_bytes),
        rate(tcp_bytes)
    );
}

/// Reports the distribution of the times at which members produced a matching output.
fn report_times(
    label: &str,
    network: &Network,
    start: Duration,
    matches: impl Fn(&Output) -> bool,
) {
    let logs = network.hosts.iter().flat_map(|host| &host.log);
    let mut times: Vec<Duration> =
        logs.filter(|(_, output)| matches(output)).map(|row| row.0.saturating_sub(start)).collect();
    times.sort_unstable();
    match (times.first(), times.get(times.len() / 2), times.last()) {
        (Some(first), Some(median), Some(last)) => println!(
            "{label}: {} members; first {first:.1?}, median {median:.1?}, last {last:.1?}",
            times.len()
        ),
        _ => println!("{label}: none"),
    }
}
