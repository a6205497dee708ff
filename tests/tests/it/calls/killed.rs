//! Tests that killing a sidecar ends its connections with a reset rather than a clean EOF.

use std::io::{ErrorKind, Read};

use super::{MeshFixture, start_sidecar};

#[test]
fn killed_sidecar_resets_its_connections() {
    let mut mesh = MeshFixture::start("killed-sidecar");
    mesh.create_allow_intention();
    for (side, label) in ["the callee's", "the caller's"].into_iter().enumerate() {
        let mut open_connection = mesh.wait_for_successful_call();
        mesh.proxies[side].kill().unwrap();
        let end = open_connection.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(end, Err(ErrorKind::ConnectionReset), "{label} sidecar");
        if side == 0 {
            mesh.proxies[0] = start_sidecar(&mesh.scratch, &mesh.alpha, "db");
        }
    }
}
