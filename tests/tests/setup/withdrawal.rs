//! Tries each way to withdraw access against each credential, on each path that accepts it.
//!
//! A test copies the credentials of one column of the `table`, and shows that all their `probes`
//! succeed. After the withdrawal, each must fail, or else be named in the command's output. A
//! bystander with equal credentials must keep working, which also shows that a probe fails for its
//! credential and not for an outage.

pub(crate) mod clients;
mod clusters;
mod probes;
mod table;

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host, TIMEOUT};
use product_tests::poll;
use serde_json::Value;

use self::clients::{Outcome, require};
use self::clusters::{Clusters, disconnect, power_off, power_on, request};
use self::probes::{Holder, Probe};
use self::table::{Access, Cell, Withdrawal};

const REMOVE: &str = "consul cluster remove -force";

/// The circumstances of a withdrawal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Normal,
    /// The host's agent has stopped, but its sidecar runs.
    AgentStopped,
    HostPartitioned,
    /// The bystander with its proxy, and the peer, are unreachable.
    OthersPartitioned,
    ServerDown,
    /// The leader is killed as soon as it has committed the removal.
    Interrupted,
    /// The other side ends the peering.
    ByPeer,
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    withdrawal: Withdrawal,
    condition: Condition,
    has_envoy: bool,
    /// `true` to probe again after a restart, an election and the restore of an older snapshot.
    is_repeated: bool,
}

impl Scenario {
    const fn servers(self) -> usize {
        let loses_server = matches!(self.condition, Condition::ServerDown | Condition::Interrupted);
        if self.is_repeated || loses_server { 3 } else { 1 }
    }
}

/// Declares a test for the gate, and a repetition with Envoy and three servers for the release.
macro_rules! scenarios {
    ($($(#[$tier:meta])* $name:ident: $withdrawal:ident, $condition:ident, $has_envoy:literal;)*) => {
        $(mod $name {
            use super::*;

            const ONCE: Scenario = Scenario {
                withdrawal: Withdrawal::$withdrawal,
                condition: Condition::$condition,
                has_envoy: $has_envoy,
                is_repeated: false,
            };

            #[test]
            $(#[$tier])*
            fn ends_access_or_reports_it() {
                run(ONCE);
            }

            #[test]
            #[ignore = "release: repetitions"]
            fn outlasts_a_restart_an_election_and_a_restore() {
                run(Scenario { has_envoy: true, is_repeated: true, ..ONCE });
            }
        })*
    };
}

scenarios! {
    remove_running_client: RemoveClient, Normal, false;
    remove_stopped_client: RemoveClient, AgentStopped, true;
    remove_gateway: RemoveGateway, Normal, false;
    remove_server: RemoveServer, Normal, false;
    leave: Leave, Normal, false;
    uninstall: Uninstall, Normal, false;
    rotate_tokens: Rotate, Normal, false;
    delete_tokens: DeleteToken, Normal, false;
    revoke_join_token: RevokeJoinToken, Normal, false;
    end_peering: EndPeering, Normal, false;
    end_shared_peering_by_peer: EndSharedPeering, ByPeer, false;
    #[ignore = "release: repetitions"]
    end_peering_by_peer: EndPeering, ByPeer, false;
    #[ignore = "release: repetitions"]
    end_shared_peering: EndSharedPeering, Normal, false;
    #[ignore = "release: repetitions"]
    remove_partitioned_client: RemoveClient, HostPartitioned, false;
    #[ignore = "release: repetitions"]
    remove_while_proxy_and_peer_are_unreachable: RemoveClient, OthersPartitioned, false;
    #[ignore = "release: repetitions"]
    remove_server_while_another_is_down: RemoveServer, ServerDown, false;
    #[ignore = "release: repetitions"]
    remove_server_and_lose_the_leader: RemoveServer, Interrupted, false;
}

/// A cell, with the probes of the credential that was copied before the withdrawal.
struct Row<'c> {
    access: Access,
    cell: Cell,
    probes: Vec<Probe<'c>>,
}

#[track_caller]
fn wait<T>(what: &str, attempt: impl FnMut() -> Outcome<T>) -> T {
    match poll::until(TIMEOUT, attempt) {
        Ok(value) => value,
        Err(error) => panic!("{what}: {error}"),
    }
}

#[track_caller]
fn wait_for_probes<'c>(clusters: &'c Clusters, host: &'c Host, access: Access) -> Vec<Probe<'c>> {
    let holder = Holder { clusters, host };
    wait(&format!("{access:?} of {} must work", host.name), || holder.working_probes(access))
}

fn run(scenario: Scenario) {
    let Scenario { withdrawal, condition, .. } = scenario;
    let cells = table::column(withdrawal);
    hosts::test(|network| {
        let clusters = &Clusters::start(network, scenario);
        let mut rows = Vec::new();
        for (access, cell) in cells {
            let probes = wait_for_probes(clusters, &clusters.withdrawn, access);
            rows.push(Row { access, cell, probes });
        }
        let undisturbed = matches!(condition, Condition::Normal | Condition::AgentStopped);
        let mut spared = Vec::new();
        if withdrawal.is_removal() && undisturbed {
            spared = wait_for_probes(clusters, &clusters.bystander, Access::OpenTcp);
            // Envoy can only drain the connections of all callers.
            spared.retain(|probe| !probe.label.contains("envoy"));
        }
        clusters.east.ok("consul snapshot save before.snap");

        let mut reports = vec![withdraw(clusters, scenario, &rows)];
        if withdrawal.is_removal() && undisturbed {
            assert_ended_at_once(&rows);
        }
        verify(clusters, withdrawal, &rows);
        if withdrawal.is_removal() {
            reports.push(clusters.east.eventually(&format!("{REMOVE} withdrawn 2>&1"), ""));
        }
        for (report, row) in reports.iter().flat_map(|it| rows.iter().map(move |row| (it, row))) {
            if let Cell::Survives(text) = row.cell {
                let is_reported = report.to_lowercase().contains(text);
                assert!(is_reported, "{:?} survives, unreported:\n{report}", row.access);
            }
        }
        spared.iter().try_for_each(Probe::attempt).unwrap();
        if scenario.is_repeated {
            repeat(clusters, withdrawal, rows);
        }
    });
}

/// Takes the access back, and returns what the operator is told.
fn withdraw(clusters: &Clusters, scenario: Scenario, rows: &[Row<'_>]) -> String {
    let Clusters { east, west, withdrawn, .. } = clusters;
    let command = |host: &Host, line: &str| host.ok(&format!("consul {line} 2>&1"));
    match scenario.withdrawal {
        Withdrawal::RemoveClient | Withdrawal::RemoveGateway | Withdrawal::RemoveServer => {
            remove(clusters, scenario.condition, rows)
        }
        Withdrawal::Leave => {
            let report = command(withdrawn, "cluster leave");
            // These hosts have no systemd, through which the command would stop the sidecar.
            withdrawn.kill();
            report
        }
        Withdrawal::Uninstall => command(withdrawn, "connect uninstall web"),
        Withdrawal::Rotate => command(east, "cluster rotate-tokens withdrawn"),
        Withdrawal::DeleteToken => {
            let tokens = request(east, "GET", "/v1/acl/tokens", &Value::Null).unwrap();
            let mut report = String::new();
            for token in tokens.as_array().unwrap() {
                if token["Description"].as_str().unwrap().ends_with("on node withdrawn") {
                    let line = format!("acl token delete -accessor-id {}", token["AccessorID"]);
                    report = command(east, &line);
                }
            }
            report
        }
        Withdrawal::RevokeJoinToken => {
            command(east, &format!("cluster token revoke {}", withdrawn.ok("cat join.token")))
        }
        Withdrawal::EndPeering | Withdrawal::EndSharedPeering => {
            if scenario.condition == Condition::ByPeer {
                command(west, "peering delete -name east");
            } else {
                command(east, "peering delete -name west");
            }
            // The operator of `east` may have run no command, so the diagnosis must tell.
            if scenario.withdrawal == Withdrawal::EndSharedPeering {
                east.wait_for_finding(DOCTOR, 0, "peering.former-shared-ca", "a peer until");
            }
            east.eventually("consul doctor", "")
        }
    }
}

/// Removes the host under a fault, and then repairs the fault.
fn remove(clusters: &Clusters, condition: Condition, rows: &[Row<'_>]) -> String {
    let Clusters { east, west, withdrawn, bystander, followers, .. } = clusters;
    let remove = |flags: &str| format!("{REMOVE} {flags} withdrawn 2>&1");
    match condition {
        Condition::Normal | Condition::ByPeer => east.ok(&remove("")),
        Condition::AgentStopped => {
            withdrawn.jobs()[0].interrupt();
            east.ok("consul cluster remove withdrawn 2>&1")
        }
        Condition::HostPartitioned => {
            disconnect(withdrawn);
            let report = east.ok(&remove(""));
            withdrawn.unblock_all();
            // The agent learns of its removal when it reaches a server again, and exits.
            withdrawn.jobs()[0].wait();
            report
        }
        Condition::OthersPartitioned => {
            disconnect(bystander);
            west.iptables(&format!("-A INPUT -s {} -j DROP", east.address));
            for follower in followers {
                west.iptables(&format!("-A INPUT -s {} -j DROP", follower.address));
            }
            let report = east.fails(&remove("-strict -wait 5s"));
            assert!(report.contains("bystander") && report.contains("west"), "{report}");
            let at_peer = rows.iter().find(|row| row.access == Access::NewPeerCall).unwrap();
            at_peer.probes.iter().try_for_each(Probe::attempt).expect("the gap is real");
            bystander.unblock_all();
            west.unblock_all();
            report
        }
        Condition::ServerDown => {
            let absent = &followers[0];
            let commands = power_off(absent);
            let report = east.run(&remove("-wait 5s")).text();
            assert!(report.contains(&absent.name), "{report}");
            // The removed server returns while the rotation of the agent CA waits.
            restart_withdrawn(withdrawn);
            power_on(&[(absent, commands)]);
            report
        }
        Condition::Interrupted => {
            let path = "/v1/cluster/host/withdrawn?force=true";
            request(east, "DELETE", path, &Value::Null).unwrap();
            power_on(&[(east, power_off(east))]);
            east.eventually(&remove(""), "")
        }
    }
}

fn restart_withdrawn(host: &Host) {
    host.kill();
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()));
}

/// Checks that `remove` has not returned before the things that it waits for were done.
fn assert_ended_at_once(rows: &[Row<'_>]) {
    let awaited =
        [Access::NewCall, Access::GatewayCertificate, Access::ServerCertificate, Access::GossipKey];
    for Row { access, probes, .. } in rows.iter().filter(|row| awaited.contains(&row.access)) {
        for probe in probes {
            assert!(probe.attempt().is_err(), "{access:?} still works at {}", probe.label);
        }
    }
}

fn verify(clusters: &Clusters, withdrawal: Withdrawal, rows: &[Row<'_>]) {
    let await_ends = || {
        for Row { access, probes, .. } in rows.iter().filter(|row| row.cell == Cell::Ends) {
            for probe in probes {
                let what = format!("{access:?} must end");
                wait(&what, || require(probe.attempt().is_err(), &probe.label));
            }
        }
    };
    await_ends();
    let mut expected: Vec<Access> = rows.iter().map(|row| row.access).collect();
    if withdrawal.ends_peering() {
        expected = vec![Access::NewCall, Access::Discovery];
    }
    for access in expected {
        wait_for_probes(clusters, &clusters.bystander, access);
        if withdrawal == Withdrawal::Rotate {
            wait_for_probes(clusters, &clusters.withdrawn, access);
        }
    }

    // Every path is now known to work, so that a failure can be due only to the credential.
    for Row { access, cell, probes } in rows {
        for probe in probes {
            if *cell == Cell::Ends {
                assert!(probe.attempt().is_err(), "{access:?} works again at {}", probe.label);
            } else {
                wait(&format!("{access:?} must survive"), || probe.attempt());
            }
        }
    }
    let peers = clusters.east.ok("consul operator raft list-peers");
    assert!(!peers.contains("withdrawn"), "{peers}");
}

fn repeat(clusters: &Clusters, withdrawal: Withdrawal, mut rows: Vec<Row<'_>>) {
    let east = &clusters.east;
    rows.retain(|row| row.cell == Cell::Ends && !row.probes.iter().any(|probe| probe.is_open));

    let hosts = clusters.servers().chain([&clusters.bystander, &clusters.west]);
    let mut hosts: Vec<_> = hosts.map(|host| (host, power_off(host))).collect();
    hosts.retain(|(_, commands)| !commands.is_empty());
    power_on(&hosts);
    if withdrawal.is_removal() {
        restart_withdrawn(&clusters.withdrawn);
    }
    verify(clusters, withdrawal, &rows);

    east.eventually("consul operator raft transfer-leader", "");
    verify(clusters, withdrawal, &rows);

    // A restore brings back peerings and the tokens that were created by hand, and deletes the
    // bystander's join token.
    if withdrawal.ends_peering() {
        return;
    }
    east.ok("consul snapshot restore before.snap");
    if withdrawal == Withdrawal::RevokeJoinToken {
        assert!(rows.iter().flat_map(|row| &row.probes).all(|probe| probe.attempt().is_err()));
        return;
    }
    rows.retain(|row| row.access != Access::ManualToken);
    verify(clusters, withdrawal, &rows);
}
