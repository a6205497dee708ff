//! `consul partition bootstrap`: creates a token for a partition's administrator.

use model::Partition;
use model::partitions::PARTITION_MANAGEMENT_RULES;
use model::tenancy::DEFAULT;
use serde_json::{Value, json};

use super::json::TOKEN as KIND;
use super::style::OutputFlags;
use super::token_text::format_token;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

const POLICY: &str = "partition-management";

#[derive(Default)]
pub(crate) struct PartitionBootstrap {
    http: ClientFlags,
    style: OutputFlags,
}

impl Subcommand for PartitionBootstrap {
    const PAGE: HelpPage = HelpPage {
        path: "partition bootstrap",
        synopsis: "Create a token for a partition's administrator",
        usage: &["[options] <name>"],
        about: &[
            "Create the policy partition-management in an existing partition, and print a new \
             token with it. The token administers the partition and its namespaces, but cannot \
             create join tokens. Requires acl:write in the partition.",
            "Each run creates another token, and earlier ones stay valid. The command fails if \
             the policy exists with other rules.",
            "$ consul partition bootstrap team-1",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        self.style.bind_format(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let [name] = call.args.as_slice() else {
            return Err(Failure::new("Give one partition name, after the options"));
        };
        let name = name.to_lowercase();
        if name == DEFAULT {
            return Err(Failure::new(
                "The default partition administers the whole cluster; use `consul acl bootstrap`",
            ));
        }
        let context = "Error bootstrapping the partition";
        let partition = Partition { name: name.as_str().into(), ..Partition::builtin() };
        partition.validate().context(context)?;
        // Reject an unknown format before a token exists whose secret would not be printed.
        drop(self.style.render(&json!({}), KIND, |_, _| String::new())?);
        let client = call.client(&self.http)?;
        let policy = find_or_create_policy(&client, &name).await.context(context)?;
        let is_limited = policy["Datacenters"].as_array().is_some_and(|it| !it.is_empty());
        if policy["Rules"] != PARTITION_MANAGEMENT_RULES || is_limited {
            return Err(Failure::new(format!(
                "The policy {POLICY} has other rules or datacenters; rename or delete it, or use \
                 it as it is with `consul acl token create -partition {name} -namespace default \
                 -policy-name {POLICY}`"
            )));
        }
        let token = json!({
            "Description": format!("Administrator of the partition {name}"),
            "Policies": [{"ID": policy["ID"]}],
        });
        let token = create(&client, "/v1/acl/token", &name, &token).await.context(context)?;
        self.style.render(&token, KIND, format_token)
    }
}

async fn find_or_create_policy(client: &Client, partition: &str) -> Result<Value, ClientError> {
    let request = client.get(&format!("/v1/acl/policy/name/{POLICY}"));
    let request = request.override_query("partition", partition).override_query("ns", DEFAULT);
    if let Some(stored) = request.send_optional().await? {
        return stored.value();
    }
    let policy = json!({
        "Name": POLICY,
        "Description": "Administers this partition and its namespaces",
        "Rules": PARTITION_MANAGEMENT_RULES,
    });
    create(client, "/v1/acl/policy", partition, &policy).await
}

/// Creates an object in the partition's default namespace, whatever the environment selects.
async fn create(
    client: &Client,
    path: &str,
    partition: &str,
    body: &Value,
) -> Result<Value, ClientError> {
    let request = client.put(path).json(body);
    request.override_query("partition", partition).override_query("ns", DEFAULT).fetch().await
}
