//! Tests that a restored CA is kept only if it can sign certificates.

use model::connect::{CaSettings, CaState};
use state::{Envelope, FORMAT, RequestId};

use super::*;

/// Creation time of the roots, in Unix seconds.
const CREATED_AT_SECS: u64 = 1_700_000_000;

fn new_root() -> pki::NewRoot {
    pki::new_root("5090d317", &CaSettings::default(), CREATED_AT_SECS).unwrap()
}

fn store(new_root: pki::NewRoot) -> Store {
    let command = Command::CaInitialise(CaState {
        cluster_id: "5090d317".to_owned(),
        roots: vec![new_root.root],
        private_key: new_root.private_key,
        config: CaSettings::default().config,
        vault: None,
        written: Default::default(),
        retired: std::collections::BTreeMap::new(),
        create_index: 0,
    });
    let mut store = Store::default();
    store.apply(1, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 1), command });
    store
}

/// Covers cluster/C-34.
#[test]
fn keeps_usable_ca_and_warns_of_expired_root() {
    let mut store = store(new_root());
    assert_eq!(
        discard_unusable_ca(&mut store, Timestamp::from_millis(CREATED_AT_SECS * 1_000)),
        None
    );
    let warning =
        discard_unusable_ca(&mut store, Timestamp::from_millis(2 * CREATED_AT_SECS * 1_000))
            .unwrap();
    assert!(warning.starts_with("the CA root in the archive expired at 2033-"), "{warning}");
    assert!(store.ca_state().is_some());
}

/// Covers cluster/C-34.
#[test]
fn discards_ca_with_mismatched_key() {
    let mut store = store(pki::NewRoot { private_key: new_root().private_key, ..new_root() });
    let warning = discard_unusable_ca(&mut store, Timestamp(0)).unwrap();
    assert!(warning.ends_with("this cluster has a new CA, and peers need new tokens"), "{warning}");
    assert!(store.ca_state().is_none());
}
