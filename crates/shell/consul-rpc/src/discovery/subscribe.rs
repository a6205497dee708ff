//! The stream from which an agent maintains its view of a service's health.
//!
//! A subscription is a loop of blocking queries. Each result is compared with the previous one, so
//! the events also follow restores and changes of the token's permissions, and a slow agent skips
//! versions instead of queueing them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use model::{
    Caller, CheckServiceNode, Scope,
    tenancy::{DEFAULT, default_name},
};
use prost::Message;
use server::{ClusterClient, ReadOptions, RpcError};
use state::{ServiceQuery, feed::InstanceSet, query::ServiceInstances};
use tonic::Status;

use super::{protobuf, request::require_default_name};
use crate::{call::Call, error::Error, reply::GrpcReply};

const HEALTH_TOPIC: i32 = 1;
const CONNECT_HEALTH_TOPIC: i32 = 2;
/// Size at which a batch is split, well below the agents' limit on a gRPC message.
const BATCH_BYTES: usize = 1 << 20;
/// Wait time of one blocking query. Its end is invisible to the agent.
const WAIT: Duration = Duration::from_secs(600);

/// The request, except for its token, which the dispatcher reads.
#[derive(Message)]
struct Request {
    #[prost(int32, tag = "1")]
    topic: i32,
    #[prost(uint64, tag = "4")]
    index: u64,
    #[prost(string, tag = "5")]
    datacenter: String,
    #[prost(message, optional, tag = "10")]
    subject: Option<Subject>,
}

#[derive(Message)]
struct Subject {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, tag = "2")]
    namespace: String,
    #[prost(string, tag = "3")]
    partition: String,
    #[prost(string, tag = "4")]
    peer: String,
}

/// One event of a subscription. It sets `index` and exactly one of the other fields.
#[derive(Message)]
struct Event {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(bool, tag = "2")]
    end_of_snapshot: bool,
    #[prost(bool, tag = "3")]
    new_snapshot_to_follow: bool,
    #[prost(message, optional, tag = "4")]
    batch: Option<Batch>,
    #[prost(message, optional, tag = "10")]
    update: Option<Update>,
}

#[derive(Message)]
struct Batch {
    /// Encoded [`Event`] messages.
    #[prost(bytes = "vec", repeated, tag = "1")]
    events: Vec<Vec<u8>>,
}

#[derive(Message)]
struct Update {
    #[prost(bool, tag = "1")]
    is_removal: bool,
    #[prost(message, optional, tag = "2")]
    instance: Option<wire::service::CheckServiceNode>,
}

type Events = BoxStream<'static, Result<Bytes, Status>>;

pub(super) async fn subscribe(call: Call) -> Result<GrpcReply, Status> {
    Ok(open(call)
        .await
        .map_or_else(GrpcReply::failed, |messages| GrpcReply { meta: None, messages }))
}

async fn open(call: Call) -> Result<Events, Status> {
    let request = Request::decode(&call.bytes[..])
        .map_err(|_| Status::invalid_argument("the subscription is not a valid message"))?;
    let subject = request.subject.filter(|subject| !subject.service.is_empty());
    let (HEALTH_TOPIC | CONNECT_HEALTH_TOPIC, Some(subject)) = (request.topic, subject) else {
        return Err(Status::invalid_argument("only the health of a named service can be streamed"));
    };
    require_default_name(&subject.partition)?;
    require_default_name(&subject.namespace)?;
    let mut scope = Scope::peer(DEFAULT, &subject.peer);
    if let Err(error) = call.require_datacenter(&request.datacenter) {
        let alias = call.agent.startup_config().datacenter_aliases.peer(&request.datacenter);
        let alias = alias.filter(|_| request.topic == HEALTH_TOPIC && scope.is_local());
        scope = Scope::peer(DEFAULT, alias.ok_or(error)?);
    }
    let mut subscription = Subscription {
        cluster: call.cluster().clone(),
        caller: call.caller,
        query: ServiceInstances(ServiceQuery {
            scope,
            namespace: default_name(),
            name: subject.service.as_str().into(),
            connect: request.topic == CONNECT_HEALTH_TOPIC,
            tags: Vec::new(),
        }),
        view: View::default(),
    };
    // Read before sending any event, so that the agent keeps its previous view if the read fails.
    subscription.view = match subscription.read().await {
        // As in Consul, a service that the token may not read has no instances.
        Err(RpcError::PermissionDenied(_)) => View::default(),
        // Abort, because only that status makes the agent discard the view that it read with a
        // token which has since been deleted.
        Err(error @ RpcError::TokenNotFound { .. }) if request.index > 0 => {
            return Err(Status::aborted(error.to_string()));
        }
        read => read.map_err(Error::from)?,
    };
    let first = subscription.view.opening(request.index);
    // Boxed because the stream has space for its state both beside and inside its future.
    let later = stream::try_unfold(Box::new(subscription), |mut subscription| async move {
        let messages = subscription.next_change().await?;
        Ok::<_, Status>(Some((stream::iter(messages).map(Ok::<_, Status>), subscription)))
    });
    Ok(stream::iter(first).map(Ok).chain(later.try_flatten()).boxed())
}

struct Subscription {
    cluster: ClusterClient,
    caller: Caller,
    query: ServiceInstances,
    /// The version that the agent has been sent.
    view: View,
}

impl Subscription {
    async fn read(&self) -> Result<View, RpcError> {
        let options = ReadOptions { min_index: self.view.index, wait: WAIT, ..ReadOptions::STALE };
        let read = self.cluster.query(&self.caller, &self.query, options).await?;
        Ok(View { index: read.index.max(1), instances: read.result.value().clone() })
    }

    async fn next_change(&mut self) -> Result<Vec<Bytes>, Status> {
        loop {
            let identity = self.cluster.identify(&self.caller);
            match (self.read().await, identity) {
                (Ok(view), _) => {
                    let previous = std::mem::replace(&mut self.view, view);
                    // Send a batch even if only the index has changed, because one of the agent's
                    // readers may have got that index from a plain query.
                    if self.view != previous {
                        return Ok(self.view.changes_from(&previous));
                    }
                }
                (Err(RpcError::PermissionDenied(_)), Ok(identity)) if self.view.index == 0 => {
                    Box::pin(identity.changed()).await;
                }
                // `ABORTED` makes the agent discard its view and subscribe again.
                (Err(RpcError::PermissionDenied(_) | RpcError::TokenNotFound { .. }), _) => {
                    return Err(Status::aborted("the token's permissions have changed"));
                }
                (Err(error), _) => return Err(Error::from(error).into()),
            }
        }
    }
}

/// One version of a service's instances. The index is 0 while the token may not read them.
#[derive(Default, PartialEq)]
struct View {
    index: u64,
    instances: InstanceSet,
}

impl View {
    /// Returns the first messages for an agent whose view has `known_index`.
    fn opening(&self, known_index: u64) -> Vec<Bytes> {
        // Resume without a snapshot if the agent's index is current, because the agent's view is
        // empty until a snapshot arrives. A change of permissions also changes the index.
        if known_index > 0 && known_index == self.index {
            return self.changes_from(self);
        }
        let mut messages = self.changes_from(&Self::default());
        if known_index > 0 {
            messages.insert(0, encode(&Event { new_snapshot_to_follow: true, ..Event::default() }));
        }
        let index = self.index.max(1);
        messages.push(encode(&Event { index, end_of_snapshot: true, ..Event::default() }));
        messages
    }

    /// Returns the batches that turn `previous` into this view; at least one.
    fn changes_from(&self, previous: &Self) -> Vec<Bytes> {
        let changes = self.instances.changes_from(&previous.instances);
        // The agent's keys are case-sensitive, so a change of case is also a removal. Removals come
        // first, because an instance that has moved is both removed and added.
        let key = |row: &CheckServiceNode| (row.node.node.clone(), row.service.id.clone());
        let removed = changes.iter().filter(|(old, new)| old.map(key) != new.map(key));
        let removed = removed.filter_map(|(old, _)| Some((true, (*old)?)));
        let written = changes.iter().filter_map(|(_, new)| Some((false, (*new)?)));
        let batch = |index, events| {
            encode(&Event { index, batch: Some(Batch { events }), ..Event::default() })
        };
        let mut messages = Vec::new();
        let mut events = Vec::new();
        let mut size = 0;
        for (is_removal, row) in removed.chain(written) {
            if size >= BATCH_BYTES {
                // Only the last batch raises the index, so blocked readers wait for all of them.
                messages.push(batch(previous.index, std::mem::take(&mut events)));
                size = 0;
            }
            let update = Some(Update { is_removal, instance: Some(protobuf::instance(row)) });
            let event = Event { index: self.index, update, ..Event::default() }.encode_to_vec();
            size += event.len();
            events.push(event);
        }
        messages.push(batch(self.index, events));
        messages
    }
}

fn encode(event: &Event) -> Bytes {
    event.encode_to_vec().into()
}

#[cfg(test)]
mod tests;
