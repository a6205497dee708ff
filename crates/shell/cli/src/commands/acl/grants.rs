//! Flags that attach policies, identities and templated policies to a role or token.

use serde_json::{Value, json};

use super::lookup::{ObjectKind, POLICY_KIND};
use super::templates;
use crate::client::Client;
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::report::{Failure, ResultExt};

/// Raw values of the flags that attach policies, service identities and node identities.
#[derive(Default)]
pub(super) struct GrantFlags {
    pub(super) policy_ids: Vec<String>,
    pub(super) policy_names: Vec<String>,
    pub(super) services: Vec<String>,
    pub(super) nodes: Vec<String>,
    pub(super) variables: Vec<String>,
}

/// The `-templated-policy` and `-templated-policy-file` flags.
#[derive(Default)]
pub(super) struct TemplateFlags {
    pub(super) name: String,
    pub(super) file: String,
}

const POLICY_ID_HELP: &str = "ID or unique ID prefix of a policy to attach. Can be repeated.";
const POLICY_NAME_HELP: &str = "Name of a policy to attach. Can be repeated.";
const SERVICE_IDENTITY_HELP: &str = "Service identity to attach, in the form NAME or \
    NAME:DATACENTERS, where DATACENTERS is a comma-separated list. Can be repeated.";
const NODE_IDENTITY_HELP: &str =
    "Node identity to attach, in the form NAME:DATACENTER. Can be repeated.";
const VAR_HELP: &str =
    "Variable for the templated policy, in the form NAME:VALUE. Can be repeated.";
pub(super) const TEMPLATE_HELP: &str =
    "Name of a templated policy to attach. Set its variables with -var.";
pub(super) const TEMPLATE_FILE_HELP: &str =
    "Path to a file that lists the templated policies to attach and their variables.";

impl GrantFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.list(&mut self.policy_ids, "policy-id", POLICY_ID_HELP);
        set.list(&mut self.policy_names, "policy-name", POLICY_NAME_HELP);
        set.list(&mut self.services, "service-identity", SERVICE_IDENTITY_HELP);
        set.list(&mut self.nodes, "node-identity", NODE_IDENTITY_HELP);
        set.list(&mut self.variables, "var", VAR_HELP);
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.policy_ids.is_empty()
            && self.policy_names.is_empty()
            && self.services.is_empty()
            && self.nodes.is_empty()
    }

    pub(super) async fn resolve_policy_links(
        &self,
        client: &Client,
    ) -> Result<Vec<Value>, Failure> {
        resolve_links(client, POLICY_KIND, &self.policy_names, &self.policy_ids).await
    }
}

impl TemplateFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(&mut self.name, "templated-policy", TEMPLATE_HELP);
        set.string(&mut self.file, "templated-policy-file", TEMPLATE_FILE_HELP);
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.name.is_empty() && self.file.is_empty()
    }

    /// Fails if both `-templated-policy` and `-templated-policy-file` are set, because the `create`
    /// commands accept only one of them.
    pub(super) fn check_exclusive(&self) -> Result<(), Failure> {
        if self.name.is_empty() || self.file.is_empty() {
            return Ok(());
        }
        Err(Failure::new(
            "Cannot combine the use of templated-policy flag with templated-policy-file: put all \
             of them into the file",
        ))
    }

    pub(super) fn load_policies(
        &self,
        environment: &Environment,
        variables: &[String],
    ) -> Result<Vec<Value>, Failure> {
        templates::load_policies(environment, &self.name, &self.file, variables)
    }
}

/// Builds the JSON references to policies or roles from their names, IDs or ID prefixes.
pub(super) async fn resolve_links(
    client: &Client,
    kind: ObjectKind,
    names: &[String],
    ids: &[String],
) -> Result<Vec<Value>, Failure> {
    let mut links: Vec<Value> = names.iter().map(|name| json!({"Name": name})).collect();
    for id in ids {
        let full_id = kind.id(client, id).await;
        let full_id = full_id.context(&format!("Error resolving {} ID {id}", kind.label))?;
        links.push(json!({"ID": full_id}));
    }
    Ok(links)
}

/// Parses service identities of the form `NAME` or `NAME:DATACENTER,…`.
pub(super) fn parse_service_identities(args: &[String]) -> Result<Vec<Value>, Failure> {
    let identity = |text: &String| match text.split(':').collect::<Vec<_>>()[..] {
        [name] => Ok(json!({"ServiceName": name})),
        [name, datacenters] => {
            let names: Vec<&str> = datacenters.split(',').collect();
            Ok(json!({"ServiceName": name, "Datacenters": names}))
        }
        _ => Err(Failure::new(format!("Malformed -service-identity argument: {text:?}"))),
    };
    args.iter().map(identity).collect()
}

/// Parses node identities of the form `NAME:DATACENTER`.
pub(super) fn parse_node_identities(args: &[String]) -> Result<Vec<Value>, Failure> {
    let identity = |text: &String| match text.split(':').collect::<Vec<_>>()[..] {
        [name, datacenter] => Ok(json!({"NodeName": name, "Datacenter": datacenter})),
        _ => Err(Failure::new(format!("Malformed -node-identity argument: {text:?}"))),
    };
    args.iter().map(identity).collect()
}
