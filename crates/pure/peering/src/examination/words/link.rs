//! Text for findings about a broken connection.

use std::net::IpAddr;

use model::{Elapsed, Timestamp, peering::Finding};
use syntax::shell::quoted;

use super::{Known, Told, count, listed};

/// Merges connection findings. The first provides the summary; the others, which may concern other
/// addresses, become details.
pub(super) fn of(each: impl Iterator<Item = Told>) -> Told {
    let mut all = Told::default();
    for told in each {
        if all.summary.is_empty() {
            all = told;
        } else {
            // Two addresses of one server may fail in the same way.
            if !told.summary.is_empty() && told.summary != all.summary {
                all.details.push(format!("Also, {}.", told.summary));
            }
            all = all.with(Told { summary: String::new(), ..told });
        }
    }
    all
}

/// Describes the stale data that is served while the peer is disconnected.
pub(super) fn still_served(known: &Known<'_>) -> Option<String> {
    let names = known.imported.iter().map(|service| &*service.name);
    let number = names.len();
    if number == 0 {
        return None;
    }
    let are = if number == 1 { "is" } else { "are" };
    let it = if number == 1 { "it was" } else { "they were" };
    let age = known.freshness.map(|fresh| fresh.age_millis(known.now).cast_unsigned());
    let when =
        age.map_or_else(|| "at the last contact".to_owned(), |age| format!("{} ago", Elapsed(age)));
    Some(format!(
        "Until it reconnects, {} {are} served as {it} {when}: {}.",
        count(number, "service"),
        listed(names)
    ))
}

pub(super) fn words(finding: &Finding, known: &Known<'_>) -> Told {
    let peer = known.peer;
    let there = format!("On {peer}:");
    match finding {
        Finding::NobodyListens { address } => nobody_listens(address, &there),
        Finding::NoAnswer { address } => no_answer(address, &there),
        Finding::Unreachable { address, reason } => {
            let (host, _) = split(address);
            Told::new(format!("{address} cannot be reached ({reason})"))
                .detail("This machine has no route to that address, or a router or firewall rejects the connection.")
                .step("From here:", format!("ip route get {}", quoted(host)), "shows the route")
        }
        Finding::NoSuchHost { address, reason } => {
            let (host, _) = split(address);
            Told::new(format!("cannot resolve {host} ({reason})"))
                .detail(format!("The address {address} came from a peering token of {peer} or from an \
                     operator."))
                .step("From here:", format!("getent hosts {}", quoted(host)), "checks name resolution")
        }
        Finding::ClocksDiffer { address, begins, here } => {
            let apart = begins.0.saturating_sub(here.0).max(0).cast_unsigned() / 1_000_000;
            Told::new(format!("the clocks differ by about {}", rounded(apart)))
                .detail(format!(
                    "The certificate of {address} is not valid before {}; the local time is {}.",
                    minute(*begins),
                    minute(*here)
                ))
                .detail("One of the two clocks is wrong. Once it is corrected, the peering reconnects within minutes.")
                .step("On both clusters:", "timedatectl", "")
        }
        Finding::CertificateEnded { address, ended, here } => {
            Told::new(format!("the certificate of {address} has expired"))
                .detail(format!("It expired on {}; the local time is {}.", minute(*ended), minute(*here)))
                .detail("Servers renew it well in advance, so one of the two clocks is wrong or that server is unhealthy.")
                .step("On both clusters:", "timedatectl", "")
                .step(&there, "consul members", "is the server running?")
        }
        Finding::Stranger { address, reason } => again(
            Told::new(format!("the server at {address} is not {peer}"))
                .detail(format!("Its certificate was not issued by {peer} ({reason}):"))
                .detail(format!("another cluster is listening there, or {peer} was rebuilt.")),
            known,
        ),
        Finding::Starting { address } => {
            Told::new(format!("the server at {address} has just started"))
                .detail("It has no certificate yet; try again shortly.")
        }
        Finding::NoPeerThere { address, reason } => {
            Told::new(format!("{address} is not a peering endpoint"))
                .detail(format!("Error: {reason}."))
                .detail("Something else is listening there. The peering port is ports.grpc_tls, 8503 by default.")
                .step(&there, "consul peering generate-token -name x", "the token contains the correct port")
        }
        Finding::Forgotten { .. } => again(
            Told::new(format!("{peer} no longer recognizes this peering"))
                .detail("It is reachable, but the peering was deleted there while this server was disconnected, or an older")
                .detail("snapshot was restored.")
                .detail(served_after_the_end(known)),
            known,
        ),
        Finding::DeletedThere => {
            again(Told::new(format!("{peer} has deleted this peering")), known)
        }
        Finding::Superseded { .. } => again(
            Told::new(format!("{peer} no longer accepts this cluster's secret"))
                .detail("Another cluster used a newer token for this peering and has replaced this cluster."),
            known,
        ),
        Finding::Refused { address, reason } => Told::new(format!("{peer} rejects the stream: {reason}"))
            .detail(format!("Its server is reachable at {address}."))
            .step(&there, known.there("doctor"), "shows the peer's diagnosis"),
        Finding::Lost { address, reason } => {
            Told::new(format!("the stream to {address} keeps failing: {reason}"))
                .detail("Its server is reachable, but the stream cannot be opened or closes immediately.")
                .step("Here:", "consul monitor -log-level=debug", "logs each connection attempt")
                .step(&there, known.there("doctor"), "shows the peer's diagnosis")
        }
        Finding::Away => Told::new(format!("{peer} is not connected"))
            .detail("The peer is the dialer, so the cause can only be diagnosed there.")
            .step(&there, known.there("doctor"), "shows why it cannot connect"),
        Finding::Silent => Told::new(format!("the stream is open, but {peer} is not responding"))
            .detail("Its server is hung, or packets are being dropped. After two minutes without a message the stream")
            .detail("is closed.")
            .step(&there, "consul members", "is the server responding?"),
        Finding::TokenUnused => {
            let establish =
                format!("consul peering establish -name {} -peering-token @token", known.own_name);
            Told::new("the other cluster has not used its token yet".to_owned())
                .step("On the other cluster:", establish, "")
                .step("If the token is lost:", known.here("generate-token"), "")
        }
        Finding::OwnAddresses { reason } => {
            Told::default().detail(format!("Unless external addresses were given, {reason}."))
        }
        Finding::DeletedHere => {
            Told::new("it was deleted here, and its imported services are being removed".to_owned())
        }
        _ => Told::new("this version cannot describe the finding".to_owned()),
    }
}

fn nobody_listens(address: &str, there: &str) -> Told {
    let told = Told::new(format!("nothing is listening at {address} (connection refused)"))
        .detail("The host is reachable but the port is closed: the server is stopped, or it listens on another address.")
        .step(there, "consul members", "is the server running?");
    match split(address).0.parse::<IpAddr>() {
        Ok(ip) if !ip.is_loopback() => {
            let setting = format!("addresses {{ grpc_tls = \"{ip}\" }}");
            told.step("", setting, "must be in its configuration")
        }
        _ => told,
    }
}

fn no_answer(address: &str, there: &str) -> Told {
    let (host, port) = split(address);
    Told::new(format!("no response from {address}"))
        .detail("The connection timed out: the host is down, or a firewall between the clusters drops the packets.")
        .step(there, "consul members", "is the server running?")
        .step("From here:", format!("nc -vz -w 5 {} {}", quoted(host), quoted(port)), "tests TCP connectivity")
}

/// Appends the steps to delete or re-establish a peering that has ended.
fn again(told: Told, known: &Known<'_>) -> Told {
    let Known { peer, own_name, .. } = known;
    let there = format!("on {peer}");
    told.step("To remove it:", known.here("delete"), "")
        .step_at(
            "To peer again:",
            &there,
            format!("{} -name {own_name} > token", known.there("generate-token")),
        )
        .step_at("", "here", known.here("establish") + " -peering-token @token")
}

fn served_after_the_end(known: &Known<'_>) -> String {
    match known.imported.len() {
        0 => "No services imported from it are served here.".to_owned(),
        _ => {
            let names = known.imported.iter().map(|service| &*service.name);
            format!("Services imported from it are still served here: {}.", listed(names))
        }
    }
}

/// Splits an address into host and port, stripping IPv6 brackets.
fn split(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "8503"));
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

/// Formats a timestamp to the minute: `2026-12-20 15:57 UTC`.
fn minute(at: Timestamp) -> String {
    let text = at.to_string();
    let part = |range| text.get(range).unwrap_or_default();
    format!("{} {} UTC", part(0..10), part(11..16))
}

/// Formats an approximate duration: `2 days`, `3 h`, `12 min`.
fn rounded(millis: u64) -> String {
    let minutes = (millis / 1_000 + 30) / 60;
    match minutes {
        0..2 => Elapsed(millis).to_string(),
        2..90 => format!("{minutes} min"),
        90..2_160 => format!("{} h", (minutes + 30) / 60),
        _ => format!("{} days", (minutes + 720) / 1_440),
    }
}
