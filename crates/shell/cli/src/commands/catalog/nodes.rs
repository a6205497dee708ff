//! `consul catalog nodes`.

use std::collections::BTreeMap;

use model::{Node, Str};
use serde::Deserialize;

use super::with_node_meta;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError, Response};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Nodes {
    http: ClientFlags,
    detailed: bool,
    filter: String,
    near: String,
    node_meta: BTreeMap<String, String>,
    service: String,
}

impl Subcommand for Nodes {
    const PAGE: HelpPage = HelpPage {
        path: "catalog nodes",
        synopsis: "List nodes in the catalog",
        usage: &["[options]"],
        about: &[
            "List the nodes in the catalog. With -service, the output includes only the nodes \
             that run the specified service, with one line per service instance.",
            "$ consul catalog nodes",
            "$ consul catalog nodes -service=web -node-meta=rack=7",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_PARTITION);
        set.switch(
            &mut self.detailed,
            "detailed",
            "Show full node IDs, tagged addresses and metadata.",
        );
        set.string(
            &mut self.filter,
            "filter",
            "Filter expression that nodes must match. Use @FILE to read the value from a file, \
             or - to read it from standard input.",
        );
        set.string(
            &mut self.near,
            "near",
            "Name of a node. The results are sorted by estimated round-trip time from that node. \
             Specify _agent to use the node of the agent that handles the request.",
        );
        set.pairs(&mut self.node_meta, "node-meta", super::NODE_META_HELP);
        set.string(&mut self.service, "service", "List only nodes that run this service.");
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if !self.filter.is_empty() {
            self.filter = input::decode_text(input::read_data_arg(call.environment, &self.filter))
                .context("Could not process filter argument")?;
        }
        let client = call.client(&self.http)?;
        let (nodes, response) = self.fetch(&client).await.context(if self.service.is_empty() {
            "Error listing nodes"
        } else {
            "Error listing nodes for service"
        })?;
        if nodes.is_empty() {
            let text = "No nodes match the given query - try expanding your search.";
            return Ok(Report::silent().notice(client.acl_notice(&response).unwrap_or(text)));
        }
        Ok(Report::text(format_node_table(&nodes, self.detailed)))
    }
}

/// The node fields of an entry in the `/v1/catalog/service/…` response.
#[derive(Deserialize)]
struct Instance {
    #[serde(flatten)]
    node: Node,
    #[serde(rename = "NodeMeta", default)]
    meta: Option<BTreeMap<Str, Str>>,
}

impl Nodes {
    async fn fetch(&self, client: &Client) -> Result<(Vec<Node>, Response), ClientError> {
        let path = match self.service.as_str() {
            "" => "/v1/catalog/nodes".to_owned(),
            service => format!("/v1/catalog/service/{service}"),
        };
        let request = client.get(&path).query_if_set("near", &self.near);
        let request = with_node_meta(request, &self.node_meta).query_if_set("filter", &self.filter);
        let response = request.send_ok().await?;
        if self.service.is_empty() {
            return Ok((response.json()?, response));
        }
        let instances: Vec<Instance> = response.json()?;
        let node = |instance: Instance| Node {
            meta: instance.meta.unwrap_or_default().into(),
            ..instance.node
        };
        Ok((instances.into_iter().map(node).collect(), response))
    }
}

fn format_node_table(nodes: &[Node], detailed: bool) -> String {
    let columns = if detailed { 6 } else { 4 };
    let heading = ["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"];
    let rows = nodes.iter().map(|node| {
        let id = if detailed { &node.id } else { node.id.split('-').next().unwrap_or_default() };
        let addresses = format_pairs(&node.tagged_addresses);
        let meta = format_pairs(&node.meta);
        [node.node.to_string(), id.to_owned(), node.address.to_string()]
            .into_iter()
            .chain([node.datacenter.to_string(), addresses, meta])
            .take(columns)
            .collect()
    });
    let heading: Vec<String> = heading.into_iter().take(columns).map(str::to_owned).collect();
    columns::table(std::iter::once(heading).chain(rows))
}

fn format_pairs(map: &BTreeMap<Str, Str>) -> String {
    let pairs: Vec<String> = map.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(", ")
}

#[cfg(test)]
mod tests {
    use super::format_node_table;
    use model::Node;
    use serde_json::json;

    #[test]
    fn detailed_table_has_full_ids_and_extra_columns() {
        let node: Node = serde_json::from_value(json!({
            "ID": "11111111-2222", "Node": "n", "Address": "a", "Datacenter": "d",
            "TaggedAddresses": { "wan": "w", "lan": "l" }, "Meta": { "k": "v" },
        }))
        .unwrap();
        assert_eq!(
            format_node_table(std::slice::from_ref(&node), false),
            "Node  ID        Address  DC\nn     11111111  a        d"
        );
        assert_eq!(
            format_node_table(&[node], true),
            "Node  ID             Address  DC  TaggedAddresses  Meta\n\
             n     11111111-2222  a        d   lan=l, wan=w     k=v"
        );
    }
}
