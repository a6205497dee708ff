//! Data for the topology, routing, instance and proxy pages.

mod instance;
mod routing;
mod split_draft;
mod topology;

use model::Str;
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};
use troubleshoot::topology::ProxyRow;

pub use instance::{Instance, UpstreamRow};
pub use routing::{Route, Routing, Split, Target};
pub use split_draft::SplitDraft;
pub use topology::{PeerTopology, ServiceTopology};

use crate::{location::PageLocation, page::MeshPage};

/// The data of a [`MeshPage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MeshData {
    Topology(Box<PeerTopology>),
    Proxies(Vec<ProxyRow>),
    ServiceTopology(Box<ServiceTopology>),
    Routing(Box<Routing>),
    Instance(Box<Instance>),
}

impl MeshData {
    /// Reads a page's data. The error is the type and name of an object that does not exist or that
    /// ACLs hide.
    pub(super) fn read<'p>(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        page: &'p MeshPage,
    ) -> Result<Self, (&'static str, &'p Str)> {
        match page {
            MeshPage::Topology => {
                Ok(Self::Topology(Box::new(PeerTopology::read(reader, leader, location))))
            }
            MeshPage::Proxies => {
                Ok(Self::Proxies(ProxyRow::list(reader, leader, &location.tenancy)))
            }
            MeshPage::ServiceTopology { name } => {
                ServiceTopology::read(reader, leader, location, &name.into())
                    .map(|topology| Self::ServiceTopology(Box::new(topology)))
                    .ok_or(("service", name))
            }
            MeshPage::Routing { name } => Routing::read(reader, leader, location, &name.into())
                .map(|routing| Self::Routing(Box::new(routing)))
                .ok_or(("discovery chain", name)),
            MeshPage::Instance { name, node, id } => {
                Instance::read(reader, leader, location, &name.into(), node, id)
                    .map(|instance| Self::Instance(Box::new(instance)))
                    .ok_or(("instance", id))
            }
        }
    }
}
