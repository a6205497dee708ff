//! Tests which callers may propose each command under a default-deny ACL policy.

use std::collections::BTreeSet;

use AllowedCallers::{Anonymous, Servers, WithRules};
use model::{
    Caller, NodeService, Tenancy, TxnOperation,
    acl::{Authorizer, DefaultPolicy, Rules},
    txn::{CatalogVerb, KvVerb},
};
use serde_json::json;
use state::{AclCommand, Command, Envelope, RequestId, Store, digest};

use super::samples;

#[derive(Clone, Copy)]
enum AllowedCallers {
    /// No token is needed.
    Anonymous,
    /// A token with these ACL rules may send the sample commands.
    WithRules(&'static str),
    /// Only servers may propose the command; no token is sufficient.
    Servers,
}

/// Command names and the callers allowed to propose them. `Acl` covers several commands; see
/// [`senders`].
const ALLOWED_CALLERS: &[(&str, AllowedCallers)] = &[
    (
        "Register",
        WithRules(r#"node "node-1" { policy = "write" } service "web" { policy = "write" }"#),
    ),
    ("Deregister CoordinatesPut", WithRules(r#"node "node-1" { policy = "write" }"#)),
    ("KvPut KvDelete KvAcquire KvRelease", WithRules(r#"key_prefix "app/" { policy = "write" }"#)),
    ("SessionCreate SessionDestroy", WithRules(r#"session "node-1" { policy = "write" }"#)),
    ("Txn", WithRules(r#"key "app/txn" { policy = "write" } service "web" { policy = "write" }"#)),
    ("PreparedQueryDelete", WithRules(r#"query_prefix "4f3e" { policy = "write" }"#)),
    ("ConfigPut", WithRules(r#"mesh = "write" service_prefix "" { policy = "write" }"#)),
    ("ConfigDelete ConfigHistoryPurge", WithRules(r#"service_prefix "" { policy = "write" }"#)),
    ("ServiceExportPut ServiceExportDelete", WithRules(r#"service "shop" { policy = "write" }"#)),
    ("VirtualAddressesPut", WithRules(r#"mesh = "write""#)),
    ("GatewayVerify", WithRules(r#"mesh = "read" service "edge" { policy = "write" }"#)),
    ("GatewayTunnelsPut", WithRules(r#"mesh = "write" service "edge" { policy = "write" }"#)),
    ("PeeringTunnel CompareState", Servers),
    ("JoinTokenPut HostJoin HostRemove HostService Removal", Servers),
    ("JoinTokenRevoke", WithRules(r#"acl = "write""#)),
    ("GatewayRegister RouteVerdictPut", Servers),
    ("PeerGroupPut", WithRules(r#"peering = "write" mesh = "write""#)),
    ("PeeringDelete PeeringTermsPut", WithRules(r#"peering = "write""#)),
    (
        "PartitionPut PartitionDelete AutopilotPut ImportQuotaPut NodeForceLeave",
        WithRules(r#"operator = "write""#),
    ),
    ("NamespacePut NamespaceDelete", WithRules(r#"partition "team-1" { operator = "write" }"#)),
    ("CaInitialise CaReplace PreparedQueryPut RestorePart Restore RaiseApplyVersion", Servers),
    ("PeeringGenerate PeeringExchange PeeringPromote PeeringEstablish PeeringTerminate", Servers),
    ("PeerRemovalsPut HostTokensRotate", Servers),
    ("AgentCa GossipKeyring", Servers),
    ("Freeze PeeringDialer PeeringOutages StageImported PatchImported", Servers),
    ("ImportBegin TrustBundlePut PeeringAddresses ReplaceImported RetainImported", Servers),
    (
        "PeeringRoute PeeringCleanup TenancyCleanup SessionsExpire NodesAwait NodesExpire ReapGraves",
        Servers,
    ),
];

fn senders(command: &Command) -> AllowedCallers {
    let Command::Acl(command) = command else {
        let has = |names: &str| names.split(' ').any(|name| name == command.name());
        let row = ALLOWED_CALLERS.iter().find(|(names, _)| has(names));
        return row.unwrap_or_else(|| panic!("{} has no row", command.name())).1;
    };
    match command {
        AclCommand::PolicyDelete { .. }
        | AclCommand::RoleDelete { .. }
        | AclCommand::TokenDelete { .. }
        | AclCommand::AuthMethodDelete { .. }
        | AclCommand::BindingRuleDelete { .. } => WithRules(r#"acl = "write""#),
        AclCommand::Logout { .. } => Anonymous,
        AclCommand::PolicyPut { .. }
        | AclCommand::RolePut { .. }
        | AclCommand::TokenPut { .. }
        | AclCommand::AuthMethodPut(_)
        | AclCommand::BindingRulePut { .. }
        | AclCommand::Bootstrap { .. }
        | AclCommand::Expire => Servers,
    }
}

/// Returns rules that grant every permission at this level in one partition.
fn rules_granting_all(level: &str, partition: &str) -> Rules {
    let plain = ["acl", "keyring", "mesh", "operator", "peering"];
    let plain = plain.map(|resource| format!("{resource} = {level:?}\n"));
    let named = ["agent", "event", "key", "node", "query", "service", "session"];
    let named = named.map(|resource| format!("{resource}_prefix \"\" {{ policy = {level:?} }}\n"));
    let text = [plain.concat(), named.concat()].concat();
    Rules::parse_in(&text, &Tenancy::of_partition(partition)).unwrap()
}

fn assert_permissions(command: &Command, store: &Store) {
    let required = command.required_permissions(store);
    let senders = senders(command);
    let is_open = matches!(senders, Anonymous);
    let is_for_clients = !matches!(senders, Servers);
    let mut tokens = vec![
        ("anonymous", Rules::default(), is_open),
        ("read-only", rules_granting_all("read", "default").for_all_tenancies(), is_open),
        ("wrong partition", rules_granting_all("write", "other"), is_open),
        ("management", rules_granting_all("write", "default").for_all_tenancies(), is_for_clients),
    ];
    if let WithRules(rules) = senders {
        tokens.push(("right", Rules::parse(rules).unwrap(), true));
    }
    for (name, rules, expected) in tokens {
        let authorizer = Authorizer::new(rules, DefaultPolicy::Deny);
        let is_allowed =
            required.is_met(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission));
        assert_eq!(is_allowed, expected, "{name}: {command:?}");
    }
    assert!(required.is_met(&Caller::Server, &|_| false), "{command:?}");
}

#[test]
fn table_covers_every_command() {
    let rows = ALLOWED_CALLERS.iter().flat_map(|(names, _)| names.split(' '));
    let rows: BTreeSet<&str> = rows.chain(["Acl"]).collect();
    assert_eq!(rows, Command::NAMES.iter().copied().collect());
}

#[test]
fn every_command_requires_its_listed_permissions() {
    let mut store = Store::default();
    for (position, command) in samples::commands().into_iter().enumerate() {
        let mut candidate = command.clone();
        // The sample destroys a nonexistent session, which needs no permission.
        if let Command::SessionDestroy { id, .. } = &mut candidate {
            *id = samples::SESSION_ID.into();
        }
        assert_permissions(&candidate, &store);
        store.apply(position as u64 + 2, &samples::envelope(position, command));
    }
    // These commands have no samples.
    let tenancy = samples::tenancy();
    for command in [
        json!({"PolicyDelete": {"tenancy": tenancy, "id": "x"}}),
        json!({"RoleDelete": {"tenancy": tenancy, "id": "x"}}),
        json!({"TokenDelete": {"tenancy": tenancy, "accessor": "x"}}),
        json!({"AuthMethodDelete": {"tenancy": tenancy, "name": "x"}}),
        json!({"BindingRuleDelete": {"tenancy": tenancy, "id": "x"}}),
        json!({"Logout": {"secret": "x"}}),
    ] {
        assert_permissions(&samples::command(&json!({"Acl": command})), &store);
    }
}

/// Returns the forms of commands that name no stored row, or repeat one. The samples lack them.
fn idle_commands() -> Vec<Command> {
    let tenancy = samples::tenancy();
    let scope = json!({"partition": "default", "peer": ""});
    let register = |node, skip| {
        let fields = json!({"scope": scope, "node": node, "skip_node_update": skip, "checks": []});
        samples::command(&json!({"Register": fields}))
    };
    let mut commands = vec![
        register(samples::node(), false),
        register(json!({"Node": "node-1", "Address": "192.0.2.66"}), true),
        samples::command(&json!({"Acl": {"Logout": {"secret": "x"}}})),
        samples::command(&json!({"ServiceExportDelete": {"tenancy": tenancy, "name": "absent"}})),
        Command::CoordinatesPut(Vec::new()),
    ];
    let destroy = TxnOperation::DestroySession(Tenancy::default(), "absent".into());
    let entry = || serde_json::from_value(samples::kv("app/absent")).unwrap();
    let reads = [KvVerb::Get, KvVerb::GetOrEmpty, KvVerb::GetTree]
        .map(|verb| TxnOperation::Kv(verb, entry()));
    let verbs = [CatalogVerb::Set, CatalogVerb::Cas, CatalogVerb::Delete, CatalogVerb::DeleteCas];
    let unnamed = verbs.into_iter().flat_map(|verb| {
        ["", "absent"].map(|id| {
            let service = NodeService::new(id.into(), "".into());
            TxnOperation::Service(verb, "node-1".into(), service.into())
        })
    });
    let operations = reads.into_iter().chain(unnamed);
    commands.extend(operations.map(|first| Command::Txn(vec![first, destroy.clone()])));
    commands
}

/// Tries every command in every state that the samples pass through. None of them knows the secret
/// of a login or the ID of an unnamed query, which take the place of a permission.
#[test]
fn command_that_requires_no_permission_needs_no_log_entry() {
    let samples = samples::commands();
    let candidates = [samples.clone(), idle_commands()].concat();
    let mut store = Store::default();
    let mut unprivileged = BTreeSet::new();
    let mut applied_count = 1_000;
    for (position, sample) in samples.into_iter().enumerate() {
        let index = position as u64 + 2;
        let mut applied = store.clone();
        for command in &candidates {
            let required = command.required_permissions(&store);
            let is_open = required.is_met(&Caller::ANONYMOUS, &|_| false);
            assert_eq!(required.is_unconditional(), is_open, "{command:?}");
            if is_open {
                unprivileged.insert(command.name());
                // A cached reply would hide the effect of the next command.
                let request_id = RequestId(index, applied_count);
                applied_count += 1;
                let envelope =
                    Envelope { request_id, ..samples::envelope(position, command.clone()) };
                let reply = command.reply_without_effect(&store, envelope.request_id, None);
                assert_eq!(reply, Some(applied.apply(index, &envelope).reply), "{command:?}");
            }
        }
        // Compare the tables, because the leader would lose a write that reports no touched row.
        let [before, after] = [&store, &applied].map(|it| digest::compute(it).unwrap());
        let differing = before.differing_tables(&after).unwrap();
        assert_eq!(differing.len(), 1, "only the index and the time may differ: {differing:?}");
        store.apply(index, &samples::envelope(position, sample));
    }
    let expected = "Acl CoordinatesPut PreparedQueryDelete Register ServiceExportDelete \
        SessionDestroy Txn";
    assert_eq!(unprivileged, expected.split(' ').collect());
}
