//! Tests for writing the autopilot configuration.

use model::AutopilotConfig;

use super::*;

fn put(store: &mut Store, min_quorum: u64, cas: Option<u64>) -> Reply {
    let config = AutopilotConfig { min_quorum, ..AutopilotConfig::default() };
    apply(store, Command::AutopilotPut { config, cas }).reply
}

fn stored_config(store: &Store) -> Option<(u64, u64, u64)> {
    let config = store.query(&query::AutopilotGet);
    config.map(|config| (config.min_quorum, config.create_index, config.modify_index))
}

#[test]
fn autopilot_config_put_is_check_and_set() {
    let mut store = Store::default();
    assert_eq!(stored_config(&store), None);
    assert_eq!(put(&mut store, 3, Some(0)), Reply::Bool(true));
    let (quorum, create, modify) = stored_config(&store).unwrap();
    assert_eq!((quorum, create), (3, modify));
    assert_eq!(
        put(&mut store, 5, Some(0)),
        Reply::Bool(false),
        "CAS index 0 fails once a configuration exists"
    );
    assert_eq!(put(&mut store, 5, Some(modify)), Reply::Bool(true));
    assert_eq!(put(&mut store, 7, Some(modify)), Reply::Bool(false));
    let (quorum, first, last) = stored_config(&store).unwrap();
    assert_eq!((quorum, first), (5, create));
    assert!(last > modify);
}
