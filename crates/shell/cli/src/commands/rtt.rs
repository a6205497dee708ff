//! `consul rtt`.

use std::sync::Arc;

use model::{NodeCoordinate, coordinate::Distances};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

#[derive(Default)]
pub(crate) struct Rtt {
    http: ClientFlags,
    wan: bool,
}

/// One datacenter's servers, from `/v1/coordinate/datacenters`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DatacenterCoordinates {
    datacenter: String,
    #[serde(rename = "AreaID")]
    area_id: String,
    #[serde(default)]
    coordinates: Vec<NodeCoordinate>,
}

impl Subcommand for Rtt {
    const PAGE: HelpPage = HelpPage {
        path: "rtt",
        synopsis: "Estimate the round-trip time between two nodes",
        usage: &["[options] NODE [NODE]"],
        about: &[
            "Estimate the network round-trip time between two nodes from their network \
             coordinates. If the second node is omitted, the agent's own node is used.",
            "$ consul rtt n1 n2",
            "With -wan, both nodes must be servers in the WAN gossip pool. Specify them in the \
             form NODE.DATACENTER.",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.switch(&mut self.wan, "wan", "Use WAN coordinates instead of LAN coordinates.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let (first, second) = match call.args.as_slice() {
            [first] => (first.clone(), None),
            [first, second] => (first.clone(), Some(second.clone())),
            _ => return Err(Failure::new("One or two node names must be specified")),
        };
        let client = call.client(&self.http)?;
        let second = match second {
            Some(second) => second,
            None => self.agent_node_name(&client).await?,
        };
        let is_server = |name: &str| matches!(name.split('.').collect::<Vec<_>>()[..], [_, _]);
        if self.wan && !(is_server(&first) && is_server(&second)) {
            let text = "Node names must be specified as <node name>.<datacenter> with -wan";
            return Err(Failure::new(text));
        }
        let mut coordinates =
            if self.wan { wan_coordinates(&client).await } else { lan_coordinates(&client).await }?;
        let has_coordinate =
            |name: &str| coordinates.iter().any(|coordinate| coordinate.node.matches_ascii(name));
        if !(self.wan || has_coordinate(&first) && has_coordinate(&second)) {
            coordinates.extend(agent_coordinate(&client, &coordinates).await);
        }
        let no_coordinate_error =
            |name: &str| Failure::new(format!("Could not find a coordinate for node {name:?}"));
        let distances =
            Distances::new(&first, &coordinates).ok_or_else(|| no_coordinate_error(&first))?;
        let seconds = distances.distance_to(&second).ok_or_else(|| no_coordinate_error(&second))?;
        let source = if self.wan { "WAN" } else { "LAN" };
        Ok(Report::line(format!(
            "Estimated {first} <-> {second} rtt: {:.3} ms (using {source} coordinates)",
            seconds * 1_000.0
        )))
    }
}

impl Rtt {
    async fn agent_node_name(&self, client: &Client) -> Result<String, Failure> {
        let agent_self: Value =
            client.get("/v1/agent/self").fetch().await.context("Unable to look up agent info")?;
        let text =
            |field: &str| agent_self["Config"][field].as_str().unwrap_or_default().to_owned();
        let node = text("NodeName");
        Ok(if self.wan { format!("{node}.{}", text("Datacenter")) } else { node })
    }
}

/// Fetches the agent's network coordinate directly, because it appears in the catalog only a few
/// seconds after the agent starts.
///
/// Returns `None` if `coordinates` already contains the agent's node, or if the coordinate cannot
/// be read (for example, because of a missing permission).
async fn agent_coordinate(
    client: &Client,
    coordinates: &[Arc<NodeCoordinate>],
) -> Option<Arc<NodeCoordinate>> {
    let agent_self: Value = client.get("/v1/agent/self").fetch().await.ok()?;
    let row = json!({ "Node": agent_self["Config"]["NodeName"], "Segment": "", "Coord": agent_self["Coord"] });
    let row: NodeCoordinate = serde_json::from_value(row).ok()?;
    coordinates
        .iter()
        .all(|coordinate| !coordinate.node.matches_ascii(&row.node))
        .then(|| Arc::new(row))
}

async fn lan_coordinates(client: &Client) -> Result<Vec<Arc<NodeCoordinate>>, Failure> {
    client.get("/v1/coordinate/nodes").fetch().await.context("Error getting coordinates")
}

/// Fetches the WAN coordinates of all servers, named `NODE.DATACENTER`.
async fn wan_coordinates(client: &Client) -> Result<Vec<Arc<NodeCoordinate>>, Failure> {
    let datacenters: Vec<DatacenterCoordinates> = client
        .get("/v1/coordinate/datacenters")
        .fetch()
        .await
        .context("Error getting coordinates")?;
    let qualified = datacenters.into_iter().flat_map(
        |DatacenterCoordinates { datacenter, area_id, coordinates }| {
            coordinates.into_iter().map(move |server| {
                Arc::new(NodeCoordinate {
                    node: format!("{}.{datacenter}", server.node).into(),
                    // Store the area as the segment, so that coordinates from different areas are
                    // never compared.
                    segment: area_id.as_str().into(),
                    ..server
                })
            })
        },
    );
    Ok(qualified.collect())
}
