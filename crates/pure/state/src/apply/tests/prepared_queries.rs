//! Tests for the validation and lifetime of prepared queries and coordinates.

use model::{NodeCoordinate, PreparedQuery, catalog::Deregistration};

use super::*;

const ID: &str = "4f3e2d1c-0b9a-4887-9665-544332211000";
const OTHER_ID: &str = "4f3e2d1c-0b9a-4887-9665-544332211001";
const SESSION_ID: &str = "6d1f0b52-8c3e-4a17-9d40-5e6f7a8b9c0d";

fn query(id: &str, extra: &serde_json::Value) -> PreparedQuery {
    let mut query = json!({"ID": id, "Service": {"Service": "web"}});
    query.as_object_mut().unwrap().extend(extra.as_object().unwrap().clone());
    serde_json::from_value(query).unwrap()
}

fn put(store: &mut Store, id: &str, create: bool, extra: serde_json::Value) -> String {
    let query = query(id, &extra);
    match apply(store, Command::PreparedQueryPut { query, create }).reply {
        Reply::Rejected(error) => error.to_string(),
        other => format!("{other:?}"),
    }
}

/// Returns the ID of the query that `name` resolves to.
fn resolved_id(store: &Store, name: &str) -> Option<String> {
    let query = query::PreparedQueryResolve { partition: "default".into(), name: name.into() };
    let found = store.query(&query);
    found.ok().map(|query| query.id.to_string())
}

#[test]
fn query_names_are_unique() {
    let mut store = Store::default();
    assert_eq!(put(&mut store, ID, true, json!({"Name": "web"})), "Done");
    assert_eq!(
        put(&mut store, OTHER_ID, true, json!({"Name": "WEB"})),
        "name 'WEB' aliases an existing query name"
    );
    assert_eq!(
        put(&mut store, OTHER_ID, true, json!({"Name": ID})),
        format!("name '{ID}' aliases an existing query ID")
    );
    let not_found = format!("Cannot modify non-existent prepared query: '{OTHER_ID}'");
    assert_eq!(put(&mut store, OTHER_ID, false, json!({"Name": "x"})), not_found);
    assert_eq!(put(&mut store, ID, false, json!({"Name": "shop"})), "Done");
    assert_eq!(
        (resolved_id(&store, "web"), resolved_id(&store, "Shop")),
        (None, Some(ID.to_owned()))
    );
    assert_eq!(put(&mut store, OTHER_ID, true, json!({"Name": "web"})), "Done");

    let delete = || Command::PreparedQueryDelete { partition: "default".into(), id: ID.into() };
    assert_eq!(apply(&mut store, delete()).reply, Reply::Done);
    let again = apply(&mut store, delete()).reply;
    assert_eq!(again, Reply::Rejected(ApplyError::UnknownPreparedQuery(ID.into())));
    assert_eq!(resolved_id(&store, "shop"), None);
}

#[test]
fn unknown_name_resolves_to_longest_matching_template() {
    let mut store = Store::default();
    let template = |name: &str| json!({"Name": name, "Template": {"Type": "name_prefix_match"}});
    assert_eq!(put(&mut store, ID, true, template("")), "Done");
    let taken = "a query template with an empty name already exists";
    assert_eq!(put(&mut store, OTHER_ID, true, template("")), taken);
    assert_eq!(put(&mut store, OTHER_ID, true, template("geo-")), "Done");
    let third = "4f3e2d1c-0b9a-4887-9665-544332211002";
    assert_eq!(put(&mut store, third, true, json!({"Name": "geo-web"})), "Done");
    let fourth = "4f3e2d1c-0b9a-4887-9665-544332211003";
    assert_eq!(put(&mut store, fourth, true, template("geo-é")), "Done");
    for (name, id) in [
        ("geo-db", OTHER_ID),
        ("Geo-DB", OTHER_ID),
        ("ge", ID),
        ("geo-web", third),
        ("geo-É1", fourth),
        // `ê` has the same first UTF-8 byte as `é`, but must not match the template `geo-é`.
        ("geo-ê", OTHER_ID),
        ("zzz", ID),
    ] {
        assert_eq!(resolved_id(&store, name).as_deref(), Some(id), "{name}");
    }
    let by_id = query::PreparedQueryResolve { partition: "default".into(), name: ID.into() };

    assert_eq!(store.query(&by_id), Err(query::QueryLookupError::TemplateById));
}

#[test]
fn query_is_deleted_with_its_session() {
    let mut store = Store::default();
    apply(&mut store, register("n", "web", "web-1", "passing"));
    let bound = json!({"Session": SESSION_ID});
    let unknown = format!("invalid session {SESSION_ID:?}");
    assert_eq!(put(&mut store, ID, true, bound.clone()), unknown);
    let session = serde_json::from_value(json!({"ID": SESSION_ID, "Node": "n"})).unwrap();
    apply(&mut store, Command::SessionCreate(session));
    assert_eq!(put(&mut store, ID, true, bound), "Done");
    assert_eq!(put(&mut store, OTHER_ID, true, json!({"Name": "stays"})), "Done");
    let end = Command::SessionDestroy { tenancy: Tenancy::default(), id: SESSION_ID.into() };
    apply(&mut store, end);
    let all = query::PreparedQueryList { partition: "default".into() };
    let remaining = store.query(&all);
    assert_eq!(remaining.iter().map(|query| &*query.id).collect::<Vec<_>>(), [OTHER_ID]);
}

#[test]
fn query_watch_fires_only_for_that_query() {
    let mut store = Store::default();
    put(&mut store, ID, true, json!({"Name": "a"}));
    let (_, index, watched) = store
        .query_tracked(&query::PreparedQueryGet { partition: "default".into(), id: ID.into() });
    let wakes = |applied: &Applied| {
        applied
            .touched
            .iter()
            .any(|touched| watched.iter().any(|dependency| dependency.is_triggered_by(touched)))
    };
    let write = |store: &mut Store, id: &str, create, name: &str| {
        let query = query(id, &json!({"Name": name}));
        apply(store, Command::PreparedQueryPut { query, create })
    };
    assert!(!wakes(&write(&mut store, OTHER_ID, true, "b")));
    assert!(!wakes(&write(&mut store, ID, false, "a")), "nothing has changed");
    assert!(wakes(&write(&mut store, ID, false, "c")));
    let again = query::PreparedQueryGet { partition: "default".into(), id: ID.into() };
    assert!(store.query_tracked(&again).1 > index);
}

#[test]
fn coordinate_lifetime_follows_its_node() {
    let mut store = Store::default();
    let row = |node: &str| -> NodeCoordinate {
        serde_json::from_value(json!({"Node": node, "Coord": {}})).unwrap()
    };
    let nodes_with_coordinates = |store: &Store| {
        let query = query::CoordinateList { partition: "default".into() };
        let rows = store.query(&query);
        rows.iter().map(|row| row.node.to_string()).collect::<Vec<_>>()
    };
    apply(&mut store, register("n", "web", "web-1", "passing"));
    apply(&mut store, Command::CoordinatesPut(vec![row("n"), row("nobody")]));
    assert_eq!(nodes_with_coordinates(&store), ["n"]);
    let again = apply(&mut store, Command::CoordinatesPut(vec![row("n")]));
    assert_eq!(again.touched, [], "an identical write must not wake watchers");
    apply(
        &mut store,
        Command::Deregister(Deregistration {
            scope: Scope::default(),
            node: "n".into(),
            namespace: "default".into(),
            service_id: "".into(),
            check_id: "".into(),
        }),
    );
    assert!(nodes_with_coordinates(&store).is_empty());
}
