//! Data models for the UI pages, independent of their HTML rendering.
//!
//! A page is read through a single store [`Reader`], so it can be watched and shared between
//! clients like any other query result.

mod acl;
mod call;
mod callers;
mod catalog;
mod changes;
mod config;
mod entries;
mod exports;
mod group;
mod intentions;
mod keys;
mod node;
mod overview;
mod peer;
mod peer_row;
mod permissions;
mod rule;
mod search;
mod service;
mod service_mesh;
mod service_row;
mod sessions;
mod tenancies;
mod traffic;

use model::{
    Str, Tenancy, Timestamp, acl::Required, change::RecentChanges,
    config_entry::permissions::required_to_read,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, KeyListPolicy, LeaderView, Query},
};

pub use acl::{AclData, LinkChoices, OidcProvider, TokenRow, UsedBy};
pub use call::{CallChoices, LastHour};
pub use callers::{CallerRow, Callers, Decision, PeerCallers};
pub use catalog::NodeRow;
pub use changes::{Revision, Revisions, Rollback, RollbackTarget};
pub(crate) use changes::{change_id, matches_search};
pub(crate) use config::HIDDEN_KEY;
pub use config::{ConfigData, ConfigDocument, ConfigDraft, ConfigList, ConfigRow};
pub use exports::{ExportChoice, Exports};
pub use group::Group;
pub use intentions::Intentions;
pub(crate) use keys::parent_folder;
pub use keys::{FolderContents, KeyRow, KeySelection, Keys};
pub use node::Node;
pub use overview::Overview;
pub use peer::{ExportRow, Peer};
pub use peer_row::PeerRow;
pub use permissions::{PagePermissions, UiAction};
pub use rule::Rule;
pub(crate) use search::MAX_HITS_PER_KIND;
pub use search::{Hit, HitKind, SearchResults};
pub use service::Service;
pub use service_mesh::{
    Instance, MeshData, PeerTopology, Route, Routing, ServiceTopology, Split, SplitDraft, Target,
    UpstreamRow,
};
pub use service_row::ServiceRow;
pub(crate) use service_row::external_source;
pub use sessions::SessionRow;
pub use tenancies::Tenancies;
pub use traffic::{
    Calls, PageTraffic, PairRow, ServiceCalls,
    limits::{LimitUse, Limits},
    peers::{DirectionCalls, MemberCalls, PeerTraffic},
};

use crate::{
    live::LivePeerings,
    location::PageLocation,
    page::{AclView, ConfigPage, ListOptions, Page, PageKind},
};

/// A snapshot of the data that one page displays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageData {
    pub page: Page,
    /// Time at which the data was read.
    pub now: Timestamp,
    /// All peers of the partition, sorted by name. Every page needs them to show the age of
    /// imported data.
    pub peers: Vec<PeerRow>,
    pub tenancies: Tenancies,
    pub body: Body,
    /// The caller's permissions on this page.
    pub permissions: PagePermissions,
    /// `None` if the page shows no traffic, or if the server's release sends none.
    #[serde(default)]
    pub traffic: Option<PageTraffic>,
    /// Only the page of a peer or a peer group has it, and release 0.6.0 sends none.
    #[serde(default)]
    pub peer_traffic: Option<Box<PeerTraffic>>,
    /// The providers for the login form that replaces a page which the caller cannot read.
    #[serde(default)]
    pub providers: Vec<OidcProvider>,
    /// Only the Changes page has any. They are outside its body, which a 0.6.0 agent must decode.
    #[serde(default)]
    pub revisions: Revisions,
}

/// Page-specific data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    Overview(Overview),
    Call(CallChoices),
    Search(SearchResults),
    Settings,
    Peers,
    Peer(Box<Peer>),
    Services(Vec<ServiceRow>),
    Service(Box<Service>),
    Mesh(MeshData),
    Nodes(Vec<NodeRow>),
    Node(Box<Node>),
    Intentions(Intentions),
    Exports(Exports),
    Keys(Keys),
    Config(Box<ConfigData>),
    Sessions(Vec<SessionRow>),
    Acls(Box<AclData>),
    /// The login page, with the available OIDC providers.
    Login(Vec<OidcProvider>),
    /// The request for the page failed.
    Error {
        /// The server's error message.
        message: Str,
    },
    /// The requested object does not exist.
    NotFound {
        /// Object type, such as `peer`.
        kind: Str,
        /// The requested name.
        name: Str,
    },
    Changes(RecentChanges),
    Group(Box<Group>),
}

/// Estimated cache cost of a page's data, in store rows. A page displays a few hundred rows, but
/// its data may contain more.
const PAGE_ROW_COUNT: usize = 1_000;

impl Query for Page {
    type Output = PageData;

    const READS_STREAMS: bool = true;
    const SHARES_FILTERED_RESULTS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> PageData {
        let partition = self.location.tenancy.partition.clone();
        let stored = reader.query(&query::PeeringList { partition });
        let live = LivePeerings::new(stored.iter().map(|row| leader.with_stream_status(row)));
        self.data(reader, &live, leader)
    }

    /// Returns the ACL permissions required for KV pages and for a config entry. Other pages
    /// require none, because their results are filtered by ACLs instead.
    fn required_permissions(&self, key_list: KeyListPolicy) -> Required {
        let tenancy = || self.location.tenancy.clone();
        let list_permissions = |prefix: Str| {
            query::KvList { tenancy: tenancy(), prefix }.required_permissions(key_list)
        };
        match &self.topic {
            PageKind::Search { includes_keys: true } => list_permissions("".into()),
            PageKind::Key { key } => {
                let get = query::KvGet { tenancy: tenancy(), key: key.clone() };
                Required::All(vec![
                    get.required_permissions(key_list),
                    list_permissions(parent_folder(key).into()),
                ])
            }
            PageKind::Keys { folder } | PageKind::NewKey { folder } => {
                list_permissions(folder.clone())
            }
            PageKind::Config(ConfigPage::Entry { kind, name }) => {
                required_to_read(&config::tenancy_of_kind(&tenancy(), kind), kind, name)
            }
            _ => Required::Nothing,
        }
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(_: &PageData) -> usize {
        PAGE_ROW_COUNT
    }
}

impl Page {
    /// Reads the page's data. `live` is the leader's peering stream state; `leader` supplies the
    /// time and the status of proxies.
    pub fn data(
        &self,
        reader: &Reader<'_>,
        live: &LivePeerings,
        leader: &dyn LeaderView,
    ) -> PageData {
        let now = leader.now();
        let partition = self.location.tenancy.partition.clone();
        let stored = reader.query(&query::PeeringList { partition: partition.clone() });
        let peers: Vec<PeerRow> =
            stored.iter().map(|row| PeerRow::new(&live.overlay(row), now)).collect();
        let not_found =
            |kind: &str, name: &Str| Body::NotFound { kind: kind.into(), name: name.clone() };
        let tenancies = Tenancies::read(reader, &self.location.tenancy);
        let permissions = PagePermissions::read(reader, self);
        // A partition's login page is for callers that cannot see the partition yet.
        if self.topic != PageKind::Login
            && let Some((kind, name)) = tenancies.find_unknown(&self.location)
        {
            let absent = PageData::without_store(self.clone(), not_found(kind, name), now);
            return PageData { tenancies, permissions, ..absent };
        }
        let body = match &self.topic {
            PageKind::Overview => Body::Overview(Overview::read(reader, self)),
            PageKind::Changes => {
                let tenancy = self.location.tenancy.clone();
                let list = query::ChangeList { tenancy, ..query::ChangeList::default() };
                Body::Changes(list.select(reader))
            }
            PageKind::Call(draft) => {
                Body::Call(CallChoices::read(reader, leader, &self.location, draft, &peers))
            }
            PageKind::Search { includes_keys } => {
                Body::Search(SearchResults::read(reader, self, &peers, &tenancies, *includes_keys))
            }
            PageKind::Settings => Body::Settings,
            PageKind::Peers => Body::Peers,
            PageKind::Peer { name, .. } => {
                match Peer::read(reader, live, &self.location, &name.into()) {
                    Some(peer) => Body::Peer(Box::new(peer)),
                    None => not_found("peer", name),
                }
            }
            PageKind::Group { name, .. } => Group::read(reader, &partition, name)
                .map_or_else(|| not_found("peer group", name), |it| Body::Group(Box::new(it))),
            PageKind::Services => Body::Services(catalog::services(reader, self)),
            PageKind::Service { name } => match Service::read(reader, &self.location, &name.into())
            {
                Some(service) => Body::Service(Box::new(service)),
                None => not_found("service", name),
            },
            PageKind::Mesh(page) => MeshData::read(reader, leader, &self.location, page)
                .map_or_else(|(kind, name)| not_found(kind, name), Body::Mesh),
            PageKind::Nodes => Body::Nodes(catalog::nodes(reader, self)),
            PageKind::Node { name } => match Node::read(reader, &self.location, &name.into()) {
                Some(node) => Body::Node(Box::new(node)),
                None => not_found("node", name),
            },
            PageKind::Intentions(draft) => {
                Body::Intentions(Intentions::read(reader, &self.location, draft))
            }
            PageKind::Exports { peer } => match peers.iter().find(|row| row.name.matches(peer)) {
                Some(row) => {
                    Body::Exports(Exports::read(reader, &self.location, &tenancies, &row.name))
                }
                None => not_found("peer", peer),
            },
            PageKind::Keys { .. } | PageKind::Key { .. } | PageKind::NewKey { .. } => {
                match (Keys::read(reader, self), &self.topic) {
                    (Some(keys), _) => Body::Keys(keys),
                    (None, PageKind::Key { key }) => not_found("key", key),
                    (None, _) => not_found("folder", &"".into()),
                }
            }
            PageKind::Config(page) => {
                match (ConfigData::read(reader, &self.location.tenancy, page), page) {
                    (Some(config), _) => Body::Config(Box::new(config)),
                    (None, ConfigPage::Entry { kind, name }) => {
                        not_found("config entry", &format!("{kind}/{name}").into())
                    }
                    (None, ConfigPage::New { kind, .. }) => not_found("config entry kind", kind),
                    (None, ConfigPage::List) => not_found("page", &"config".into()),
                }
            }
            PageKind::Sessions => Body::Sessions(SessionRow::list(reader, &self.location.tenancy)),
            PageKind::Acl(acl) => {
                match (AclData::read(reader, &self.location.tenancy, acl, now), &acl.open) {
                    (Some(acls), _) => Body::Acls(Box::new(acls)),
                    (None, AclView::Detail(name)) => not_found(acl.kind.singular_name(), name),
                    (None, _) => not_found("page", &acl.path().into()),
                }
            }
            PageKind::Login => Body::Login(OidcProvider::list(reader, &self.location.tenancy)),
        };
        let mut data = PageData::without_store(self.clone(), body, now);
        if permissions.hides_everything(&self.topic) {
            data.providers = OidcProvider::list(reader, &self.location.tenancy);
        } else if data.is_found() {
            data.traffic = PageTraffic::read(reader, leader, self);
            if let Some((totals, pairs)) = PeerTraffic::read(reader, leader, self, &data.body) {
                data.peer_traffic = Some(Box::new(totals));
                data.traffic.get_or_insert(pairs);
            }
        }
        if let Body::Changes(record) = &data.body {
            data.revisions = Revisions::read(reader, self, record);
        }
        PageData { peers, tenancies, permissions, ..data }
    }
}

impl PageData {
    /// Returns the "not found" page for a path that matches no page of this cluster.
    pub fn not_found(datacenter: &Str, path: &str, now: Timestamp) -> Self {
        let location = PageLocation {
            datacenter: datacenter.clone(),
            tenancy: Tenancy::default(),
            peer: "".into(),
        };
        let page = Page {
            location,
            topic: PageKind::Services,
            list: ListOptions::default(),
            dialog: None,
        };
        let body = Body::NotFound { kind: "page".into(), name: path.into() };
        Self::without_store(page, body, now)
    }

    /// Returns an error page with the server's message in place of `page`.
    pub fn error(page: Page, message: &str, now: Timestamp) -> Self {
        let body = Body::Error { message: message.into() };
        Self::without_store(page, body, now)
    }

    fn without_store(page: Page, body: Body, now: Timestamp) -> Self {
        Self {
            page,
            now,
            peers: Vec::new(),
            tenancies: Tenancies::default(),
            body,
            permissions: PagePermissions::default(),
            traffic: None,
            peer_traffic: None,
            providers: Vec::new(),
            revisions: Revisions::default(),
        }
    }

    /// Returns `false` if the page's object does not exist, which maps to status 404.
    pub const fn is_found(&self) -> bool {
        !matches!(self.body, Body::NotFound { .. })
    }

    /// Looks up a peer by name, ignoring case.
    pub(crate) fn peer(&self, name: &str) -> Option<&PeerRow> {
        self.peers.iter().find(|peer| peer.name.matches(name))
    }
}
