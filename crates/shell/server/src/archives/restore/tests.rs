//! A restored CA is kept only if it can sign.

use model::connect::{CaSettings, CaState};
use state::{Envelope, FORMAT, RequestId};

use super::*;

/// Seconds since 1970 at which the roots are created.
const CREATED: u64 = 1_700_000_000;

fn root() -> pki::NewRoot {
    pki::new_root("5090d317", &CaSettings::default(), CREATED).unwrap()
}

fn store(root: pki::NewRoot) -> Store {
    let command = Command::CaInitialise(CaState {
        cluster_id: "5090d317".to_owned(),
        roots: vec![root.root],
        private_key: root.private_key,
        config: CaSettings::default().config,
        retired: std::collections::BTreeMap::new(),
        create_index: 0,
    });
    let mut store = Store::default();
    store.apply(1, &Envelope { format: FORMAT, now: 1, request_id: RequestId(1, 1), command });
    store
}

#[test]
fn a_ca_that_can_sign_is_kept_and_an_expired_root_is_reported() {
    let mut store = store(root());
    assert_eq!(check_ca(&mut store, Timestamp::from_millis(CREATED * 1_000)), None);
    let warning = check_ca(&mut store, Timestamp::from_millis(2 * CREATED * 1_000)).unwrap();
    assert!(warning.starts_with("the CA root in the archive expired at 2033-"), "{warning}");
    assert!(store.ca_state().is_some());
}

#[test]
fn a_ca_with_the_key_of_another_certificate_is_discarded() {
    let mut store = store(pki::NewRoot { private_key: root().private_key, ..root() });
    let warning = check_ca(&mut store, Timestamp(0)).unwrap();
    assert!(warning.ends_with("this cluster has a new CA, and peers need new tokens"), "{warning}");
    assert!(store.ca_state().is_none());
}
