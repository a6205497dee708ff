//! The configuration of a replay in which requests go to a client agent with a separate server.

use std::path::PathBuf;

use serde_json::{Value, json};

pub(crate) const MANAGEMENT_TOKEN: &str = "aaaaaaaa-0000-4000-8000-000000000001";

/// The servers behind the client agents.
pub(crate) struct Servers {
    pub(crate) binary: PathBuf,
    /// The default ACL policy, or `None` to disable ACLs.
    pub(crate) default_policy: Option<&'static str>,
}

impl Servers {
    pub(crate) fn server_config(&self, name: &str, recorded: &Value) -> Value {
        let mut config = self.shared_config(recorded);
        config["node_name"] = json!(name);
        config["node_id"] = json!("33333333-3333-3333-3333-333333333333");
        if self.default_policy.is_some() {
            config["acl"]["tokens"]["initial_management"] = json!(MANAGEMENT_TOKEN);
        }
        config
    }

    pub(crate) fn client_config(&self, server_gossip_port: u16, recorded: &Value) -> Value {
        let mut config = self.shared_config(recorded);
        config["server"] = json!(false);
        config["bootstrap"] = json!(false);
        config["retry_join"] = json!([format!("127.0.0.1:{server_gossip_port}")]);
        config["retry_interval"] = json!("1s");
        config["enable_script_checks"] = json!(true);
        // Anti-entropy reports at this level.
        config["log_level"] = json!("debug");
        config
    }

    fn shared_config(&self, recorded: &Value) -> Value {
        let mut config = recorded.clone();
        config["disable_update_check"] = json!(true);
        if let Some(policy) = self.default_policy {
            let tokens = json!({"agent": MANAGEMENT_TOKEN});
            config["acl"] = json!({"enabled": true, "default_policy": policy, "tokens": tokens});
            config["encrypt"] = json!("MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=");
        }
        config
    }
}
