//! Tests of restarting a server under a new node name, and of node IDs that an earlier release
//! stored under several names.

use std::{fs, path::Path, time::Duration};

use model::{Scope, acl::AclSettings, catalog::Registration};
use raft::{Consensus, Options, Storage, rt};
use server::{Server, ServerOptions};
use state::{Command, Reply, query};

use super::{FIRST_NODE_ID, SECOND_NODE_ID, options, start_server, wait_until};

/// The last apply version that does not support renaming nodes.
const VERSION_BEFORE_RENAMES: u32 = 4;

fn node_names(server: &Server) -> Vec<String> {
    let nodes = server.store().query(&query::NodeList { scope: Scope::default() });
    nodes.iter().map(|node| node.node.to_string()).collect()
}

async fn register(consensus: &Consensus, name: &str, id: &str) {
    let node = serde_json::json!({"ID": id, "Node": name, "Address": "127.0.0.1"});
    let command = Command::Register(Registration {
        scope: Scope::default(),
        node: serde_json::from_value(node).unwrap(),
        skip_node_update: false,
        service: None,
        checks: Vec::new(),
    });
    assert_eq!(consensus.propose(rt::request_id(), command).await.unwrap(), Reply::Bool(true));
}

/// Writes a data directory as an earlier release would have, containing the given `(name, ID)`
/// nodes.
async fn write_old_data(directory: &Path, nodes: &[(&str, &str)]) {
    let options = Options::new(Storage::Directory(directory.into()), "127.0.0.1:8300");
    let consensus = Consensus::open(Options { apply_version: VERSION_BEFORE_RENAMES, ..options });
    let consensus = consensus.await.unwrap();
    consensus.ready(rt::now() + Duration::from_secs(60)).await.unwrap();
    wait_until("the version is agreed", || {
        consensus.store().apply_version() >= VERSION_BEFORE_RENAMES
    })
    .await;
    for (name, id) in nodes {
        register(&consensus, name, id).await;
    }
    consensus.shutdown().await;
}

#[tokio::test]
async fn restart_under_new_name_removes_old_node() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["old", "new"] {
        let options = options(directory.path(), FIRST_NODE_ID, AclSettings::default());
        let server = Server::open(ServerOptions { node_name: name.into(), ..options });
        let server = server.await.unwrap();
        server.initialized().await;
        assert_eq!(node_names(&server), [name]);
        server.shutdown().await;
    }
}

#[tokio::test]
async fn removes_former_server_names_and_logs_other_duplicates() {
    let directory = tempfile::tempdir().unwrap();
    // The current name `n` is already stored with this ID, so registering it again does not count
    // as a rename.
    let nodes = [
        ("former", FIRST_NODE_ID),
        ("n", FIRST_NODE_ID),
        ("x", SECOND_NODE_ID),
        ("y", SECOND_NODE_ID),
    ];
    write_old_data(directory.path(), &nodes).await;

    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(log.reopen().unwrap());
    // The runtime has one thread, so this thread-local subscriber also captures logs from the
    // server's tasks.
    let _logging = tracing::subscriber::set_default(subscriber.finish());
    let warnings = || -> Vec<String> {
        let text = fs::read_to_string(log.path()).unwrap();
        let lines = text.lines().filter(|line| line.contains("several nodes share one ID"));
        lines.map(str::to_owned).collect()
    };

    let server = start_server(directory.path(), FIRST_NODE_ID).await;
    wait_until("the duplicates are reported", || !warnings().is_empty()).await;
    assert_eq!(node_names(&server), ["n", "x", "y"]);
    let [warning] = &warnings()[..] else {
        panic!("expected exactly one warning: {:?}", warnings())
    };
    for part in ["WARN", SECOND_NODE_ID, "\"x, y\""] {
        assert!(warning.contains(part), "{warning}");
    }
    server.shutdown().await;
}
