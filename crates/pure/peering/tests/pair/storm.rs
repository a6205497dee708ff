//! Randomized scenario of catalog changes, export changes, peering operations and network faults.

use model::catalog::{Deregistration, Registration};
use model::{HealthCheck, Node, NodeService, Scope, Str};
use serde_json::{Value, json};
use state::Command;

use crate::chance::Chance;
use crate::side::read;
use crate::world::{Defect, World};

const NODES: &[&str] = &["alpha", "beta", "Gamma", "gamma"];
const SERVICES: &[&str] = &["web", "Web", "API", "db", "web-sidecar-proxy"];
const NAMESPACES: &[&str] = &["default", "default", "team"];
const STATUSES: &[&str] = &["passing", "passing", "warning", "critical"];

/// Default number of steps in a scenario.
pub(crate) const STEPS: u64 = 32;

/// Parameters of a randomized scenario.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Storm {
    pub(crate) steps: u64,
    /// Defect to inject halfway through.
    pub(crate) defect: Option<Defect>,
}

impl World {
    /// Runs a scenario, heals the network, waits for quiescence and checks the invariants.
    ///
    /// # Errors
    /// Describes the violated invariant, or the failure to reach quiescence.
    pub(crate) fn weather(&mut self, storm: Storm) -> Result<(), String> {
        for step in 0..storm.steps {
            if step == storm.steps / 2 {
                self.plant(storm.defect);
            }
            // Some scenarios stop injecting faults early, so that a reconnect cannot mask lost
            // updates.
            let calm = self.numbers.is_multiple_of(3) && step > storm.steps / 2;
            self.step(calm);
            let pause = match self.chance.below(20) {
                0..=6 => 0,
                7..=14 => self.chance.below(60),
                15..=18 => self.chance.below(3_000),
                _ => self.chance.below(100_000),
            };
            let until = self.now + pause;
            self.run_until(until);
        }
        self.note(|_| "the network heals".to_owned());
        self.heal();
        self.flaky = None;
        self.run_until_quiet(1_200_000)?;
        self.check()
    }

    fn plant(&mut self, defect: Option<Defect>) {
        self.defect = defect.filter(|defect| *defect != Defect::SkipUnexport);
        self.sides[0].stubborn = defect == Some(Defect::SkipUnexport);
    }

    fn step(&mut self, calm: bool) {
        let side = self.chance.side();
        match self.chance.below(100) {
            0..=61 => self.catalog(side),
            62..=75 => self.exports(side),
            76..=93 if !calm => self.fault(side),
            94..=99 if !calm => self.peering(side),
            _ => self.catalog(side),
        }
    }

    fn peering(&mut self, side: usize) {
        match self.chance.below(6) {
            0..=2 => self.delete(side),
            3 | 4 => self.peer(),
            _ => {
                self.delete(0);
                self.delete(1);
                self.operator.dialer = 1 - self.operator.dialer;
            }
        }
    }

    fn fault(&mut self, side: usize) {
        let now = self.now;
        let some_time = match self.chance.below(3) {
            0 => self.chance.below(500),
            1 => self.chance.below(20_000),
            _ => self.chance.below(140_000),
        };
        let kind = self.chance.below(10);
        self.note(|_| format!("side {side}: fault {kind} for {some_time} ms"));
        match kind {
            0..=2 => self.stall(side, now + some_time.min(30_000)),
            3 => self.cut(side),
            4 => [0, 1].into_iter().for_each(|side| self.cut(side)),
            5 => self.heal(),
            6 => self.reset(),
            7 => self.crash(side, now + some_time, false),
            8 => self.crash(side, now + some_time, true),
            _ => self.flaky = if self.flaky.is_some() { None } else { Some(4) },
        }
    }

    fn own(&mut self, side: usize, command: Command) {
        self.note(|_| format!("side {side}: {command:?}").chars().take(300).collect());
        let now = self.now;
        self.sides[side].own(command, now);
        self.last_activity = now;
    }

    fn catalog(&mut self, side: usize) {
        let partition = self.sides[side].partition.clone();
        let datacenter = self.sides[side].datacenter.clone();
        let chance = &mut self.chance;
        let command = match chance.below(14) {
            0..=6 => register(chance, &partition, &datacenter),
            7 => gateway(chance, &partition, &datacenter),
            8 => proxy(chance, &partition, &datacenter),
            9 => node_check(chance, &partition, &datacenter),
            10 | 11 => {
                let name = chance.pick(SERVICES);
                let service_id = id(chance, name);
                deregister(chance, &partition, service_id, "".into())
            }
            12 => {
                let check_id = Str::from(chance.pick(&["serfHealth", "c-1", "_node_maintenance"]));
                deregister(chance, &partition, "".into(), check_id)
            }
            _ => deregister(chance, &partition, "".into(), "".into()),
        };
        self.own(side, command);
    }

    fn exports(&mut self, side: usize) {
        // Make it likely that a service changes just as it is unexported.
        for _ in 0..self.chance.below(4) {
            self.catalog(side);
        }
        let partition = self.sides[side].partition.clone();
        let peer = self.sides[side].peer_name.clone();
        let mut services = Vec::new();
        for _ in 0..self.chance.below(4) {
            let name = if self.chance.one_in(5) { "*" } else { self.chance.pick(SERVICES) };
            let namespace = match name {
                "*" if self.chance.one_in(2) => "*",
                _ => self.chance.pick(NAMESPACES),
            };
            let peer = if self.chance.one_in(8) { "another" } else { &*peer };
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
        self.own(side, read(command));
    }
}

fn node(chance: &mut Chance, partition: &str, datacenter: &str) -> Node {
    let name = chance.pick(NODES);
    let meta: Value = if chance.one_in(4) { json!({"rack": "2"}) } else { json!({}) };
    let node = json!({
        "Node": name, "Address": format!("10.0.0.{}", chance.between(1, 3)),
        "Datacenter": datacenter, "Meta": meta, "Partition": partition,
    });
    serde_json::from_value(node).expect("a node")
}

/// Picks an instance ID. Some differ only in case, and one is shared so that instances move between
/// services.
fn id(chance: &mut Chance, service: &str) -> Str {
    match chance.below(8) {
        0 => "shared".into(),
        1 => format!("{}-1", service.to_uppercase()).into(),
        number => format!("{service}-{}", number % 2 + 1).into(),
    }
}

fn registration(
    chance: &mut Chance,
    partition: &str,
    datacenter: &str,
    service: Option<NodeService>,
    checks: Vec<HealthCheck>,
) -> Command {
    let node = node(chance, partition, datacenter);
    let checks = checks.into_iter().map(|mut check| {
        check.node = node.node.clone();
        check.status = chance.pick(STATUSES).into();
        check
    });
    let checks = checks.collect();
    Command::Register(Registration {
        scope: Scope::local(partition),
        skip_node_update: chance.one_in(3),
        node,
        service,
        checks,
    })
}

fn register(chance: &mut Chance, partition: &str, datacenter: &str) -> Command {
    let name = chance.pick(SERVICES);
    let mut service = NodeService::new(id(chance, name), name.into());
    service.namespace = chance.pick(NAMESPACES).into();
    service.port = 8_000 + chance.below(2) as u16;
    service.connect.native = chance.one_in(6);
    if chance.one_in(3) {
        service.tags = vec!["blue".into()];
    }
    let mut checks = Vec::new();
    for number in 1..=chance.below(3) {
        let check_id = match chance.below(12) {
            0 => format!("_service_maintenance:{}", service.id),
            _ => format!("{}-check-{number}", service.id),
        };
        let mut check = HealthCheck::new("".into(), check_id.into());
        check.service_id = service.id.clone();
        check.namespace = service.namespace.clone();
        checks.push(check);
    }
    registration(chance, partition, datacenter, Some(service), checks)
}

fn gateway(chance: &mut Chance, partition: &str, datacenter: &str) -> Command {
    let id = chance.pick(&["gateway-1", "gateway-2"]);
    let mut service = NodeService::new(id.into(), "mesh-gateway".into());
    service.kind = "mesh-gateway".into();
    service.port = 9_000 + chance.below(2) as u16;
    registration(chance, partition, datacenter, Some(service), Vec::new())
}

fn proxy(chance: &mut Chance, partition: &str, datacenter: &str) -> Command {
    let name = chance.pick(SERVICES);
    let proxy = format!("{name}-sidecar-proxy");
    let mut service = NodeService::new(format!("{proxy}-1").into(), proxy.into());
    service.kind = "connect-proxy".into();
    service.namespace = chance.pick(NAMESPACES).into();
    service.proxy.destination_service_name = name.into();
    registration(chance, partition, datacenter, Some(service), Vec::new())
}

fn node_check(chance: &mut Chance, partition: &str, datacenter: &str) -> Command {
    let id = if chance.one_in(6) { "_node_maintenance" } else { "serfHealth" };
    let check = HealthCheck::new("".into(), id.into());
    registration(chance, partition, datacenter, None, vec![check])
}

fn deregister(chance: &mut Chance, partition: &str, service_id: Str, check_id: Str) -> Command {
    Command::Deregister(Deregistration {
        scope: Scope::local(partition),
        node: chance.pick(NODES).into(),
        namespace: chance.pick(NAMESPACES).into(),
        service_id,
        check_id,
    })
}
