//! The join tokens that `cluster init` prints.
//!
//! Each is created once. A repeated command prints it while it is active, and never replaces it:
//! restarting a server must not undo an expiry or a revocation.

use model::join::{
    CreatedJoinToken, JoinRole, JoinToken, JoinTokenInfo, JoinTokenSpec, JoinTokenStatus,
};
use serde_json::{Value, json};

use super::setup::Setup;
use crate::client::Client;
use crate::environment::Environment;
use crate::report::{Failure, ResultExt};

const CLIENT_USES: u32 = 10;
const CONTEXT: &str = "Error creating a join token";
/// Set by the image's entrypoint: a container's output is its log, which no token may reach.
const OUTPUT_IS_LOG: &str = "PROCONSUL_OUTPUT_IS_LOG";

/// Creates the token for `role` unless an earlier run has, and adds the command that uses it.
pub(super) async fn offer(
    setup: &mut Setup,
    environment: &Environment,
    client: &Client,
    role: JoinRole,
) -> Result<(), Failure> {
    let is_server = role == JoinRole::Server;
    let uses = if is_server { setup.record.servers.saturating_sub(1) } else { CLIENT_USES };
    let services: String =
        setup.record.services.iter().map(|name| format!(" -service {name}")).collect();
    let create = format!("consul cluster token create -role {role}{services}");
    if environment.variable(OUTPUT_IS_LOG).is_some() {
        let gateway = if is_server { " -gateway" } else { "" };
        setup.outcome.next(
            format!("To add {role}s, create a join token in this container"),
            format!("{create}{gateway} -uses {uses}"),
        );
        return Ok(());
    }
    let mut saved =
        setup.record.join_tokens.iter().filter_map(|text| text.parse::<JoinToken>().ok());
    let saved = saved.find(|token| token.role == role);
    let plural = if uses == 1 { "" } else { "s" };
    let summary = format!("Create a join token for {uses} {role}{plural}, valid for one hour");
    let is_needed = setup.outcome.step(saved.is_none() && !setup.record.is_complete, summary);
    if setup.outcome.is_dry_run() {
        return Ok(());
    }
    let mut active: Vec<Value> =
        client.get("/v1/cluster/join-tokens").fetch().await.context(CONTEXT)?;
    active.retain(|token| {
        token["Status"] == JoinTokenStatus::Active.as_str()
            && token["Description"] == JoinTokenInfo::INIT_MARKER
            && token["Role"] == json!(role)
    });
    let mut ids = active.iter().filter_map(|token| token["ID"].as_str());
    let text = if is_needed {
        // Revoke any token that an interrupted run created but did not save.
        for id in ids {
            client
                .delete(&format!("/v1/cluster/join-token/{id}"))
                .send_ok()
                .await
                .context(CONTEXT)?;
        }
        let spec = JoinTokenSpec {
            role,
            description: JoinTokenInfo::INIT_MARKER.into(),
            uses: Some(uses),
            services: setup.record.services.iter().map(|name| name.as_str().into()).collect(),
            // A server's join token also permits running a mesh gateway, because a server has full
            // control in any case.
            gateway: is_server,
            ..JoinTokenSpec::default()
        };
        let request = client.put("/v1/cluster/join-token").json(&json!(spec));
        let created: CreatedJoinToken = request.fetch().await.context(CONTEXT)?;
        setup.record.join_tokens.push(created.token.clone());
        setup.save()?;
        Some(created.token)
    } else {
        saved.filter(|it| ids.any(|id| id == &*it.id)).map(|it| it.encode().expose().clone())
    };
    let Some(text) = text else {
        setup.outcome.next(
            format!("The first {role} token is no longer active. To add a {role}, run"),
            create,
        );
        return Ok(());
    };
    let (field, summary) = if is_server {
        ("ServerToken", "On each of the other servers, run")
    } else {
        ("ClientToken", "On each client, run")
    };
    let sudo = if setup.host.uses_systemd() { "sudo " } else { "" };
    setup.outcome.next(summary, format!("{sudo}consul cluster join {text}"));
    setup.outcome.field(field, text);
    if !is_server && setup.record.services.is_empty() {
        setup.outcome.next(
            "That token lets a client run no service. For one that does, run here",
            "consul cluster token create -service NAME",
        );
    }
    Ok(())
}
