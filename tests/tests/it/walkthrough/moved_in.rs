//! Runs the walkthrough with the first cluster restored from a Consul snapshot.

use std::net::{Ipv4Addr, TcpListener};

use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::project;

use super::{assert_page_passes, read_page};

/// A sample snapshot archive from the state store's tests.
struct Archive {
    name: &'static str,
    datacenter: &'static str,
    /// Node name of the only server in the snapshot.
    server: &'static str,
    peers: &'static [&'static str],
    /// Loopback port that the restored cluster dials, if it is a dialer.
    dial_port: Option<u16>,
}

const ACCEPTOR_ARCHIVE: Archive = Archive {
    name: "",
    datacenter: "amber",
    server: "one",
    peers: &["basalt", "unused"],
    dial_port: None,
};
const DIALER_ARCHIVE: Archive =
    Archive { name: "", datacenter: "basalt", server: "two", peers: &["amber"], dial_port: None };

#[test]
#[ignore = "release: repetitions"]
fn passes_after_restoring_1_16_acceptor() {
    assert_passes_after_restore(&Archive { name: "1.16-accepts", ..ACCEPTOR_ARCHIVE });
}

#[test]
fn passes_after_restoring_1_16_dialer() {
    assert_passes_after_restore(&Archive {
        name: "1.16-dials",
        dial_port: Some(30_405),
        ..DIALER_ARCHIVE
    });
}

#[test]
fn passes_after_restoring_1_22_acceptor() {
    assert_passes_after_restore(&Archive { name: "1.22-accepts", ..ACCEPTOR_ARCHIVE });
}

#[test]
#[ignore = "release: repetitions"]
fn passes_after_restoring_1_22_dialer() {
    assert_passes_after_restore(&Archive {
        name: "1.22-dials",
        dial_port: Some(24_505),
        ..DIALER_ARCHIVE
    });
}

fn assert_passes_after_restore(archive: &Archive) {
    // Hold the port so that the restored cluster cannot dial an unrelated process.
    let _peer = archive.dial_port.map(|port| {
        let listener = poll::until(WAIT_TIMEOUT, || TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
        listener.unwrap_or_else(|error| panic!("port {port}: {error}"))
    });
    let migration_section = migration_section(archive);
    let mut page = read_page();
    for (from, to) in [
        // The restored cluster keeps the snapshot's datacenter name, so remove `dc1` from the
        // randomized names.
        (" dc1 dc2 ", " dc2 "),
        ("datacenter = \"dc1\"", &format!("datacenter = {:?}", archive.datacenter)),
        ("## Register a service on each side\n", &migration_section),
        // The snapshot contains services that the walkthrough's expected output does not list.
        (
            "```text\nbackend-service\nbackend-service-sidecar-proxy\nconsul\n```",
            "```text\n…\nbackend-service\nbackend-service-sidecar-proxy\nconsul\n…\n```",
        ),
    ] {
        assert_eq!(
            page.matches(from).count(),
            1,
            "{from:?} should occur exactly once in the walkthrough"
        );
        page = page.replace(from, to);
    }
    assert_page_passes(page);
}

/// Returns a walkthrough section that restores the snapshot and then removes the snapshot's server,
/// services and peerings.
fn migration_section(archive: &Archive) -> String {
    let path = format!("crates/pure/state/tests/archives/{}.snap", archive.name);
    let path = project::path(path);
    let mut steps = vec![
        (format!("consul snapshot restore '{}'", path.display()), "Restored snapshot".to_owned()),
        (format!("consul force-leave {}", archive.server), String::new()),
    ];
    steps.extend(archive.peers.iter().map(|peer| {
        let output = format!("Successfully submitted peering connection, {peer}, for deletion");
        (format!("consul peering delete -name {peer}"), output)
    }));
    steps.push(("consul peering list".to_owned(), "There are no peering connections.".to_owned()));
    let block = |(command, output): (String, String)| {
        let within = if command.ends_with("list") { "<!-- expect within 60s -->\n" } else { "" };
        format!("**Terminal 1**\n\n```sh\n{command}\n```\n\n```text\n{output}\n```\n{within}\n")
    };
    let blocks: String = steps.into_iter().map(block).collect();
    format!("## Move in\n\n{blocks}## Register a service on each side\n")
}
