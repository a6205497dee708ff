//! Dials the applications behind sidecars on this machine, which health checks may not cover.

use std::{io::ErrorKind, net::SocketAddr, time::Duration};

use connector::tls_probe::{Reaction, probe};
use futures_util::future::join_all;
use raft::rt;
use troubleshoot::destination::{Facts, Host};

use crate::links::PeerDial;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Opens and closes a connection to each application on `host`, and records the results.
pub async fn dial_local_applications(facts: &mut Facts, host: &Host) {
    dial_applications(facts, host, &PeerDial::default()).await;
}

pub(crate) async fn dial_applications(facts: &mut Facts, host: &Host, dial: &PeerDial) {
    let addresses = facts.applications_on(host);
    let results = join_all(addresses.iter().map(|address| is_accepted(dial, *address))).await;
    let mut refused = Vec::new();
    for (address, result) in addresses.into_iter().zip(results) {
        if let Some(is_accepted) = result {
            facts.record_dial(host, address, is_accepted);
        }
        if result == Some(false) && address.ip().is_loopback() && address.ip() != host.address {
            refused.push(address);
        }
    }
    let at_node =
        refused.iter().map(|it| is_accepted(dial, SocketAddr::new(host.address, it.port())));
    let results = join_all(at_node).await;
    for (address, _) in refused.into_iter().zip(results).filter(|(_, it)| *it == Some(true)) {
        facts.record_listener_at_node_address(host, address);
    }
    if facts.may_expect_tls() {
        let addresses = facts.applications_on(host);
        let results = join_all(addresses.iter().map(|address| speaks_tls(dial, *address))).await;
        for (address, _) in addresses.into_iter().zip(results).filter(|(_, is_tls)| *is_tls) {
            facts.record_tls(host, address);
        }
    }
}

async fn speaks_tls(dial: &PeerDial, address: SocketAddr) -> bool {
    let Ok(hello) = pki::client_hello("") else { return false };
    let ip = address.ip().to_string();
    let connecting = dial.connect(&ip, address.port());
    matches!(Box::pin(probe(connecting, &hello, CONNECT_TIMEOUT / 2)).await, Reaction::Tls)
}

/// Returns `None` for a failure that says nothing about the application.
async fn is_accepted(dial: &PeerDial, address: SocketAddr) -> Option<bool> {
    let ip = address.ip().to_string();
    let connecting = dial.connect(&ip, address.port());
    match rt::timeout_at(rt::now() + CONNECT_TIMEOUT, connecting).await.ok()? {
        Ok(_) => Some(true),
        Err(error) => (error.kind() == ErrorKind::ConnectionRefused).then_some(false),
    }
}
