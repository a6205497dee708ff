//! Tests for query results as seen by readers with restricted permissions.

use std::sync::Arc;

use model::{
    Scope, Str, Tenancy,
    acl::{DefaultPolicy, Rules},
    config_entry::{EntryKind, ServiceIntentions},
    tenancy::DEFAULT,
};
use serde_json::{Value, json};

use super::*;
use crate::{
    Command, Envelope, FORMAT, RequestId, Store,
    query::{self, Query, QueryLookupError},
};

fn authorizer(rules: &str) -> Authorizer {
    Authorizer::new(Rules::parse(rules).unwrap(), DefaultPolicy::Deny)
}

/// Runs the query with these ACL rules. Returns the rows and whether ACLs filtered them.
fn run<Q: StoreQuery>(store: &Store, rules: &str, query: &Q) -> (Q::Rows, bool) {
    let authorizer = authorizer(rules);
    let reader = Reader::with_authorizer(store, &authorizer);
    (reader.query(query), reader.filtered_by_acls())
}

const DEFAULT_SCOPE: fn() -> Scope = || Scope::local("default");

/// Builds a store with two local nodes and their services, an imported service, four keys and a
/// `service-intentions` entry.
fn store() -> Store {
    let register = |node: &str, id: &str, service: &str, peer: &str| {
        json!({"Register": {
            "scope": {"partition": "default", "peer": peer},
            "node": {"Node": node, "Address": "10.0.0.1", "PeerName": peer},
            "skip_node_update": false,
            "service": {"ID": id, "Service": service, "PeerName": peer, "Tags": [id]},
            "checks": [
                {"Node": node, "CheckID": format!("{id}-up"), "ServiceID": id, "ServiceName": service, "Status": "passing", "PeerName": peer},
                {"Node": node, "CheckID": "alive", "Status": "passing", "PeerName": peer},
            ],
        }})
    };
    let mut commands = vec![
        register("n1", "web-1", "web", ""),
        register("n1", "db-1", "db", ""),
        register("n2", "web-2", "web", ""),
        register("far", "far-1", "far", "east"),
    ];
    for key in ["a/1", "a/secret/2", "b", "c/3"] {
        commands.push(json!({"KvPut": {"entry": {"Key": key, "Value": null}, "cas": null}}));
    }
    commands.push(json!({"ConfigPut": {
        "tenancy": {"partition": "default", "namespace": "default"}, "cas": null,
        "entry": {"Kind": "service-intentions", "Name": "db", "Sources": [
            {"Name": "web", "Action": "allow"}, {"Name": "shop", "Action": "allow"},
        ]},
    }}));
    let mut store = Store::default();
    for (index, command) in commands.into_iter().enumerate() {
        let command: Command = serde_json::from_value(command).unwrap();
        let (index, request_id) = (index as u64 + 2, RequestId(1, index as u64));
        store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
    }
    store
}

/// Like [`run`], but also checks that the result is consistent with the unfiltered result.
fn run_checked<Q: StoreQuery>(rules: &str, query: &Q) -> (Q::Rows, bool) {
    let authorizer = authorizer(rules);
    let store = store();
    let reader = Reader::with_authorizer(&store, &authorizer);
    let rows = reader.query(query);
    let (all, index, _) = store.query_tracked(query);
    let is_filtered = reader.filtered_by_acls();
    assert_eq!(is_filtered, rows != all, "{rows:?}");
    assert!(!(is_filtered && query.is_fully_visible(&all, &authorizer)), "{rows:?}");
    assert!(reader.finish().0 >= index, "the index must not reveal hidden rows");
    (rows, is_filtered)
}

fn rule(kind: &str, name: &str) -> String {
    format!("{kind} \"{name}\" {{ policy = \"read\" }}\n")
}

fn instances(rules: &str, peer: &str) -> Vec<String> {
    let scope = Scope { peer: peer.into(), ..DEFAULT_SCOPE() };
    let query = query::InstanceList { scope, namespace: DEFAULT.into() };
    let (rows, _) = run_checked(rules, &query);
    rows.iter().map(|row| row.service.id.to_string()).collect()
}

#[test]
fn instance_requires_node_and_service_read() {
    let nothing: [&str; 0] = [];
    assert_eq!(instances(&rule("service", "web"), ""), nothing);
    assert_eq!(instances(&(rule("service", "web") + &rule("node", "n1")), ""), ["web-1"]);
    assert_eq!(
        instances(&(rule("service_prefix", "") + &rule("node_prefix", "")), ""),
        ["db-1", "web-1", "web-2"]
    );
}

#[test]
fn imported_instances_require_service_write_or_read_all() {
    let by_name = rule("service", "far") + &rule("node", "far");
    let nothing: [&str; 0] = [];
    assert_eq!(instances(&by_name, "east"), nothing);
    assert_eq!(instances("service \"x\" { policy = \"write\" }", "east"), ["far-1"]);
    let all = rule("service_prefix", "") + &rule("node_prefix", "");
    assert_eq!(instances(&all, "east"), ["far-1"]);
}

#[test]
fn service_list_has_tags_of_visible_instances_only() {
    let query = query::ServiceList { scope: DEFAULT_SCOPE(), namespace: DEFAULT.into() };
    let names = |rules: &str| {
        let (names, _) = run_checked(rules, &query);
        serde_json::to_value(names).unwrap()
    };
    assert_eq!(names(&rule("service_prefix", "")), json!({}));
    let one_node = rule("service_prefix", "") + &rule("node", "n2");
    assert_eq!(names(&one_node), json!({"web": ["web-2"]}));
    let all_nodes = rule("service", "web") + &rule("node_prefix", "");
    assert_eq!(names(&all_nodes), json!({"web": ["web-1", "web-2"]}));
}

#[test]
fn key_listing_shows_folders_with_readable_keys() {
    let listing = |rules: &str| {
        let query = query::KvListKeys {
            tenancy: Tenancy::default(),
            prefix: "".into(),
            separator: "/".into(),
        };
        let (rows, is_filtered) = run_checked(rules, &query);
        (rows.iter().map(|row| row.name.to_string()).collect::<Vec<_>>(), is_filtered)
    };
    let all = ["a/", "b", "c/"].map(str::to_owned).to_vec();
    assert_eq!(listing(&rule("key_prefix", "")), (all, false));
    assert_eq!(listing(&rule("key_prefix", "a/secret/")), (vec!["a/".to_owned()], true));
    assert_eq!(listing(""), (Vec::new(), true));
}

#[test]
fn checks_require_node_and_service_read() {
    let query = query::ChecksInState {
        scope: DEFAULT_SCOPE(),
        namespace: DEFAULT.into(),
        state: "any".into(),
    };
    let checks = |rules: &str| {
        let (rows, _) = run_checked(rules, &query);
        rows.iter().map(|row| row.check_id.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(checks(&rule("node", "n1")), ["alive"]);
    assert_eq!(checks(&(rule("node", "n1") + &rule("service", "db"))), ["alive", "db-1-up"]);
    assert_eq!(checks(&rule("service", "db")), [""; 0]);
}

#[test]
fn intention_is_visible_from_source_and_destination() {
    fn sources(query: &impl StoreQuery<Rows = Vec<Arc<model::ConfigEntry>>>, rules: &str) -> Value {
        let (rows, _) = run(&store(), rules, query);
        let sources = |row: &Arc<model::ConfigEntry>| {
            let entry = ServiceIntentions::of(row).unwrap();
            entry.sources.iter().map(|source| source.name.to_string()).collect::<Vec<_>>()
        };
        json!(rows.iter().map(sources).collect::<Vec<_>>())
    }
    let all =
        query::IntentionList { tenancy: Tenancy::all_namespaces("default"), keep_groups: false };
    let to_db =
        query::IntentionsTo { services: vec![model::intention::Service::in_default_tenancy("db")] };
    for (service, expected) in
        [("db", json!([["web", "shop"]])), ("web", json!([["web"]])), ("other", json!([]))]
    {
        assert_eq!(sources(&all, &rule("service", service)), expected);
        assert_eq!(sources(&to_db, &rule("service", service)), expected);
    }
}

#[test]
fn acl_objects_require_read_and_secrets_require_write() {
    use model::acl::{AuthMethod, REDACTED};
    let mut store = store();
    let team = Tenancy { namespace: "team".into(), ..Tenancy::default() };
    let namespace = json!({"NamespacePut": {"namespace": {"Name": "team"}, "create": true}});
    let method = |tenancy: &Tenancy| {
        let mut method = AuthMethod { name: "m".into(), ..AuthMethod::new(tenancy) };
        method.config.0.insert("OIDCClientSecret".to_owned(), json!("hunter2"));
        Command::Acl(crate::AclCommand::AuthMethodPut(method))
    };
    let namespace: Command = serde_json::from_value(namespace).unwrap();
    for command in [namespace, method(&Tenancy::default()), method(&team)] {
        let index = store.index() + 1;
        let request_id = RequestId(2, index);
        let applied = store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
        applied.reply.into_result().unwrap();
    }
    let query = query::AuthMethodList { tenancy: Tenancy::all_namespaces("default") };
    assert!(query.is_filtered());
    let run_checked = |rules: &str| {
        let (rows, _) = run(&store, rules, &query);
        let secret = |row: &Arc<AuthMethod>| row.config.0["OIDCClientSecret"].clone();
        rows.iter().map(|row| json!([row.namespace, secret(row)])).collect::<Vec<_>>()
    };
    let team_rules = |level: &str| format!("namespace \"team\" {{ acl = \"{level}\" }}");
    assert_eq!(run_checked(&team_rules("read")), [json!(["team", REDACTED])]);
    assert_eq!(run_checked(&team_rules("write")), [json!(["team", "hunter2"])]);
    let both = format!("acl = \"write\" {}", team_rules("read"));
    assert_eq!(run_checked(&both), [json!(["default", "hunter2"]), json!(["team", REDACTED])]);
}

/// Regression test for acl/A-27 in `tests/inventory/acl.md`.
#[test]
fn token_secret_is_redacted_without_acl_write() {
    use model::{
        Secret,
        acl::{REDACTED, Token},
    };

    use crate::{AclCommand, query::TokenFilter};
    let mut store = store();
    let tenancy = Tenancy::default();
    let token = Token::new(&tenancy, "a".into(), Secret::new("hunter2".to_owned()));
    let command = Command::Acl(AclCommand::TokenPut { token, create: true });
    let index = store.index() + 1;
    let request_id = RequestId(2, 1);
    store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
    let secrets = |rules: &str| {
        let tenancy = || tenancy.clone();
        let list = query::TokenList { tenancy: tenancy(), filter: TokenFilter::default() };
        let one = query::TokenGet { tenancy: tenancy(), accessor: "a".into() };
        let expanded = query::TokenGetExpanded { tenancy: tenancy(), accessor: "a".into() };
        let tokens = [
            run(&store, rules, &list).0.remove(0),
            run(&store, rules, &one).0.unwrap(),
            run(&store, rules, &expanded).0.unwrap().token,
        ];
        tokens.map(|token| token.secret_id.expose().clone())
    };
    assert_eq!(secrets("acl = \"read\""), [REDACTED; 3]);
    assert_eq!(secrets("acl = \"write\""), ["hunter2"; 3]);
}

#[test]
fn denied_subquery_returns_empty_result() {
    let query = query::PeeringList { partition: "default".into() };
    let authorizer = Authorizer::new(Rules::default(), DefaultPolicy::Deny);
    let store = store();
    let reader = Reader::with_authorizer(&store, &authorizer);
    assert_eq!(reader.query(&query), []);
    assert!(reader.filtered_by_acls());
}

#[test]
fn prepared_queries_are_filtered_and_tokens_redacted() {
    let mut store = store();
    let named =
        json!({"ID": "1", "Name": "geo", "Token": "hunter2", "Service": {"Service": "web"}});
    let unnamed = json!({"ID": "2", "Service": {"Service": "web"}});
    for query in [named, unnamed] {
        let command = json!({"PreparedQueryPut": {"query": query, "create": true}});
        let command: Command = serde_json::from_value(command).unwrap();
        let index = store.index() + 1;
        let request_id = RequestId(2, index);
        store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
    }

    let listed = |rules: &str| {
        let (rows, is_filtered) =
            run(&store, rules, &query::PreparedQueryList { partition: "default".into() });

        let formatted = rows.iter().map(|row| format!("{}{}", row.id, row.token.expose()));
        (formatted.collect::<Vec<_>>().join(" "), is_filtered)
    };
    assert_eq!(listed(""), (String::new(), true));
    assert_eq!(listed(&rule("query", "geo")), ("1<hidden>".to_owned(), false));
    assert_eq!(listed("acl = \"write\""), ("1hunter2 2".to_owned(), false));

    let one = |rules: &str, id: &str| {
        let query = query::PreparedQueryGet { partition: "default".into(), id: id.into() };
        let found = run(&store, rules, &query).0;
        found.map(|query| query.id.to_string())
    };
    assert_eq!(one("", "1"), Err(QueryLookupError::Hidden));
    assert_eq!((one("", "2"), one("", "3")), (Ok("2".to_owned()), Err(QueryLookupError::Unknown)));
}

#[test]
fn result_is_fully_visible_if_every_row_is() {
    let store = store();
    let scope = DEFAULT_SCOPE();
    let namespace = Str::from(DEFAULT);
    let instances = query::InstanceList { scope: scope.clone(), namespace: namespace.clone() };
    let checks = query::ChecksInState { scope: scope.clone(), namespace, state: "any".into() };
    let keys = query::KvList { tenancy: Tenancy::default(), prefix: "a/".into() };
    let services = rule("service_prefix", "") + &rule("node_prefix", "");
    fn check(store: &Store, query: &impl StoreQuery, rules: &str) {
        let is_fully_visible =
            |rules: &str| query.is_fully_visible(&store.query(query), &authorizer(rules));
        assert!(is_fully_visible(rules) && !is_fully_visible(""), "{query:?}");
    }
    check(&store, &instances, &services);
    check(&store, &checks, &services);
    check(&store, &query::NodeList { scope }, &rule("node_prefix", "n"));
    check(&store, &keys, &rule("key_prefix", "a/"));
}
