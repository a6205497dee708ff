//! Tests for the atomicity and results of transactions.

use model::{
    TxnError, TxnOperation, TxnResult,
    txn::{CatalogVerb, KvVerb},
};

use super::*;

fn kv_op(verb: KvVerb, name: &str, value: &str, index: u64) -> TxnOperation {
    let entry = json!({"Key": name, "Value": null, "ModifyIndex": index});
    let entry: KvEntry = serde_json::from_value(entry).unwrap();
    TxnOperation::Kv(verb, KvEntry { value: value.into(), ..entry })
}

fn apply_txn(
    store: &mut Store,
    operations: Vec<TxnOperation>,
) -> Result<Vec<TxnResult>, Vec<TxnError>> {
    match apply(store, Command::Txn(operations)).reply {
        Reply::Results(results) => Ok(results),
        Reply::Rejected(ApplyError::Txn(errors)) => Err(errors),
        other => panic!("{other:?}"),
    }
}

fn error_messages(outcome: Result<Vec<TxnResult>, Vec<TxnError>>) -> Vec<String> {
    let errors = outcome.unwrap_err();
    errors.iter().map(|error| format!("{}: {}", error.op_index, error.what)).collect()
}

/// Formats KV results as `key=value` and other rows by name.
fn summarize(results: &[TxnResult]) -> Vec<String> {
    let show = |result: &TxnResult| match result {
        TxnResult::Kv(entry) => format!("{}={}", entry.key, String::from_utf8_lossy(&entry.value)),
        TxnResult::Node(node) => format!("node {}", node.node),
        TxnResult::Service(service) => format!("service {}", service.id),
        TxnResult::Check(check) => format!("check {}", check.check_id),
    };
    results.iter().map(show).collect()
}

#[test]
fn operations_observe_earlier_operations() {
    let mut store = Store::default();
    let results = apply_txn(
        &mut store,
        vec![
            kv_op(KvVerb::Set, "a/1", "one", 0),
            kv_op(KvVerb::Cas, "a/2", "two", 0),
            kv_op(KvVerb::GetTree, "a/", "", 0),
            kv_op(KvVerb::Delete, "a/1", "", 0),
            kv_op(KvVerb::CheckNotExists, "a/1", "", 0),
            kv_op(KvVerb::GetOrEmpty, "a/1", "", 0),
        ],
    );
    let results = results.unwrap();
    // Write results omit the value.
    assert_eq!(summarize(&results), ["a/1=", "a/2=", "a/1=one", "a/2=two", "a/1="]);
    let TxnResult::Kv(entry) = &results[0] else { panic!("expected a KV result") };
    assert_eq!((entry.create_index, entry.modify_index), (store.index(), store.index()));
}

#[test]
fn failure_rolls_back_and_reports_every_error() {
    let mut store = Store::default();
    apply(&mut store, kv_put("a", "old"));
    let outcome = apply_txn(
        &mut store,
        vec![
            kv_op(KvVerb::Set, "a", "new", 0),
            kv_op(KvVerb::Cas, "a", "newer", 77),
            kv_op(KvVerb::Get, "nothing", "", 0),
            kv_op(KvVerb::CheckNotExists, "a", "", 0),
            kv_op(KvVerb::Lock, "a", "", 0),
            kv_op(KvVerb::DeleteCas, "a", "", 77),
        ],
    );
    assert_eq!(
        error_messages(outcome),
        [
            "1: failed to set key \"a\", index is stale",
            "2: key \"nothing\" doesn't exist",
            "3: key \"a\" exists",
            "4: missing session",
            "5: failed to delete key \"a\", index is stale",
        ]
    );
    let read = store.read_txn(&[kv_op(KvVerb::Get, "a", "", 0)]).unwrap();
    assert_eq!(summarize(&read), ["a=old"]);
}

#[test]
fn nodes_instances_and_checks_are_written_together() {
    use CatalogVerb::{Cas, Delete, DeleteCas, Get, Set};
    let mut store = Store::default();
    let node_op =
        |verb, index| TxnOperation::Node(verb, Box::new(Node { modify_index: index, ..node("n") }));
    let service_op = |verb, index| {
        let service = NodeService::new("web-1".into(), "web".into());
        TxnOperation::Service(
            verb,
            "n".into(),
            Box::new(NodeService { modify_index: index, ..service }),
        )
    };
    let check_op = |verb, index| {
        let mut check = HealthCheck::new("n".into(), "web-1:http".into());
        check.service_id = "web-1".into();
        TxnOperation::Check(verb, Box::new(HealthCheck { modify_index: index, ..check }))
    };
    let missing = apply_txn(&mut store, vec![service_op(Set, 0)]);
    assert_eq!(error_messages(missing), ["0: Missing node registration"]);
    let written =
        apply_txn(&mut store, vec![node_op(Set, 0), service_op(Cas, 0), check_op(Set, 0)]).unwrap();
    assert_eq!(summarize(&written), ["node n", "service web-1", "check web-1:http"]);
    let index = store.index();
    let stale = vec![node_op(Cas, 1), service_op(Cas, 0), check_op(DeleteCas, 1)];
    assert_eq!(
        error_messages(apply_txn(&mut store, stale)),
        [
            "0: failed to set node \"n\", index is stale",
            "1: failed to set service \"web-1\" on node \"n\", index is stale",
            "2: failed to delete check \"web-1:http\" on node \"n\", index is stale",
        ]
    );
    let read = [node_op(Get, 0), service_op(Get, 0), check_op(Get, 0)];
    assert_eq!(summarize(&store.read_txn(&read).unwrap()), summarize(&written));
    let deletes =
        vec![check_op(DeleteCas, index), service_op(Delete, 0), node_op(DeleteCas, index)];
    assert_eq!(apply_txn(&mut store, deletes), Ok(Vec::new()));
    assert_eq!(store.read_txn(&read).unwrap_err().len(), 3);
}

#[test]
fn retry_is_deduplicated_and_only_small_results_are_cached() {
    let mut store = Store::default();
    for (at, size) in [(2, 10), (4, 100_000)] {
        let operations =
            vec![kv_op(KvVerb::Set, "a", &"x".repeat(size), 0), kv_op(KvVerb::Get, "a", "", 0)];
        let once = envelope(at, Command::Txn(operations));
        let first = store.apply(at, &once).reply;
        let again = store.apply(at + 1, &once);
        assert_eq!(again.touched, []);
        match size {
            10 => assert_eq!(again.reply, first),
            _ => assert_eq!(again.reply, Reply::Rejected(ApplyError::TxnResultEvicted)),
        }
    }
}

#[test]
fn result_size_is_bounded() {
    let mut store = Store::default();
    for part in 0..8 {
        apply(&mut store, kv_put(&format!("all/{part}"), &"x".repeat(3 << 20)));
    }
    let read = |tree: &str, count| vec![kv_op(KvVerb::GetTree, tree, "", 0); count];
    assert_eq!(
        store.read_txn(&read("all/", 1)).unwrap().len(),
        8,
        "one operation may read as much as a standalone request"
    );
    assert_eq!(store.read_txn(&read("all/1", 6)).unwrap().len(), 6);
    let rejected = error_messages(apply_txn(&mut store, read("all/1", 128)));
    let text = "6: the transaction results exceed 16 MiB, not counting the largest operation; read \
         large key trees in separate requests";
    assert_eq!(rejected, [text]);
}
