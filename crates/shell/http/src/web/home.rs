//! Redirects to the start page of a partition and namespace that the caller can read.
//!
//! A browser's first request has no token. Its start page is therefore marked as provisional, and
//! is chosen again when the client-side script requests it with a token.

use http::StatusCode;
use model::{
    Caller, Tenancy,
    acl::{Access, Names, Permission, RequestTenancy, Required, Resource, Subject},
};
use server::ReadOptions;
use state::query::{NamespaceList, PartitionList};
use ui::{Page, UserIdentity, page::PageKind};

use super::{UiRequest, visitor::UiCaller};
use crate::{error::HttpError, response::reply::Reply};

/// Query string of a provisional start page.
const PROVISIONAL_QUERY: &str = "start";
/// Maximum number of partitions whose namespaces one request lists.
const MAX_SEARCHED_PARTITIONS: usize = 16;

impl UiRequest {
    /// Returns the page's tenancy if a client with a token requests a provisional start page.
    pub(super) fn provisional_tenancy(&self, client: &UiCaller) -> Option<Tenancy> {
        let has_token = matches!(client.visitor, UserIdentity::Authenticated { .. });
        if !has_token || self.query != PROVISIONAL_QUERY {
            return None;
        }
        let page = self.resolve_page(&self.path, "")?;
        let is_home = page.topic == PageKind::Services && page.location.peer.is_local();
        is_home.then_some(page.location.tenancy)
    }

    pub(super) async fn home_reply(&self, client: &UiCaller, requested: Tenancy) -> Reply {
        let tenancy = Box::pin(self.home_tenancy(&client.caller, requested)).await;
        let mut home = self.content_path() + &Page::home(self.datacenter(), tenancy);
        if matches!(client.visitor, UserIdentity::Anonymous | UserIdentity::InvalidToken) {
            home = format!("{home}?{PROVISIONAL_QUERY}");
        }
        Reply::from_status(StatusCode::TEMPORARY_REDIRECT).with_header("location", &home)
    }

    /// Prefers the requested tenancy, then the one that the token supplies, then the agent's.
    async fn home_tenancy(&self, caller: &Caller, requested: Tenancy) -> Tenancy {
        let cluster = self.api.agent().cluster();
        let of_agent = Tenancy::of_partition(self.api.agent().config().node.partition.as_str());
        if !cluster.acls_enabled() {
            return of_agent;
        }
        cluster.prepare(caller).await;
        let omitted = RequestTenancy {
            subject: Subject::SERVICES,
            partition: None,
            namespace: None,
            agent_partition: &of_agent.partition,
        };
        let identity = cluster.identify(caller).ok().filter(|it| it.supplies_tenancy());
        let of_token = identity.map(|it| it.tenancy_of(&omitted));
        let mut preferred = vec![requested, of_token.unwrap_or_default()];
        preferred.retain(|tenancy| *tenancy != Tenancy::default());
        let fallback = preferred.first().cloned().unwrap_or_default();
        preferred.extend([of_agent, Tenancy::default()]);
        // The start page itself reports a failed read or a missing permission.
        self.find_readable(caller, &preferred).await.ok().flatten().unwrap_or(fallback)
    }

    /// Finds a visible tenancy in which the caller can read services.
    async fn find_readable(
        &self,
        caller: &Caller,
        preferred: &[Tenancy],
    ) -> Result<Option<Tenancy>, HttpError> {
        self.api.agent().rate_limiter().admit(agent::Rpc::Read("Internal.UIPage"))?;
        let cluster = self.api.agent().cluster();
        let is_readable = |tenancy: &Tenancy| {
            let any_service = Required::Permission(Permission {
                resource: Resource::Service,
                access: Access::Read,
                names: Names::Any,
                tenancy: tenancy.clone(),
            });
            cluster.require(caller, &any_service).is_ok()
        };
        let read = cluster.query(caller, &PartitionList, ReadOptions::STALE).await?;
        let mut partitions = read.result.into_value();
        partitions
            .sort_by_key(|row| preferred.iter().take_while(|it| it.partition != row.name).count());
        partitions.truncate(MAX_SEARCHED_PARTITIONS);
        for partition in partitions {
            let list = NamespaceList { partition: partition.name.clone() };
            let read = cluster.query(caller, &list, ReadOptions::STALE).await?;
            let found = read
                .result
                .value()
                .iter()
                .map(|row| Tenancy {
                    partition: list.partition.clone(),
                    namespace: row.name.clone(),
                })
                .filter(is_readable)
                .min_by_key(|tenancy| preferred.iter().take_while(|it| *it != tenancy).count());
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}
