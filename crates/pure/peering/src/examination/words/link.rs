//! What is said of a connection that does not stand.

use std::net::IpAddr;

use model::{Elapsed, Timestamp, peering::Finding};
use syntax::shell::quoted;

use super::{Known, Told, count, listed};

/// Several findings, of which the first is the reason: the others may be about further addresses.
pub(super) fn of(each: impl Iterator<Item = Told>) -> Told {
    let mut all = Told::default();
    for told in each {
        if all.summary.is_empty() {
            all = told;
        } else {
            // Two addresses of one server may have the same fault.
            if !told.summary.is_empty() && told.summary != all.summary {
                all.details.push(format!("Also, {}.", told.summary));
            }
            all = all.with(Told { summary: String::new(), ..told });
        }
    }
    all
}

/// What readers of the peer's services get meanwhile.
pub(super) fn still_served(known: &Known<'_>) -> Option<String> {
    let names = known.imported.iter().map(|service| &*service.name);
    let number = names.len();
    if number == 0 {
        return None;
    }
    let are = if number == 1 { "is" } else { "are" };
    let it = if number == 1 { "it was" } else { "they were" };
    let age = known.freshness.map(|fresh| fresh.age_millis(known.now).cast_unsigned());
    let when = age
        .map_or_else(|| "when it was last heard".to_owned(), |age| format!("{} ago", Elapsed(age)));
    Some(format!(
        "Until it is back, {} {are} served as {it} {when}: {}.",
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
                .detail("This machine knows no way to that address, or something on the way refuses it.")
                .step("From here:", format!("ip route get {}", quoted(host)), "which way is taken?")
        }
        Finding::NoSuchHost { address, reason } => {
            let (host, _) = split(address);
            Told::new(format!("{host} is no address that can be found ({reason})"))
                .detail(format!("A token of {peer} or an operator gave the address {address}."))
                .step("From here:", format!("getent hosts {}", quoted(host)), "does the name lead anywhere?")
        }
        Finding::ClocksDiffer { address, begins, here } => {
            let apart = begins.0.saturating_sub(here.0).max(0).cast_unsigned() / 1_000_000;
            Told::new(format!("the clocks differ by about {}", rounded(apart)))
                .detail(format!(
                    "The certificate of {address} begins on {}; here it is {}.",
                    minute(*begins),
                    minute(*here)
                ))
                .detail("One of the two clocks is wrong. When it is right, the connection comes back within minutes.")
                .step("Look at both:", "timedatectl", "")
        }
        Finding::CertificateEnded { address, ended, here } => {
            Told::new(format!("the certificate of {address} has ended"))
                .detail(format!("It ended on {}; here it is {}.", minute(*ended), minute(*here)))
                .detail("A server renews it long before: one of the two clocks is wrong, or that server cannot work.")
                .step("Look at both:", "timedatectl", "")
                .step(&there, "consul members", "does the server run?")
        }
        Finding::Stranger { address, reason } => again(
            Told::new(format!("the server at {address} is not {peer}"))
                .detail(format!("Its certificate is not one of {peer} ({reason}):"))
                .detail(format!("another cluster listens there, or {peer} was set up anew.")),
            known,
        ),
        Finding::Starting { address } => {
            Told::new(format!("the server at {address} has just started"))
                .detail("It has no certificate yet, which takes a moment.")
        }
        Finding::NoPeerThere { address, reason } => {
            Told::new(format!("{address} does not speak as a server for peers does"))
                .detail(format!("It said: {reason}."))
                .detail("Something else listens there. The port for peers is ports.grpc_tls, 8503 by default.")
                .step(&there, "consul peering generate-token -name x", "a token names the right one")
        }
        Finding::Forgotten { .. } => again(
            Told::new(format!("{peer} no longer knows this peering"))
                .detail("It answers, but the peering was deleted there while this server was away, or an older")
                .detail("backup was restored.")
                .detail(served_after_the_end(known)),
            known,
        ),
        Finding::DeletedThere => {
            again(Told::new(format!("{peer} has deleted this peering")), known)
        }
        Finding::Superseded { .. } => again(
            Told::new(format!("{peer} does not take the secret of this cluster any more"))
                .detail("A newer token of this peering was used by another cluster, which has its place now."),
            known,
        ),
        Finding::Refused { address, reason } => Told::new(format!("{peer} refuses: {reason}"))
            .detail(format!("Its server answers at {address}."))
            .step(&there, known.there("doctor"), "what does it say?"),
        Finding::Lost { address, reason } => {
            Told::new(format!("no stream with {address} lasts: {reason}"))
                .detail("Its server can be reached, but the stream cannot begin, or breaks at once.")
                .step("Here:", "consul monitor -log-level=debug", "what happens when it is dialed?")
                .step(&there, known.there("doctor"), "what does it say?")
        }
        Finding::Away => Told::new(format!("{peer} is away"))
            .detail("It dials this cluster, not the other way round: what stops it is known there.")
            .step(&there, known.there("doctor"), "why does it not come?"),
        Finding::Silent => Told::new(format!("nothing comes from {peer}, though the stream stands"))
            .detail("Its server hangs, or packets vanish on the way. After two minutes of silence the stream")
            .detail("is given up.")
            .step(&there, "consul members", "does the server answer?"),
        Finding::TokenUnused => {
            let establish =
                format!("consul peering establish -name {} -peering-token @token", known.own_name);
            Told::new("the other cluster has not used its token yet".to_owned())
                .step("On the other cluster:", establish, "")
                .step("If it is lost:", known.here("generate-token"), "")
        }
        Finding::OwnAddresses { reason } => {
            Told::default().detail(format!("Unless external addresses were given, {reason}."))
        }
        Finding::DeletedHere => {
            Told::new("it was deleted here, and what came from it is being removed".to_owned())
        }
        _ => Told::new("this version has no words for what was found".to_owned()),
    }
}

fn nobody_listens(address: &str, there: &str) -> Told {
    let told = Told::new(format!("nobody listens at {address} (connection refused)"))
        .detail("Its machine answers, its port does not: the server is stopped, or it listens on another address.")
        .step(there, "consul members", "does the server run?");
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
    Told::new(format!("nothing answers at {address}"))
        .detail("What is sent there gets lost: its machine is off, or a firewall between the clusters drops it.")
        .step(there, "consul members", "does the server run?")
        .step("From here:", format!("nc -vz -w 5 {} {}", quoted(host), quoted(port)), "does anything get through?")
}

/// How to end a peering that is over, or to begin anew.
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
        0 => "Nothing that came from it is served here.".to_owned(),
        _ => {
            let names = known.imported.iter().map(|service| &*service.name);
            format!("What came from it is still served here: {}.", listed(names))
        }
    }
}

/// Host and port, without the brackets of IPv6.
fn split(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "8503"));
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

/// `2026-12-20 15:57 UTC`.
fn minute(at: Timestamp) -> String {
    let text = at.to_string();
    let part = |range| text.get(range).unwrap_or_default();
    format!("{} {} UTC", part(0..10), part(11..16))
}

/// As exact as anybody wants it: `2 days`, `3 h`, `12 min`.
fn rounded(millis: u64) -> String {
    let minutes = (millis / 1_000 + 30) / 60;
    match minutes {
        0..2 => Elapsed(millis).to_string(),
        2..90 => format!("{minutes} min"),
        90..2_160 => format!("{} h", (minutes + 30) / 60),
        _ => format!("{} days", (minutes + 720) / 1_440),
    }
}
