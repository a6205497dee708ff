//! Applies plans to a store and checks the resulting catalog.

use model::member::{IMPLEMENTATION, SERVER_ROLE};
use serde_json::json;
use state::{Envelope, FORMAT, RequestId};

use super::*;
use crate::membership::{
    catalog::selection::Selector,
    server_probe::tests::{empty_server, node_id},
};
use MemberStatus::{Alive, Failed, Left};

/// A leader `s1` with its store and its view of gossip.
#[derive(Default)]
struct Leader {
    store: Store,
    selector: Selector,
    members: BTreeMap<Str, Arc<Member>>,
    servers: Vec<RosterEntry>,
    known: BTreeSet<NodeName>,
    unknown_left: BTreeSet<NodeName>,
}

impl Leader {
    fn apply(&mut self, command: Command) {
        let index = self.store.index() + 1;
        let envelope =
            Envelope { format: FORMAT, now: 1, request_id: RequestId(index, 1), command };
        self.store.apply(index, &envelope).reply.into_result().unwrap();
    }

    fn register(&mut self, node: serde_json::Value, checks: serde_json::Value) {
        let scope = json!({"partition": "default", "peer": ""});
        let service = json!({"ID": "web", "Service": "web"});
        let rows = json!({"scope": scope, "skip_node_update": false, "node": node, "service": service, "checks": checks});
        self.apply(Command::Register(serde_json::from_value(rows).unwrap()));
    }

    fn gossip(&mut self, name: &str, id: u64, status: MemberStatus, tags: &[(&str, &str)]) {
        let id_text = node_id(id);
        let base = [(tag::ROLE, CLIENT_ROLE), (tag::DATACENTER, "dc1"), (tag::NODE_ID, &*id_text)];
        let tags = base.iter().chain(tags).map(|(key, value)| ((*key).into(), (*value).into()));
        let address = format!("10.0.0.{id}:8301").parse().unwrap();
        let member =
            Member { name: name.into(), address, tags: tags.collect(), status, versions: [0; 6] };
        self.members.insert(name.into(), Arc::new(member));
    }

    fn add_to_raft(&mut self, number: u64) {
        let it = empty_server(number);
        let registration = Some((it.registration, it.partition));
        self.servers.push(RosterEntry {
            name: it.server.name,
            node_id: it.server.node_id,
            registration,
        });
    }

    /// Applies plans until one is empty, and returns that one.
    fn settle(&mut self) -> Plan {
        for _ in 0..3 {
            let members = Arc::new(self.members.clone());
            self.unknown_left.iter().for_each(|name| self.selector.revisit(name));
            let selection = self.selector.select(&self.store, &members, &self.servers);
            let plan = plan(View {
                store: &self.store,
                members: &members,
                selection: selection.as_ref(),
                servers: &self.servers,
                leader: &empty_server(1).registration.node,
                known: &self.known,
                unknown_left: &self.unknown_left,
                changed_servers: &BTreeSet::new(),
            });
            plan.unsettled().for_each(|name| self.selector.revisit(name));
            self.known = self.members.keys().map(|name| NodeName::of(name).folded()).collect();
            if plan.changes.is_empty() {
                return plan;
            }
            plan.changes.into_iter().flat_map(|it| it.commands).for_each(|it| self.apply(it));
        }
        panic!("the plans do not converge");
    }

    /// Settles, and describes the node as `ADDRESS STATUS[ server]`.
    fn row(&mut self, name: &str) -> String {
        self.settle();
        let Some(row) = self.store.agent_node(DEFAULT, name) else { return "none".into() };
        let status = row.serf_health.as_ref().map_or("external", |check| check.status.as_str());
        let role = if row.consul_service.is_some() { " server" } else { "" };
        format!("{} {status}{role}", row.node.address)
    }
}

const SERVER_TAGS: &[(&str, &str)] =
    &[(tag::ROLE, SERVER_ROLE), (tag::IMPLEMENTATION, IMPLEMENTATION), (tag::RPC_PORT, "8300")];

/// Covers cluster/C-19 and cluster/C-20.
#[test]
fn node_follows_its_member_and_stays_away_after_leaving() {
    let mut leader = Leader::default();
    for (status, row) in [
        (Failed, "none"),
        (Alive, "10.0.0.7 passing"),
        (Failed, "10.0.0.7 critical"),
        (Alive, "10.0.0.7 passing"),
        (Left, "none"),
    ] {
        leader.gossip("c", 7, status, &[]);
        assert_eq!(leader.row("c"), row, "{status:?}");
    }
    leader.register(json!({"Node": "c", "Address": "10.0.0.7", "ID": node_id(7)}), json!([]));
    assert_eq!(leader.row("c"), "none", "a late write of the agent is undone");
    leader.gossip("c", 7, Failed, &[]);
    assert_eq!(leader.row("c"), "none", "gossip cannot revive a dead member's node");
}

#[test]
fn corrects_a_check_that_was_written_without_its_node() {
    let mut leader = Leader::default();
    for status in [Alive, Failed] {
        leader.gossip("c", 7, status, &[]);
        leader.settle();
    }
    let row = leader.store.agent_node(DEFAULT, "c").unwrap();
    for command in check_update(&row, "", serf_health_check(&row.node.node, true)).commands {
        leader.apply(command);
    }
    assert_eq!(leader.row("c"), "10.0.0.7 critical");
}

#[test]
fn selects_only_changed_nodes_and_members() {
    let mut leader = Leader::default();
    for id in 10..40 {
        leader.gossip(&format!("C{id}"), id, Alive, &[]);
    }
    leader.settle();
    leader.register(json!({"Node": "External", "Address": "10.1.1.1"}), json!([]));
    leader.gossip("C11", 11, Failed, &[]);
    leader.members.remove("C12");
    let members = Arc::new(leader.members.clone());
    let selection = leader.selector.select(&leader.store, &members, &[]).unwrap();
    let counts: Vec<_> = selection.iter().map(|(name, all)| (name.as_str(), all.len())).collect();
    assert_eq!(counts, [("c11", 1), ("c12", 0), ("external", 0)]);
    assert!(leader.selector.select(&leader.store, &members, &[]).unwrap().is_empty());
    leader.add_to_raft(2);
    assert!(leader.selector.select(&leader.store, &members, &leader.servers).is_none());
}

#[test]
fn reaped_member_is_removed_but_forgotten_member_is_only_absent() {
    let mut leader = Leader::default();
    leader.gossip("reaped", 7, Alive, &[]);
    leader.gossip("forgotten", 8, Alive, &[]);
    leader.settle();
    let check = json!([{"Node": "external", "CheckID": "serfHealth", "Status": "passing"}]);
    leader.register(json!({"Node": "external", "Address": "10.1.1.1", "ID": node_id(9)}), check);
    leader.members.clear();
    leader.known = ["reaped".into()].into();
    let absent: Vec<_> = leader.settle().absent.iter().map(|row| row.node.node.clone()).collect();
    assert_eq!(absent, [Str::from("forgotten")]);
    let rows = ["reaped", "forgotten", "external"].map(|name| leader.row(name));
    assert_eq!(rows, ["none", "10.0.0.8 passing", "10.1.1.1 passing"]);

    let nodes = vec![(default_name(), "forgotten".into())];
    leader.apply(Command::NodesAwait { nodes, grace: 1 });
    assert_eq!(leader.settle(), Plan::default(), "an awaited node is left alone");
    leader.gossip("forgotten", 8, Alive, &[]);
    leader.settle();
    assert!(!leader.store.agent_node(DEFAULT, "forgotten").unwrap().is_awaited);
}

/// Covers cluster/C-14 and cluster/C-15.
#[test]
fn rebuilt_host_takes_over_its_name_but_a_copy_takes_nothing() {
    let mut leader = Leader::default();
    leader.gossip("c", 7, Alive, &[]);
    leader.settle();
    leader.gossip("c", 8, Alive, &[]);
    assert_eq!(leader.row("c"), "10.0.0.8 passing");

    leader
        .register(json!({"Node": "external", "Address": "10.1.1.1", "ID": node_id(9)}), json!([]));
    leader.add_to_raft(2);
    for (name, id, tags, conflict) in [
        ("copy", 8, &[][..], "in use by \"c\""),
        ("copy", 9, &[], "in use by \"external\""),
        ("copy", 2, &[], "belongs to the server"),
        ("S2", 5, &[], "belongs to the server"),
        ("C", 5, &[], "only in case"),
        ("copy", 5, &[(tag::PARTITION, "nowhere")], "does not exist"),
    ] {
        leader.gossip(name, id, Alive, tags);
        let before = leader.store.index();
        assert!(leader.settle().conflicts[0].1.contains(conflict), "{name} {id}");
        assert_eq!(leader.store.index(), before);
        leader.members.remove(name);
    }
}

#[test]
fn only_servers_in_the_raft_configuration_get_the_consul_service() {
    let mut leader = Leader::default();
    leader.gossip("s2", 2, Alive, SERVER_TAGS);
    leader.gossip("consul", 3, Alive, &[(tag::ROLE, SERVER_ROLE), (tag::RPC_PORT, "8300")]);
    assert_eq!([leader.row("s2"), leader.row("consul")], ["none", "none"]);
    leader.add_to_raft(2);
    assert_eq!(leader.row("s2"), "10.0.0.2 passing server");
    leader.gossip("s2", 2, Left, SERVER_TAGS);
    assert_eq!(leader.row("s2"), "10.0.0.2 critical server");
    leader.gossip("s2", 2, Alive, SERVER_TAGS);
    assert_eq!(leader.row("s2"), "10.0.0.2 passing server");
    leader.servers.clear();
    assert_eq!(leader.row("s2"), "10.0.0.2 passing");
}

#[test]
fn client_is_registered_in_its_partition_and_keeps_its_metadata() {
    let mut leader = Leader::default();
    let partition = json!({"PartitionPut": {"partition": {"Name": "team"}}});
    leader.apply(serde_json::from_value(partition).unwrap());
    leader.gossip("a", 7, Alive, &[(tag::PARTITION, "team"), (tag::BUILD, "1.22.0dev:abc")]);
    assert_eq!(leader.row("a"), "none");
    let row = leader.store.agent_node("team", "a").unwrap();
    assert_eq!(&*row.node.meta["consul-version"], "1.22.0");

    let node = json!({"Node": "b", "Address": "10.2.2.2", "ID": node_id(8), "Meta": {"rack": "1"}});
    leader.register(node, json!([]));
    leader.gossip("b", 8, Alive, &[]);
    assert_eq!(leader.row("b"), "10.0.0.8 passing");
    assert_eq!(&*leader.store.agent_node(DEFAULT, "b").unwrap().node.meta["rack"], "1");
}

#[test]
fn gossip_takes_over_no_node_in_a_cluster_with_an_agent_ca() {
    use model::agent_ca::{AgentCa, AgentCaChange};

    let mut leader = Leader::default();
    leader.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
    let ca = AgentCa { generation: 1, ..AgentCa::default() };
    leader.apply(Command::AgentCa(AgentCaChange::Replace(Box::new(ca))));
    let sync = |leader: &mut Leader, id, address: &str| {
        let meta = json!({"consul-network-segment": ""});
        let node = json!({"Node": "c", "Address": address, "ID": node_id(id), "Meta": meta});
        leader.register(node, json!([]));
    };
    leader.gossip("c", 7, Alive, &[]);
    assert_eq!(leader.row("c"), "none");
    sync(&mut leader, 7, "10.0.0.7");
    assert_eq!(leader.row("c"), "10.0.0.7 passing");
    for id in [8, 7] {
        leader.gossip("c", 8, Alive, &[(tag::NODE_ID, &node_id(id))]);
        assert_eq!(leader.row("c"), "10.0.0.7 critical");
    }
    leader.gossip("c", 8, Alive, &[]);
    sync(&mut leader, 8, "10.0.0.8");
    assert_eq!(leader.row("c"), "10.0.0.8 passing", "a rebuilt host has the node's token");
    leader.gossip("c", 8, Left, &[]);
    assert_eq!(leader.row("c"), "none");

    let check = json!([{"Node": "db", "CheckID": "serfHealth", "Status": "passing"}]);
    for (checks, row) in [(json!([]), "10.0.0.9 external"), (check, "10.0.0.9 passing")] {
        leader.register(json!({"Node": "db", "Address": "10.0.0.9", "ID": node_id(9)}), checks);
        for (id, status) in [(5, Alive), (5, Left), (9, Alive), (9, Failed), (9, Left)] {
            leader.gossip("db", id, status, &[]);
            assert_eq!(leader.row("db"), row, "{id} {status:?}");
        }
    }
}

#[test]
fn removed_member_returns_only_through_its_own_registration() {
    let mut leader = Leader::default();
    leader.apply(Command::RaiseApplyVersion { version: state::APPLY_VERSION });
    leader.gossip("c", 7, Alive, &[]);
    assert_eq!(leader.row("c"), "10.0.0.7 passing");
    let order = json!({"partition": "default", "node": "c", "kind": "removed", "node_id": "", "raft_ids": []});
    leader.apply(serde_json::from_value(json!({"Removal": {"Remove": order}})).unwrap());
    assert_eq!(leader.row("c"), "none");
    leader.register(json!({"Node": "c", "Address": "10.0.0.7", "ID": node_id(7)}), json!([]));
    assert_eq!(leader.row("c"), "10.0.0.7 passing");
}

#[test]
fn check_that_a_member_reports_as_failed_becomes_critical() {
    let mut leader = Leader::default();
    let check =
        |id: &str| json!({"Node": "c", "CheckID": id, "ServiceID": "web", "Status": "passing"});
    let node = json!({"Node": "c", "Address": "10.0.0.7", "ID": node_id(7)});
    leader.register(node, json!([check("a"), check("b")]));
    let digests = format!("x,{:08x},{:08x}", check_digest("b"), check_digest(SERF_HEALTH));
    leader.gossip("c", 7, Alive, &[(tag::FAILED_CHECKS, &digests)]);
    assert_eq!(leader.row("c"), "10.0.0.7 passing");
    let query = NodeChecks { scope: Scope::default(), namespace: default_name(), node: "c".into() };
    let checks = leader.store.query(&query);
    let critical = checks.iter().filter(|check| check.status == CheckStatus::Critical);
    assert_eq!(critical.map(|check| &*check.check_id).collect::<Vec<_>>(), ["b"]);
}

#[test]
fn leave_of_an_unknown_member_removes_only_an_absent_agents_node() {
    let mut leader = Leader::default();
    for (name, id) in [("Awaited", 5), ("absent", 6), ("unnamed", 7), ("alive", 8)] {
        leader.gossip(name, id, Alive, &[]);
    }
    leader.gossip("s2", 2, Alive, SERVER_TAGS);
    leader.add_to_raft(2);
    leader.settle();
    let check = json!([{"Node": "external", "CheckID": "serfHealth", "Status": "passing"}]);
    leader.register(json!({"Node": "external", "Address": "10.1.1.1", "ID": node_id(9)}), check);
    leader.members.retain(|name, _| &**name == "alive");
    leader.known.clear();
    let nodes = vec![(DEFAULT.into(), "Awaited".into())];
    leader.apply(Command::NodesAwait { nodes, grace: 1_000 });
    leader.unknown_left =
        ["awaited", "absent", "alive", "external", "s2"].map(NodeName::from).into();
    let names = ["Awaited", "absent", "unnamed", "alive", "external", "s2"];
    let removed: Vec<_> = names.into_iter().filter(|name| leader.row(name) == "none").collect();
    assert_eq!(removed, ["Awaited", "absent"]);
}
