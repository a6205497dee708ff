//! The data behind each page, independent of HTML.
//!
//! A page is read through a single store [`Reader`], so it can be watched and shared between
//! clients like any other query result.

mod acl;
mod callers;
mod catalog;
mod entries;
mod exports;
mod intentions;
mod keys;
mod node;
mod peer;
mod peer_row;
mod rights;
mod rule;
mod service;
mod service_row;
mod sidecars;

use model::{Str, Tenancy, Timestamp, acl::Required};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, KeyListPolicy, LeaderView, Query},
};

pub use acl::{Acls, Choices, Holders, Provider, TokenRow};
pub use callers::{CallerRow, Callers, Decision, PeerCallers};
pub use catalog::NodeRow;
pub use exports::{Choice, Exports};
pub use intentions::Intentions;
pub(crate) use keys::folder_of;
pub use keys::{KeyRow, Keys, Open};
pub use node::Node;
pub use peer::{ExportRow, Peer};
pub use peer_row::PeerRow;
pub use rights::{Act, Rights};
pub use rule::{Effect, Rule};
pub use service::Service;
pub use service_row::{Health, ServiceRow};
pub(crate) use sidecars::Sidecars;

use crate::{
    live::Live,
    page::{List, Opened, Page, Topic},
    place::Place,
};

/// A snapshot of the data that one page displays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Facts {
    pub page: Page,
    /// Time of the read.
    pub now: Timestamp,
    /// All peers of the partition, sorted by name. Every page needs them to show the age of
    /// imported data.
    pub peers: Vec<PeerRow>,
    pub body: Body,
    /// The caller's permissions on this page.
    pub rights: Rights,
}

/// Page-specific data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    Peers,
    Peer(Box<Peer>),
    Services(Vec<ServiceRow>),
    Service(Box<Service>),
    Nodes(Vec<NodeRow>),
    Node(Box<Node>),
    Intentions(Intentions),
    Exports(Exports),
    Keys(Keys),
    Acls(Box<Acls>),
    /// The login page, with the available OIDC providers.
    Login(Vec<Provider>),
    /// The request for the page failed.
    Refused {
        /// The server's error message.
        said: Str,
    },
    /// The requested object does not exist.
    Absent {
        /// Object type, such as `peer`.
        kind: Str,
        /// The requested name.
        name: Str,
    },
}

/// Cache cost of a page, in rows. A page shows a few hundred and holds more.
const PAGE_ROW_COUNT: usize = 1_000;

/// Pages run on the local server only; they are not part of the RPC format.
impl Query for Page {
    type Output = Facts;

    const READS_STREAMS: bool = true;
    const SHARES_FILTERED_RESULTS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Facts {
        let partition = self.place.tenancy.partition.clone();
        let stored = reader.query(&query::PeeringList { partition });
        let live = Live::new(stored.iter().map(|row| leader.with_stream_status(row)));
        self.facts(reader, &live, leader.now())
    }

    /// Only KV pages can be denied; the others are only filtered.
    fn required_permissions(&self, key_list: KeyListPolicy) -> Required {
        let tenancy = || self.place.tenancy.clone();
        let to_list = |prefix: Str| {
            query::KvList { tenancy: tenancy(), prefix }.required_permissions(key_list)
        };
        match &self.topic {
            Topic::Key { key } => {
                let get = query::KvGet { tenancy: tenancy(), key: key.clone() };
                Required::All(vec![
                    get.required_permissions(key_list),
                    to_list(folder_of(key).into()),
                ])
            }
            Topic::Keys { folder } | Topic::NewKey { folder } => to_list(folder.clone()),
            _ => Required::Nothing,
        }
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(_: &Facts) -> usize {
        PAGE_ROW_COUNT
    }
}

impl Page {
    /// Reads the page's data. `live` is the leader's peering stream state, and `now` the current
    /// time.
    pub fn facts(&self, reader: &Reader<'_>, live: &Live, now: Timestamp) -> Facts {
        let partition = self.place.tenancy.partition.clone();
        let stored = reader.query(&query::PeeringList { partition });
        let peers: Vec<PeerRow> = stored.iter().map(|row| PeerRow::of(&live.over(row))).collect();
        let absent =
            |kind: &str, name: &Str| Body::Absent { kind: kind.into(), name: name.clone() };
        let body = match &self.topic {
            Topic::Peers => Body::Peers,
            Topic::Peer { name, .. } => match Peer::read(reader, live, &self.place, name) {
                Some(peer) => Body::Peer(Box::new(peer)),
                None => absent("peer", name),
            },
            Topic::Services => Body::Services(catalog::services(reader, self, &peers)),
            Topic::Service { name } => match Service::read(reader, &self.place, name) {
                Some(service) => Body::Service(Box::new(service)),
                None => absent("service", name),
            },
            Topic::Nodes => Body::Nodes(catalog::nodes(reader, self, &peers)),
            Topic::Node { name } => match Node::read(reader, &self.place, name) {
                Some(node) => Body::Node(Box::new(node)),
                None => absent("node", name),
            },
            Topic::Intentions(draft) => {
                Body::Intentions(Intentions::read(reader, &self.place, draft))
            }
            Topic::Exports { peer } => {
                match peers.iter().find(|row| row.name.eq_ignore_ascii_case(peer)) {
                    Some(row) => Body::Exports(Exports::read(reader, &self.place, &row.name)),
                    None => absent("peer", peer),
                }
            }
            Topic::Keys { .. } | Topic::Key { .. } | Topic::NewKey { .. } => {
                match (Keys::read(reader, &self.place, &self.topic), &self.topic) {
                    (Some(keys), _) => Body::Keys(keys),
                    (None, Topic::Key { key }) => absent("key", key),
                    (None, _) => absent("folder", &"".into()),
                }
            }
            Topic::Acl(acl) => match (Acls::read(reader, &self.place.tenancy, acl, now), &acl.open)
            {
                (Some(acls), _) => Body::Acls(Box::new(acls)),
                (None, Opened::One(name)) => absent(acl.noun.one(), name),
                (None, _) => absent("page", &acl.path().into()),
            },
            Topic::Login => Body::Login(Provider::all(reader, &self.place.tenancy)),
        };
        Facts { page: self.clone(), now, peers, body, rights: Rights::read(reader, self) }
    }
}

impl Facts {
    /// Returns the "not found" page for a path that matches no page of this cluster.
    pub fn nowhere(datacenter: &Str, path: &str, now: Timestamp) -> Self {
        let place =
            Place { datacenter: datacenter.clone(), tenancy: Tenancy::default(), peer: "".into() };
        let page = Page { place, topic: Topic::Services, list: List::default(), dialog: None };
        let body = Body::Absent { kind: "page".into(), name: path.into() };
        Self { page, now, peers: Vec::new(), body, rights: Rights::default() }
    }

    /// Returns an error page with the server's message in place of `page`.
    pub fn refused(page: Page, said: &str, now: Timestamp) -> Self {
        let body = Body::Refused { said: said.into() };
        Self { page, now, peers: Vec::new(), body, rights: Rights::default() }
    }

    /// Returns `false` if the page's object does not exist, which maps to status 404.
    pub const fn is_found(&self) -> bool {
        !matches!(self.body, Body::Absent { .. })
    }

    /// Looks up a peer by name, ignoring case.
    pub(crate) fn peer(&self, name: &str) -> Option<&PeerRow> {
        self.peers.iter().find(|peer| peer.name.eq_ignore_ascii_case(name))
    }
}
