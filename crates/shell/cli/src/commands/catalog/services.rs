//! `consul catalog services`.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::with_node_meta;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, Response};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Services {
    http: ClientFlags,
    node: String,
    node_meta: BTreeMap<String, String>,
    tags: bool,
}

/// Tags by service name.
type TagsByName = BTreeMap<String, Vec<String>>;

impl Subcommand for Services {
    const PAGE: HelpPage = HelpPage {
        path: "catalog services",
        synopsis: "List services in the catalog",
        usage: &["[options]"],
        about: &[
            "List the names of the services in the catalog. Use -node to list only the services \
             on a specific node.",
            "$ consul catalog services",
            "$ consul catalog services -node=web-1 -tags",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(&mut self.node, "node", "Name or ID of the node whose services to list.");
        set.pairs(&mut self.node_meta, "node-meta", super::NODE_META_HELP);
        set.switch(&mut self.tags, "tags", "Show each service's tags next to its name.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let client = call.client(&self.http)?;
        let (services, response) = self.fetch(&client).await?;
        if services.is_empty() {
            let text = "No services match the given query - try expanding your search.";
            return Ok(Report::silent().notice(client.acl_notice(&response).unwrap_or(text)));
        }
        if !self.tags {
            return Ok(Report::lines(services.into_keys()));
        }
        let rows = services.into_iter().map(|(name, mut tags)| {
            tags.sort();
            (name, tags.join(","))
        });
        // Consul trims the whole table, so the last line has no trailing padding.
        Ok(Report::text(columns::name_value_table(rows).trim()))
    }
}

/// Response of `/v1/catalog/node/…`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeServices {
    services: Option<BTreeMap<String, Instance>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    service: String,
    tags: Option<Vec<String>>,
}

impl Services {
    async fn fetch(&self, client: &Client) -> Result<(TagsByName, Response), Failure> {
        if self.node.is_empty() {
            let request = client.get("/v1/catalog/services");
            let response = with_node_meta(request, &self.node_meta).send_ok().await;
            let context = "Error listing services";
            return response.and_then(|response| Ok((response.json()?, response))).context(context);
        }
        let request = client.get(&format!("/v1/catalog/node/{}", self.node));
        let response = with_node_meta(request, &self.node_meta).send_ok().await;
        let (node, response): (Option<NodeServices>, _) = response
            .and_then(|response| Ok((response.json()?, response)))
            .context("Error listing services for node")?;
        let mut services = TagsByName::new();
        for instance in node.and_then(|node| node.services).unwrap_or_default().into_values() {
            services.entry(instance.service).or_default().extend(instance.tags.unwrap_or_default());
        }
        Ok((services, response))
    }
}
