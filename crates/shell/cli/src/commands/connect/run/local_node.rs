//! The node of the local agent, and the ACL tokens that belong to it.

use model::Secret;
use model::join::{HostToken, TokenPurpose, Workloads, split_service};
use serde_json::{Value, json};

use crate::client::Client;
use crate::report::{Failure, ResultExt};

pub(super) struct LocalNode {
    name: String,
    /// Empty for the default partition.
    pub(super) partition: String,
    /// `true` if `cluster init` or `join` set up this agent, so the servers track its tokens.
    is_joined: bool,
}

impl LocalNode {
    pub(super) async fn read(operator: &Client) -> Result<Self, Failure> {
        let agent = operator.get("/v1/agent/self").fetch::<Value>().await;
        let agent = agent.context("Error reading the agent's node name")?;
        let field = |name| agent["Config"][name].as_str().unwrap_or_default().to_owned();
        let is_joined = agent["DebugConfig"]["AgentCAEnabled"] == true;
        Ok(Self { name: field("NodeName"), partition: field("Partition"), is_joined })
    }

    /// Creates the ACL token of a service. On a host that `cluster init` or `join` set up, the
    /// token is tied to the host, so that `cluster remove` deletes it.
    pub(super) async fn create_token(
        &self,
        operator: &Client,
        service: &str,
    ) -> Result<Secret<String>, Failure> {
        const CONTEXT: &str = "Error creating the service's token";
        let put = |path: &str| operator.put(path).override_query("partition", &self.partition);
        let secret = if self.is_joined {
            let body = json!(Workloads { services: vec![service.into()], gateway: false });
            let request = put(&format!("/v1/cluster/host/{}", self.name)).json(&body);
            let tokens: Vec<HostToken> = request.fetch().await.context(CONTEXT)?;
            let purpose = TokenPurpose::Service(service.into());
            tokens.into_iter().find(|token| token.purpose == purpose).map(|token| token.secret_id)
        } else {
            let body = json!({
                "Description": format!("Sidecar of {service} on {}", self.name),
                "ServiceIdentities": [{"ServiceName": split_service(service).1}],
            });
            let token: Value = put("/v1/acl/token").json(&body).fetch().await.context(CONTEXT)?;
            token["SecretID"].as_str().map(|secret| Secret::new(secret.to_owned()))
        };
        secret.ok_or("the servers returned none").context(CONTEXT)
    }
}
