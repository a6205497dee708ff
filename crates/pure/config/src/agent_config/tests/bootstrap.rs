//! Tests the choice of the bootstrap mode.

use super::*;
use crate::BootstrapMode::{Alone, Expect, Join};

#[test]
fn empty_server_waits_only_with_join_addresses_or_expect() {
    for (hcl, mode, min_quorum, warning) in [
        ("", Alone, 0, None),
        ("bootstrap_expect = 1", Alone, 0, None),
        ("retry_join = []", Alone, 0, None),
        ("retry_join = [\"a\"]", Join, 0, None),
        ("start_join = [\"a\"]", Join, 0, None),
        ("bootstrap_expect = 3", Expect(3), 3, None),
        ("bootstrap_expect = 5 autopilot { min_quorum = 0 }", Expect(5), 0, None),
        ("bootstrap_expect = 2", Expect(2), 2, Some("bootstrap_expect = 2: ")),
        ("bootstrap = true retry_join = [\"a\"]", Alone, 0, Some("bootstrap and retry_join")),
        ("bootstrap_expect = 3 read_replica = true", Join, 3, None),
        ("read_replica = true", Alone, 0, Some("read_replica has no effect")),
    ] {
        let (config, mut warnings) = build(&["-data-dir", "/d", "-server"], hcl).unwrap();
        assert_eq!((config.raft.mode, config.autopilot.min_quorum), (mode, min_quorum), "{hcl}");
        warnings.retain(|text| text.starts_with("bootstrap") || text.starts_with("read_replica"));
        match warning {
            Some(start) => assert!(warnings[0].starts_with(start), "{hcl}: {warnings:?}"),
            None => assert_eq!(warnings, [""; 0], "{hcl}"),
        }
    }
}
