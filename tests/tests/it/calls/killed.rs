//! A connection broken by a killed sidecar must end with a reset, not a clean EOF.

use std::io::{ErrorKind, Read};

use super::{MeshFixture, proxy};

#[test]
fn killed_sidecar_resets_its_connections() {
    let mut calls = MeshFixture::start("killed-sidecar");
    calls.allow();
    for (side, label) in ["the callee's", "the caller's"].into_iter().enumerate() {
        let mut open = calls.first_successful_call();
        calls.proxies[side].kill().unwrap();
        let end = open.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(end, Err(ErrorKind::ConnectionReset), "{label} sidecar");
        if side == 0 {
            calls.proxies[0] = proxy(&calls.scratch, &calls.alpha, "db");
        }
    }
}
