//! The steps that every case takes: check a working mesh, cause the event, and check it again.

use std::path::Path;
use std::time::Instant;

use product_tests::mesh::{self, ClusterSpec, MeshCluster};
use product_tests::scratch::Scratch;
use product_tests::{binary, prerequisite, print_notice};
use serde_json::json;

use super::case::{AgentKind, Ca, Case, Certificate, Event, Peer, Sidecar};
use super::hosts::{CLIENT, Hosts, SERVER, ours};
use super::workloads::{Open, Workloads};
use crate::ecosystem::vault::server::Vault;
use crate::faults::report::wait_until_healthy_except;

/// The steps that a case has begun, which are printed if it fails.
struct Steps {
    started: Instant,
    lines: Vec<String>,
}

impl Steps {
    fn begin(&mut self, step: &str) {
        self.lines.push(format!("{:6.1} s  {step}", self.started.elapsed().as_secs_f64()));
    }
}

impl Drop for Steps {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_notice(&format!("The last of these steps failed:\n{}", self.lines.join("\n")));
        }
    }
}

pub(super) fn run(case: Case) {
    // Skip before the hosts exist, because any panic makes them keep their files.
    if case.sidecar == Sidecar::Envoy {
        mesh::envoy::binary();
    }
    if case.event == Event::Rotation {
        prerequisite::program("openssl");
    }
    let mut steps = Steps { started: Instant::now(), lines: Vec::new() };
    steps.begin("start the clusters and proxies");
    let mut system = System::start(case);
    steps.begin("check the calls, the health and the diagnosis before the event");
    system.change_intentions(Open::Db);
    system.check_health_and_diagnosis(&[]);

    steps.begin(&format!("cause the event: {:?}", case.event));
    system.cause_event();
    system.east.wait_until_ready();
    steps.begin("check the calls under the intentions from before the event");
    // A restore changes the intentions, so its denials need time to arrive.
    if case.event != Event::Restore {
        system.workloads.assert_still_denied(Open::Db);
    }
    system.workloads.wait_for_calls(&system.east.cluster, Open::Db);
    steps.begin("exchange the allowed and the denied calls");
    system.change_intentions(Open::Web);
    steps.begin("check the health and the diagnosis after the event");
    // The denial of calls that recently succeeded counts as a fault.
    let denials = ["inbound.denied", "intention.denied", "intention.missing", "traffic.ended"];
    system.check_health_and_diagnosis(&denials);
    system.workloads.assert_no_rejections();
    steps.begin("kill a sidecar");
    system.workloads.check_dead_sidecar(&system.east.cluster);
    steps.begin("check the decoys");
    system.workloads.decoys.assert_unused(&system.east.cluster, &system.west);
}

struct System {
    case: Case,
    workloads: Workloads,
    east: Hosts,
    west: MeshCluster,
    vault: Option<Vault>,
}

impl System {
    fn start(case: Case) -> Self {
        let scratch = Scratch::new("pairwise").unwrap();
        let vault = (case.ca == Ca::Vault).then(|| Vault::start(&scratch));
        let mut east = Hosts::start(&scratch, case, vault.as_ref());
        let program = match case.peer {
            Peer::Ours => ours(),
            Peer::LastRelease => binary::last_release(),
            Peer::Consul => binary::oracle(),
        };
        let west = ClusterSpec::new("west").with_binary(&program);
        let west = west.with_hcl("disable_update_check = true").start(&scratch);
        let workloads = Workloads::start(case, &mut east.cluster, &west);
        Self { case, workloads, east, west, vault }
    }

    fn change_intentions(&self, open: Open) {
        self.workloads.set_intentions(&self.east.cluster, open);
        self.workloads.wait_for_calls(&self.east.cluster, open);
    }

    fn check_health_and_diagnosis(&self, expected: &[&str]) {
        self.workloads.check_health(&self.east.cluster, &self.west);
        let server = self.east.cluster.datacenter.agent(SERVER);
        if server.spec.binary == ours() {
            // Consul's client agents report neither their proxies nor their calls.
            let is_ours = self.case.agent == AgentKind::Ours;
            let gaps: &[&str] = if is_ours { &[] } else { &["mesh.not-checked"] };
            wait_until_healthy_except(server, "doctor", &[gaps, expected].concat())
                .unwrap_or_else(|report| panic!("{report}"));
        } else {
            // Consul's servers cannot run `doctor`.
            mesh::wait("`migrate check` passes", || self.east.check_migration());
        }
    }

    fn cause_event(&mut self) {
        let has_our_agent = self.case.agent == AgentKind::Ours;
        match self.case.event {
            Event::Restart => {
                let specs = self.east.cluster.datacenter.specs.clone();
                specs.values().rev().for_each(|spec| self.east.restart(&spec.node, &spec.binary));
            }
            Event::Rotation => self.rotate_ca(),
            Event::Restore => {
                self.snapshot("save");
                self.change_intentions(Open::Web);
                self.snapshot("restore");
            }
            Event::Migration => {
                self.east.migrate();
                if has_our_agent {
                    self.replace_agent(&ours());
                }
            }
            Event::Rollback => {
                if self.case.certificate == Certificate::Join {
                    self.east.remove_own_settings();
                }
                if has_our_agent {
                    self.replace_agent(&binary::oracle());
                }
                self.east.roll_back(&self.west);
            }
        }
    }

    fn rotate_ca(&self) {
        let east = &self.east.cluster;
        let key = json!({"PrivateKeyType": "ec", "PrivateKeyBits": 384});
        let provider = match &self.vault {
            Some(vault) => {
                vault.provider(&json!({"Token": vault.root_token, "RootPKIPath": "new"}))
            }
            None => json!({"Provider": "consul", "Config": key}),
        };
        self.workloads.renew_after(east, || {
            east.request("PUT", "/v1/connect/ca/configuration", &provider);
        });
    }

    fn snapshot(&self, verb: &str) {
        let output = self.east.cluster.agent().cli(&["snapshot", verb, "east.snap"]).unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn replace_agent(&mut self, program: &Path) {
        self.east.restart(CLIENT, program);
        self.east.wait_until_ready();
        self.workloads.replace_built_in_proxies(&self.east.cluster);
    }
}
