//! `consul join` and `consul force-leave`.

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

#[test]
fn join_succeeds_if_one_address_responds() {
    let server = MockServer::start(vec![
        MockResponse::new("PUT", "/v1/agent/join/a", 500, "no"),
        MockResponse::new("PUT", "/v1/agent/join/b", 200, ""),
    ]);
    let run = CliRunner::against(&server);
    let joined = run.consul(&["join", "-wan", "a", "b"]);
    assert_eq!(joined.stdout, "Successfully joined cluster by contacting 1 nodes.\n");
    let join_error = "Error joining address 'a': Unexpected response code: 500 (no)\n";
    assert_eq!((joined.exit, &*joined.stderr), (0, join_error));
    assert_eq!(
        server.request_lines(),
        ["PUT /v1/agent/join/a?wan=1", "PUT /v1/agent/join/b?wan=1"]
    );
    let all_failed = failure(1, &format!("{join_error}Failed to join any nodes.\n"));
    assert_eq!(run.consul(&["join", "a"]), all_failed);
    let no_address = failure(1, "At least one address to join must be specified.\n");
    assert_eq!(run.consul(&["join"]), no_address);
}

#[test]
fn force_leave_takes_exactly_one_node() {
    let path = "/v1/agent/force-leave/old";
    let server = MockServer::start(vec![MockResponse::new("PUT", path, 200, "")]);
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["force-leave", "-prune", "old"]), success(""));
    assert_eq!(server.request_lines(), ["PUT /v1/agent/force-leave/old?prune=1"]);
    let too_many_nodes = failure(1, "A single node name must be specified to force leave.\n");
    assert_eq!(run.consul(&["force-leave", "old", "new"]), too_many_nodes);
}
