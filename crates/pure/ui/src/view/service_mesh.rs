//! The topology, routing, instance and proxy pages.

mod badges;
mod call;
mod graph;
mod instance;
mod party;
mod peer_topology;
mod proxies;
mod routing;
mod split_form;
mod topology;

use askama::Template;

pub(super) use self::{
    call::{check_url, pair_state},
    party::prefix,
};
use crate::{context::RenderContext, data::MeshData};

pub(super) fn render(context: &RenderContext<'_>, data: &MeshData) -> String {
    let html = match data {
        MeshData::Topology(data) => peer_topology::View::new(context, data).render(),
        MeshData::Proxies(rows) => proxies::View::new(context, rows).render(),
        MeshData::ServiceTopology(data) => topology::View::new(context, data).render(),
        MeshData::Routing(data) => routing::View::new(context, data).render(),
        MeshData::Instance(data) => instance::View::new(context, data).render(),
    };
    html.unwrap_or_default()
}
