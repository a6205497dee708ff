//! `consul join` and `consul force-leave`.

use crate::run::{Run, failure, success};
use crate::server::{Answer, Server};

#[test]
fn join_succeeds_if_one_address_responds() {
    let server = Server::start(vec![
        Answer::new("PUT", "/v1/agent/join/a", 500, "no"),
        Answer::new("PUT", "/v1/agent/join/b", 200, ""),
    ]);
    let run = Run::against(&server);
    let joined = run.consul(&["join", "-wan", "a", "b"]);
    assert_eq!(joined.stdout, "Successfully joined cluster by contacting 1 nodes.\n");
    let refused = "Error joining address 'a': Unexpected response code: 500 (no)\n";
    assert_eq!((joined.exit, &*joined.stderr), (0, refused));
    assert_eq!(server.lines(), ["PUT /v1/agent/join/a?wan=1", "PUT /v1/agent/join/b?wan=1"]);
    let nobody = failure(1, &format!("{refused}Failed to join any nodes.\n"));
    assert_eq!(run.consul(&["join", "a"]), nobody);
    let without = failure(1, "At least one address to join must be specified.\n");
    assert_eq!(run.consul(&["join"]), without);
}

#[test]
fn force_leave_takes_exactly_one_node() {
    let path = "/v1/agent/force-leave/old";
    let server = Server::start(vec![Answer::new("PUT", path, 200, "")]);
    let run = Run::against(&server);
    assert_eq!(run.consul(&["force-leave", "-prune", "old"]), success(""));
    assert_eq!(server.lines(), ["PUT /v1/agent/force-leave/old?prune=1"]);
    let several = failure(1, "A single node name must be specified to force leave.\n");
    assert_eq!(run.consul(&["force-leave", "old", "new"]), several);
}
