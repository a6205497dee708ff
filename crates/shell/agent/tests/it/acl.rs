//! Tests of ACL enforcement on the DNS and gRPC ports under a default-deny policy.

mod busy;
mod dataplane;
mod dns_lookups;
mod methods;

use agent::Agent;
use model::{Caller, Secret, Tenancy, acl::Token};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::{Value, json};
use state::{AclCommand, Command, query};
use tokio::time::Instant;
use uuid::Uuid;

use crate::peering::{free_port, start_with};

/// Secrets of the tokens under test. The empty string means no token.
const TOKENS: [&str; 6] = ["", "unknown", "wrong-partition", "read-only", "right", "management"];

/// Rules that grant everything relevant to DNS and gRPC.
const ALL_RULES: &str = r#"
    operator = "write" mesh = "write" peering = "write" acl = "write"
    node_prefix "" { policy = "write" }
    service_prefix "" { policy = "write" }
    query_prefix "" { policy = "write" }"#;

/// Starts a default-deny agent with [`TOKENS`], granting the given rules to the `"right"` token.
async fn start_default_deny(granted_rules: &str) -> Agent {
    let (dns, grpc) = (free_port(), free_port());
    let acl = "acl { enabled = true default_policy = \"deny\" }";
    let flags = ["-dns-port", &dns, "-grpc-port", &grpc, "-hcl", acl];
    let agent = Box::pin(start_with("dc1", &flags)).await;
    // The leader creates the two built-in policies shortly after startup.
    let policies = query::PolicyList { tenancy: Tenancy::default() };
    let stored = || agent.server().unwrap().store().query(&policies);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while stored().len() != 2 {
        assert!(Instant::now() < deadline, "timed out waiting for the built-in policies");
        tokio::task::yield_now().await;
    }
    let partition = json!({"Name": "other", "ModifyIndex": 0});
    apply_command(&agent, json!({"PartitionPut": {"partition": partition, "create": true}})).await;
    for (name, partition, rules) in
        [("wrong-partition", "other", ALL_RULES), ("right", "default", granted_rules)]
    {
        let id = Uuid::new_v4().to_string();
        let policy = json!({"ID": id, "Name": name, "Description": "", "Rules": rules, "Partition": partition});
        apply_command(&agent, json!({"Acl": {"PolicyPut": {"policy": policy, "create": true}}}))
            .await;
        create_token(&agent, name, partition, name).await;
    }
    create_token(&agent, "read-only", "default", "builtin/global-read-only").await;
    create_token(&agent, "management", "default", "global-management").await;
    agent
}

async fn create_token(agent: &Agent, secret: &str, partition: &str, policy: &str) {
    let (accessor, secret) = (Uuid::new_v4().to_string(), Secret::new(secret.to_owned()));
    let mut token = Token::new(&Tenancy::of_partition(partition), accessor.into(), secret);
    token.grants =
        serde_json::from_value(json!({"Policies": [{"ID": "", "Name": policy}]})).unwrap();
    let command = Command::Acl(AclCommand::TokenPut { token, create: true });
    agent.cluster().command(&Caller::Server, command).await.unwrap();
}

async fn apply_command(agent: &Agent, command: Value) {
    let read = serde_json::from_value(command.clone());
    let command = read.unwrap_or_else(|error| panic!("{error}: {command}"));
    agent.cluster().command(&Caller::Server, command).await.unwrap();
}
