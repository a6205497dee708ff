//! The roles and the config entry with which `cluster init` starts a cluster.
//!
//! They are ordinary objects. Each is created only if it is missing, and only until the set-up is
//! complete, so a restart never undoes the operator's changes.

use model::join::VIEWER_RULES;
use serde_json::{Value, json};

use super::setup::Setup;
use crate::client::Client;
use crate::report::{Failure, ResultExt};

/// Each role has one policy of the same name, with this description and these rules.
const ROLES: [(&str, &str, &str); 2] = [
    (
        "viewer",
        "Reads the catalog, intentions, peerings and diagnoses, but no secrets",
        VIEWER_RULES,
    ),
    ("metrics", "Scrapes the metrics of every agent", "agent_prefix \"\" { policy = \"read\" }\n"),
];

pub(super) async fn create(setup: &mut Setup, client: &Client) -> Result<(), Failure> {
    if setup.record.is_complete {
        return Ok(());
    }
    if setup.outcome.step(true, "Create the roles viewer and metrics") {
        for (name, description, rules) in ROLES {
            let policy = json!({"Name": name, "Description": description, "Rules": rules});
            let stored = create_once(client, "policy", name, policy).await?;
            // A restored policy of this name may grant anything, so no new role must link to it.
            if stored["Rules"] == rules {
                let links = json!([{"Name": name}]);
                let role = json!({"Name": name, "Description": description, "Policies": links});
                create_once(client, "role", name, role).await?;
            }
        }
    }
    // A restored cluster keeps its normalization, on which its applications may depend.
    if setup.record.backup.is_none()
        && setup.outcome.step(true, "Merge slashes in HTTP paths, and reject escaped ones")
    {
        let rules = json!({"MergeSlashes": true, "PathWithEscapedSlashesAction": "REJECT_REQUEST"});
        let entry = json!({"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": rules}}});
        let request = client.put("/v1/config").query("cas", "0").json(&entry);
        request.send_ok().await.context("Error writing the mesh config entry")?;
    }
    Ok(())
}

/// Returns the stored ACL object `name`, which is created if it is missing.
async fn create_once(
    client: &Client,
    kind: &str,
    name: &str,
    object: Value,
) -> Result<Value, Failure> {
    let context = &*format!("Error creating the {kind} {name}");
    let stored = client.get(&format!("/v1/acl/{kind}/name/{name}")).send_optional().await;
    match stored.context(context)? {
        Some(response) => response.json().context(context),
        None => client.put(&format!("/v1/acl/{kind}")).json(&object).fetch().await.context(context),
    }
}
