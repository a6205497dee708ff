//! Tests of an agent in a non-default partition.

use std::fs;

use agent::{Agent, LoadError};
use model::{Caller, Partition, Scope};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use state::{Command, query};
use tokio::time::Instant;

/// Returns HCL that disables all listeners and assigns a free server port.
fn hcl_without_listeners() -> String {
    let server = ports::free_port();
    format!("ports {{ http = -1 https = -1 dns = -1 grpc = -1 grpc_tls = -1 server = {server} }}")
}

fn load(extra: &[&str]) -> Result<(config::AgentArgs, config::AgentConfig), LoadError> {
    let ports = hcl_without_listeners();
    let common = ["-dev", "-bind=127.0.0.1", "-node=n", "-partition=ops", "-hcl", &ports];
    let args = config::parse_args(&[&common, extra].concat()).unwrap();
    let (mut config, warnings) = agent::load(&args)?;
    ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
    assert!(warnings.is_empty(), "{warnings:?}");
    Ok((args, config))
}

/// Returns the IDs of the node's services and checks in a partition.
fn registered_ids(agent: &Agent, partition: &str) -> (Vec<String>, Vec<String>) {
    let (scope, node) = (Scope::local(partition), "n".into());
    let query = query::NodeServices { scope: scope.clone(), namespace: "*".into(), node };
    let services = match agent.server().unwrap().store().query(&query) {
        Some((_, services)) => services,
        None => Vec::new(),
    };
    let query = query::NodeChecks { scope, namespace: "*".into(), node: "n".into() };
    let checks = agent.server().unwrap().store().query(&query);
    (
        services.iter().map(|row| row.id.to_string()).collect(),
        checks.iter().map(|row| row.check_id.to_string()).collect(),
    )
}

async fn wait_until(agent: &Agent, condition: impl Fn(&Agent) -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !condition(agent) {
        assert!(Instant::now() < deadline, "{:?}", registered_ids(agent, "ops"));
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_registers_when_its_partition_is_created() {
    let service = "service { name = \"web\" check { ttl = \"1h\" } }";
    let (args, config) = load(&["-hcl", service]).unwrap();
    let (agent, _) = Agent::start(args, config).await.unwrap();
    let server_rows = (vec!["consul".to_owned()], vec!["serfHealth".to_owned()]);
    wait_until(&agent, |agent| registered_ids(agent, "default") == server_rows).await;
    assert_eq!(registered_ids(&agent, "ops"), (Vec::new(), Vec::new()));
    let partition = Partition { name: "ops".into(), ..Partition::builtin() };
    let create = Command::PartitionPut { partition, create: true };
    agent.server().unwrap().cluster().command(&Caller::Server, create).await.unwrap();
    agent.local().sync_control().flush(Instant::now() + WAIT_TIMEOUT).await.unwrap();
    let all = (vec!["web".to_owned()], vec!["serfHealth".to_owned(), "service:web".to_owned()]);
    wait_until(&agent, |agent| registered_ids(agent, "ops") == all).await;
    assert_eq!(registered_ids(&agent, "default"), server_rows);
    agent.shutdown().await;
}

#[tokio::test]
async fn a_definition_for_another_partition_names_its_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("web.hcl");
    for text in [
        "service { name = \"web\" partition = \"dev\" }",
        "check { name = \"mem\" ttl = \"1s\" partition = \"dev\" }",
        "service { name = \"web\" connect { sidecar_service { partition = \"dev\" } } }",
    ] {
        fs::write(&path, format!("\n{text}")).unwrap();
        let (args, config) = load(&["-config-file", path.to_str().unwrap()]).unwrap();
        let error = Agent::start(args, config).await.unwrap_err().to_string();
        assert!(
            error.contains("partition \"dev\" does not match the agent's partition \"ops\""),
            "{error}"
        );
        assert!(error.contains(&format!("({} line 2)", path.display())), "{error}");
    }
}

/// Starts a server in a partition, with a service and a data directory.
async fn start_in_partition(partition: &str, data_dir: &str) -> Agent {
    let service = "service { name = \"web\" check { ttl = \"1h\" } }";
    let base_args = ["-server", "-bootstrap", "-bind=127.0.0.1", "-node=n", "-data-dir", data_dir];
    let ports = hcl_without_listeners();
    let rest = ["-partition", partition, "-hcl", &ports, "-hcl", service];
    let args = config::parse_args(&[&base_args[..], &rest].concat()).unwrap();
    let (mut config, _) = agent::load(&args).unwrap();
    ports::use_ephemeral([&mut config.cluster.rpc_bind, &mut config.cluster.serf_lan_bind]);
    Agent::start(args, config).await.unwrap().0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moved_agent_deregisters_from_former_partition() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().to_str().unwrap();
    let none = (Vec::new(), Vec::new());
    let server = (vec!["consul".to_owned()], vec!["serfHealth".to_owned()]);
    let all = (vec!["web".to_owned()], vec!["serfHealth".to_owned(), "service:web".to_owned()]);
    let agent = start_in_partition("ops", data_dir).await;
    for name in ["ops", "dev"] {
        let partition = Partition { name: name.into(), ..Partition::builtin() };
        let create = Command::PartitionPut { partition, create: true };
        agent.server().unwrap().cluster().command(&Caller::Server, create).await.unwrap();
    }
    wait_until(&agent, |agent| registered_ids(agent, "ops") == all).await;
    agent.shutdown().await;

    let agent = start_in_partition("dev", data_dir).await;
    wait_until(&agent, |agent| {
        registered_ids(agent, "dev") == all && registered_ids(agent, "ops") == none
    })
    .await;
    let nodes = query::NodeList { scope: Scope::local("ops") };
    assert!(agent.server().unwrap().store().query(&nodes).is_empty());
    agent.shutdown().await;

    let agent = start_in_partition("default", data_dir).await;
    let both = (vec!["consul".to_owned(), "web".to_owned()], all.1.clone());
    wait_until(&agent, |agent| {
        registered_ids(agent, "default") == both && registered_ids(agent, "dev") == none
    })
    .await;
    agent.shutdown().await;

    let agent = start_in_partition("ops", data_dir).await;
    wait_until(&agent, |agent| {
        registered_ids(agent, "ops") == all && registered_ids(agent, "default") == server
    })
    .await;
    agent.shutdown().await;
}
