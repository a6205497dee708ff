//! Randomized scenario of catalog changes, export changes, peering operations and network faults.

use model::catalog::{Deregistration, Registration};
use model::{HealthCheck, Node, NodeService, Scope, Str};
use serde_json::{Value, json};
use state::Command;

use crate::rng::SplitMix64;
use crate::side::parse_command;
use crate::simulation::{Defect, Simulation};

const NODES: &[&str] = &["alpha", "beta", "Gamma", "gamma"];
const SERVICES: &[&str] = &["web", "Web", "API", "db", "web-sidecar-proxy"];
const NAMESPACES: &[&str] = &["default", "default", "team"];
const STATUSES: &[&str] = &["passing", "passing", "warning", "critical"];

/// Default number of steps in a scenario.
pub(crate) const DEFAULT_STEPS: u64 = 32;

/// Parameters of a randomized scenario.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) steps: u64,
    /// Defect to inject halfway through the scenario.
    pub(crate) defect: Option<Defect>,
}

impl Simulation {
    /// Runs a scenario, heals the network, waits for quiescence and checks the invariants.
    ///
    /// # Errors
    /// Describes the violated invariant, or the failure to reach quiescence.
    pub(crate) fn run_scenario(&mut self, scenario: Scenario) -> Result<(), String> {
        for step in 0..scenario.steps {
            if step == scenario.steps / 2 {
                self.inject_defect(scenario.defect);
            }
            // Some scenarios stop injecting faults early, so that a reconnect cannot mask lost
            // updates.
            let no_faults = self.last_number.is_multiple_of(3) && step > scenario.steps / 2;
            self.run_random_step(no_faults);
            let pause = match self.rng.below(20) {
                0..=6 => 0,
                7..=14 => self.rng.below(60),
                15..=18 => self.rng.below(3_000),
                _ => self.rng.below(100_000),
            };
            let until = self.now + pause;
            self.run_until(until);
        }
        self.log_trace(|_| "the network heals".to_owned());
        self.heal_network();
        self.import_failure_odds = None;
        self.run_until_quiet(1_200_000)?;
        self.check_invariants()
    }

    fn inject_defect(&mut self, defect: Option<Defect>) {
        self.defect = defect.filter(|defect| *defect != Defect::SkipUnexport);
        self.sides[0].skip_unexport = defect == Some(Defect::SkipUnexport);
    }

    pub(crate) fn run_random_step(&mut self, no_faults: bool) {
        let side = self.rng.pick_side();
        match self.rng.below(100) {
            0..=61 => self.mutate_catalog(side),
            62..=75 => self.mutate_exports(side),
            76..=93 if !no_faults => self.inject_random_fault(side),
            94..=99 if !no_faults => self.run_random_peering_operation(side),
            _ => self.mutate_catalog(side),
        }
    }

    fn run_random_peering_operation(&mut self, side: usize) {
        match self.rng.below(6) {
            0..=2 => self.delete_peering(side),
            3 | 4 => self.establish_peering(),
            _ => {
                self.delete_peering(0);
                self.delete_peering(1);
                self.operator.dialer = 1 - self.operator.dialer;
            }
        }
    }

    fn inject_random_fault(&mut self, side: usize) {
        let now = self.now;
        let duration = match self.rng.below(3) {
            0 => self.rng.below(500),
            1 => self.rng.below(20_000),
            _ => self.rng.below(140_000),
        };
        let kind = self.rng.below(10);
        self.log_trace(|_| format!("side {side}: fault {kind} for {duration} ms"));
        match kind {
            0..=2 => self.stall(side, now + duration.min(30_000)),
            3 => self.partition(side),
            4 => [0, 1].into_iter().for_each(|side| self.partition(side)),
            5 => self.heal_network(),
            6 => self.reset_connections(),
            7 => self.crash(side, now + duration, false),
            8 => self.crash(side, now + duration, true),
            _ => {
                self.import_failure_odds =
                    if self.import_failure_odds.is_some() { None } else { Some(4) }
            }
        }
    }

    fn write_local(&mut self, side: usize, command: Command) {
        self.log_trace(|_| format!("side {side}: {command:?}").chars().take(300).collect());
        let now = self.now;
        self.sides[side].local_write(command, now);
        self.last_activity = now;
    }

    fn mutate_catalog(&mut self, side: usize) {
        let partition = self.sides[side].partition.clone();
        let datacenter = self.sides[side].datacenter.clone();
        let rng = &mut self.rng;
        let command = match rng.below(14) {
            0..=6 => random_service_registration(rng, &partition, &datacenter),
            7 => random_gateway_registration(rng, &partition, &datacenter),
            8 => random_proxy_registration(rng, &partition, &datacenter),
            9 => random_node_check_registration(rng, &partition, &datacenter),
            10 | 11 => {
                let name = rng.pick(SERVICES);
                let service_id = random_instance_id(rng, name);
                random_deregistration(rng, &partition, service_id, "".into())
            }
            12 => {
                let check_id = Str::from(rng.pick(&["serfHealth", "c-1", "_node_maintenance"]));
                random_deregistration(rng, &partition, "".into(), check_id)
            }
            _ => random_deregistration(rng, &partition, "".into(), "".into()),
        };
        self.write_local(side, command);
    }

    fn mutate_exports(&mut self, side: usize) {
        // Increase the chance that a service changes at the same time as it is unexported.
        for _ in 0..self.rng.below(4) {
            self.mutate_catalog(side);
        }
        let partition = self.sides[side].partition.clone();
        let peer = self.sides[side].peer_name.clone();
        let mut services = Vec::new();
        for _ in 0..self.rng.below(4) {
            let name = if self.rng.one_in(5) { "*" } else { self.rng.pick(SERVICES) };
            let namespace = match name {
                "*" if self.rng.one_in(2) => "*",
                _ => self.rng.pick(NAMESPACES),
            };
            let peer = if self.rng.one_in(8) { "another" } else { &*peer };
            services.push(json!({
                "Name": name, "Namespace": namespace, "Consumers": [{"Peer": peer}],
            }));
        }
        let tenancy = json!({"partition": &*partition, "namespace": "default"});
        let command = if services.is_empty() {
            json!({"ConfigDelete": {
                "tenancy": tenancy, "kind": "exported-services", "name": &*partition,
            }})
        } else {
            json!({"ConfigPut": {"tenancy": tenancy, "entry": {
                "Kind": "exported-services", "Name": &*partition, "Services": services,
                "Partition": &*partition,
            }}})
        };
        self.write_local(side, parse_command(command));
    }
}

fn random_node(rng: &mut SplitMix64, partition: &str, datacenter: &str) -> Node {
    let name = rng.pick(NODES);
    let meta: Value = if rng.one_in(4) { json!({"rack": "2"}) } else { json!({}) };
    let node = json!({
        "Node": name, "Address": format!("10.0.0.{}", rng.between(1, 3)),
        "Datacenter": datacenter, "Meta": meta, "Partition": partition,
    });
    serde_json::from_value(node).expect("a node")
}

/// Picks a random instance ID. Some IDs differ only in letter case. All services can use the ID
/// `shared`, which makes an instance move between services.
fn random_instance_id(rng: &mut SplitMix64, service: &str) -> Str {
    match rng.below(8) {
        0 => "shared".into(),
        1 => format!("{}-1", service.to_uppercase()).into(),
        number => format!("{service}-{}", number % 2 + 1).into(),
    }
}

fn random_registration(
    rng: &mut SplitMix64,
    partition: &str,
    datacenter: &str,
    service: Option<NodeService>,
    checks: Vec<HealthCheck>,
) -> Command {
    let node = random_node(rng, partition, datacenter);
    let checks = checks.into_iter().map(|mut check| {
        check.node = node.node.clone();
        check.status = rng.pick(STATUSES).into();
        check
    });
    let checks = checks.collect();
    Command::Register(Registration {
        scope: Scope::local(partition),
        skip_node_update: rng.one_in(3),
        node,
        service,
        checks,
    })
}

fn random_service_registration(rng: &mut SplitMix64, partition: &str, datacenter: &str) -> Command {
    let name = rng.pick(SERVICES);
    let mut service = NodeService::new(random_instance_id(rng, name), name.into());
    service.namespace = rng.pick(NAMESPACES).into();
    service.port = 8_000 + rng.below(2) as u16;
    service.connect.native = rng.one_in(6);
    if rng.one_in(3) {
        // Services above 1 KiB travel as deltas, and those above 16 KiB are compared by ranges.
        let repeats = if service.connect.native { 4_200 } else { 300 };
        service.tags = ["blue".repeat(repeats).into()].into();
    }
    let mut checks = Vec::new();
    for number in 1..=rng.below(3) {
        let check_id = match rng.below(12) {
            0 => format!("_service_maintenance:{}", service.id),
            _ => format!("{}-check-{number}", service.id),
        };
        let mut check = HealthCheck::new("".into(), check_id.into());
        check.service_id = service.id.clone();
        check.namespace = service.namespace.clone();
        checks.push(check);
    }
    random_registration(rng, partition, datacenter, Some(service), checks)
}

fn random_gateway_registration(rng: &mut SplitMix64, partition: &str, datacenter: &str) -> Command {
    let id = rng.pick(&["gateway-1", "gateway-2"]);
    let mut service = NodeService::new(id.into(), "mesh-gateway".into());
    service.kind = "mesh-gateway".into();
    service.port = 9_000 + rng.below(2) as u16;
    random_registration(rng, partition, datacenter, Some(service), Vec::new())
}

fn random_proxy_registration(rng: &mut SplitMix64, partition: &str, datacenter: &str) -> Command {
    let name = rng.pick(SERVICES);
    let proxy_name = format!("{name}-sidecar-proxy");
    let mut service = NodeService::new(format!("{proxy_name}-1").into(), proxy_name.into());
    service.kind = "connect-proxy".into();
    service.namespace = rng.pick(NAMESPACES).into();
    service.proxy.destination_service_name = name.into();
    random_registration(rng, partition, datacenter, Some(service), Vec::new())
}

fn random_node_check_registration(
    rng: &mut SplitMix64,
    partition: &str,
    datacenter: &str,
) -> Command {
    let id = if rng.one_in(6) { "_node_maintenance" } else { "serfHealth" };
    let check = HealthCheck::new("".into(), id.into());
    random_registration(rng, partition, datacenter, None, vec![check])
}

fn random_deregistration(
    rng: &mut SplitMix64,
    partition: &str,
    service_id: Str,
    check_id: Str,
) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::local(partition),
        node: rng.pick(NODES).into(),
        namespace: rng.pick(NAMESPACES).into(),
        service_id,
        check_id,
    })
}
