//! Blocking queries for instances and proxy endpoints, and the comparison of each result with a
//! full read of the store at the result's index.

use std::{sync::Arc, time::Duration};

use mesh::plan::{Endpoint, Endpoints, EndpointsQuery, UpstreamError};
use model::{
    Caller, CheckServiceNode, Scope, Tenancy,
    acl::{Authorizer, DefaultPolicy, Policy, Rules},
    tenancy::default_name,
};
use parking_lot::Mutex;
use raft::rt;
use server::{ClusterClient, Consistency, ReadOptions, RpcError};
use state::{
    Reader, ServiceQuery, Store,
    query::{PolicyGetByName, ServiceInstances},
};

use super::{changes::TAGS, versions::Versions};
use crate::{
    history::History,
    load::{Clients, MODES},
    plan::{AgentId, millis, one_in, pick},
    register::service_query,
};

/// The only policy of the subscribers' token.
pub(super) const POLICY: &str = "subscriber";
/// Longer than a run, so that no timeout hides a wakeup that was lost.
const WAIT: Duration = Duration::from_secs(600);

#[derive(Clone, Debug)]
pub(super) enum Subject {
    Instances(ServiceQuery),
    Endpoints(EndpointsQuery),
}

impl Subject {
    pub(super) fn instances(scope: Scope, name: &str) -> Self {
        let tags = one_in(3).then(|| pick(&TAGS).into()).into_iter().collect();
        // ACLs would reject a local mesh lookup instead of filtering it.
        let connect = !scope.is_local() && one_in(4);
        Self::Instances(ServiceQuery { tags, connect, ..service_query(scope, name) })
    }

    pub(super) fn endpoints(scope: Scope, name: &str) -> Self {
        Self::Endpoints(EndpointsQuery::Connect {
            scope,
            namespace: default_name(),
            name: name.into(),
            filter: pick(&["", "", "Service.Port != 8080"]).into(),
            only_passing: one_in(2),
        })
    }
}

/// A result as plain lists, so that its comparison relies on no digest or shared structure.
#[derive(Debug, PartialEq, Eq)]
enum Rows {
    Instances { instances: Vec<CheckServiceNode>, filtered_by_acls: bool },
    Endpoints(Vec<Endpoint>, Option<UpstreamError>),
}

impl From<Endpoints> for Rows {
    fn from(found: Endpoints) -> Self {
        Self::Endpoints(found.endpoints.iter().cloned().collect(), found.error)
    }
}

#[derive(Clone, Debug)]
struct Request {
    subject: Subject,
    caller: Caller,
    consistency: Consistency,
}

impl Request {
    async fn send(&self, cluster: &ClusterClient, min_index: u64) -> Result<(u64, Rows), RpcError> {
        let options = ReadOptions { min_index, wait: WAIT, consistency: self.consistency };
        cluster.prepare(&self.caller).await;
        match &self.subject {
            Subject::Instances(query) => {
                let query = ServiceInstances(query.clone());
                let read = cluster.query(&self.caller, &query, options).await?;
                let instances = read.result.value().to_vec();
                let filtered_by_acls = read.filtered_by_acls;
                Ok((read.index, Rows::Instances { instances, filtered_by_acls }))
            }
            Subject::Endpoints(query) => {
                let read = cluster.query(&self.caller, query, options).await?;
                Ok((read.index, read.result.value().clone().into()))
            }
        }
    }

    fn read_in_full(&self, store: &Store) -> Rows {
        let authorizer = self.caller.token().and_then(|_| stored_policy(store)).map(|policy| {
            let rules = Rules::parse(&policy.rules).unwrap_or_else(|error| panic!("{error}"));
            Authorizer::new(rules, DefaultPolicy::Allow)
        });
        let reader = match &authorizer {
            Some(authorizer) => Reader::with_authorizer(store, authorizer),
            None => Reader::new(store),
        };
        match &self.subject {
            Subject::Instances(query) => {
                let instances = reader.query(query);
                Rows::Instances { instances, filtered_by_acls: reader.filtered_by_acls() }
            }
            Subject::Endpoints(query) => query.read(&reader).into(),
        }
    }
}

pub(super) fn stored_policy(store: &Store) -> Option<Arc<Policy>> {
    store.query(&PolicyGetByName { tenancy: Tenancy::default(), name: POLICY.into() })
}

pub(super) struct Subscription {
    pub(super) agent: AgentId,
    request: Request,
    /// The results that have yet to be verified, with their indexes.
    received: Arc<Mutex<Vec<(u64, Rows)>>>,
    latest: Option<Rows>,
    /// The last full read of [`Self::check_current`], with the store's index.
    expected: Option<(u64, Rows)>,
}

impl Subscription {
    pub(super) fn new(agent: AgentId, subject: Subject, caller: Caller) -> Self {
        let request = Request { subject, caller, consistency: pick(&MODES) };
        Self { agent, request, received: Arc::default(), latest: None, expected: None }
    }

    /// Follows the query in the current process, until that ends.
    pub(super) fn spawn(&self, clients: Clients) {
        let request = self.request.clone();
        let received = self.received.clone();
        tokio::spawn(async move {
            // A restarted server may not have replayed the token yet.
            while clients.cluster.wait_ready().await.is_err() {
                rt::sleep(millis(10..50)).await;
            }
            let mut min_index = 0;
            loop {
                match request.send(&clients.cluster, min_index).await {
                    Ok(result) => {
                        min_index = result.0;
                        received.lock().push(result);
                    }
                    Err(error) => {
                        clients.history.note_error("subscription", &error);
                        rt::sleep(millis(10..50)).await;
                    }
                }
            }
        });
    }

    /// Checks the results that have arrived since the last call.
    pub(super) fn verify(&mut self, versions: &Versions, history: &History) -> Result<(), String> {
        let received = std::mem::take(&mut *self.received.lock());
        for (index, rows) in received {
            let expected = versions.at(index).map(|store| self.request.read_in_full(&store));
            if expected.as_ref() != Some(&rows) {
                return Err(format!(
                    "{} returned a wrong result for {:?} at index {index}: {rows:?}, not {expected:?}",
                    self.agent, self.request
                ));
            }
            let kind = if matches!(rows, Rows::Endpoints(..)) { "endpoints" } else { "instances" };
            let role = if self.agent.is_server { "a server" } else { "the client agent" };
            history.note(&format!("compared: {kind} at {role}"), index);
            self.latest = Some(rows);
        }
        Ok(())
    }

    /// Checks that the last verified result is that of `store`.
    pub(super) fn check_current(&mut self, store: &Store) -> Result<(), String> {
        self.expected.take_if(|(index, _)| *index != store.index());
        let read = || (store.index(), self.request.read_in_full(store));
        let (index, expected) = &*self.expected.get_or_insert_with(read);
        if self.latest.as_ref() == Some(expected) {
            return Ok(());
        }
        Err(format!("{} lacks the result of {:?} at index {index}", self.agent, self.request))
    }
}
