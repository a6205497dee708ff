//! `consul rtt`.

use std::sync::Arc;

use model::{NodeCoordinate, coordinate::Distances};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::verb::{Arguments, Call, Verb};

#[derive(Default)]
pub(crate) struct Rtt {
    http: ClientFlags,
    wan: bool,
}

/// The servers of one datacenter, as `/v1/coordinate/datacenters` lists them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Datacenter {
    datacenter: String,
    #[serde(rename = "AreaID")]
    area_id: String,
    #[serde(default)]
    coordinates: Vec<NodeCoordinate>,
}

impl Verb for Rtt {
    const PAGE: Page = Page {
        path: "rtt",
        synopsis: "Estimates the network round trip between two nodes",
        usage: &["[options] NODE [NODE]"],
        about: &[
            "Estimates how long a packet takes from one node to another and back, from the \
             coordinates that agents measure. The second node is that of the agent if it is not \
             given.",
            "$ consul rtt n1 n2",
            "With -wan it is about servers of datacenters, written as NODE.DATACENTER.",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::C);
        set.switch(&mut self.wan, "wan", "Between servers of datacenters.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let (first, second) = match call.args.as_slice() {
            [first] => (first.clone(), None),
            [first, second] => (first.clone(), Some(second.clone())),
            _ => return Err(Failure::new("One or two node names must be specified")),
        };
        let client = call.client(&self.http)?;
        let second = match second {
            Some(second) => second,
            None => self.own_name(&client).await?,
        };
        let is_server = |name: &str| matches!(name.split('.').collect::<Vec<_>>()[..], [_, _]);
        if self.wan && !(is_server(&first) && is_server(&second)) {
            let text = "Node names must be specified as <node name>.<datacenter> with -wan";
            return Err(Failure::new(text));
        }
        let mut known = if self.wan { servers(&client).await } else { nodes(&client).await }?;
        let is_known = |name: &str| known.iter().any(|one| one.node.eq_ignore_ascii_case(name));
        if !(self.wan || is_known(&first) && is_known(&second)) {
            known.extend(own_coordinate(&client, &known).await);
        }
        let unknown =
            |name: &str| Failure::new(format!("Could not find a coordinate for node {name:?}"));
        let distances = Distances::new(&first, &known).ok_or_else(|| unknown(&first))?;
        let seconds = distances.to(&second).ok_or_else(|| unknown(&second))?;
        let source = if self.wan { "WAN" } else { "LAN" };
        Ok(Report::line(format!(
            "Estimated {first} <-> {second} rtt: {:.3} ms (using {source} coordinates)",
            seconds * 1_000.0
        )))
    }
}

impl Rtt {
    async fn own_name(&self, client: &Client) -> Result<String, Failure> {
        let own: Value =
            client.get("/v1/agent/self").fetch().await.doing("Unable to look up agent info")?;
        let text = |field: &str| own["Config"][field].as_str().unwrap_or_default().to_owned();
        let node = text("NodeName");
        Ok(if self.wan { format!("{node}.{}", text("Datacenter")) } else { node })
    }
}

/// The agent's own coordinate, unless `known` has it: an agent publishes it to the catalog only
/// some seconds after its start. `None` too if the token may not read the agent.
async fn own_coordinate(
    client: &Client,
    known: &[Arc<NodeCoordinate>],
) -> Option<Arc<NodeCoordinate>> {
    let own: Value = client.get("/v1/agent/self").fetch().await.ok()?;
    let row = json!({ "Node": own["Config"]["NodeName"], "Segment": "", "Coord": own["Coord"] });
    let row: NodeCoordinate = serde_json::from_value(row).ok()?;
    known.iter().all(|one| !one.node.eq_ignore_ascii_case(&row.node)).then(|| Arc::new(row))
}

async fn nodes(client: &Client) -> Result<Vec<Arc<NodeCoordinate>>, Failure> {
    client.get("/v1/coordinate/nodes").fetch().await.doing("Error getting coordinates")
}

/// The servers of all datacenters, named as with `-wan`.
async fn servers(client: &Client) -> Result<Vec<Arc<NodeCoordinate>>, Failure> {
    let datacenters: Vec<Datacenter> = client
        .get("/v1/coordinate/datacenters")
        .fetch()
        .await
        .doing("Error getting coordinates")?;
    let named =
        datacenters.into_iter().flat_map(|Datacenter { datacenter, area_id, coordinates }| {
            coordinates.into_iter().map(move |server| {
                Arc::new(NodeCoordinate {
                    node: format!("{}.{datacenter}", server.node).into(),
                    // Like segments, areas cannot be compared.
                    segment: area_id.as_str().into(),
                    ..server
                })
            })
        });
    Ok(named.collect())
}
