//! The methods that a server offers to other agents.

pub(crate) mod read;

use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use rpc::{Body, ClusterInfo, LocalServer, Peer, Rejection};

use crate::{
    agent_ca,
    archives::{self, RestoreMode},
    forward::{unary, unary_up_to},
    key_confirmations::CONFIRMATIONS,
    keyring::fetch::{FetchKeyring, KeySource},
    leader::request::{READ_TXN, READY, ReadTxn, STATUS, SUBMIT},
    local_backend::LocalBackend,
    membership::{
        admission,
        server_probe::{self, ServerProbe},
    },
    proxy_status,
    read::{barrier::READ_INDEX, message::READ, rpc_query::MAX_READ_BYTES},
    replica::raft_transport::{self, RAFT},
    standby,
};

/// Size limit of a request from a server that may not be admitted.
const MAX_UNPROVEN_BYTES: usize = 64 << 10;

/// Passes each call to the component that serves its method. A method either authorizes the token
/// in its request, is restricted to servers, or returns what any client may know.
#[derive(Debug)]
pub(crate) struct RpcService {
    pub(crate) backend: Arc<LocalBackend>,
    pub(crate) pages: read::PageType,
    pub(crate) probe: Arc<ServerProbe>,
}

type Response = BoxFuture<'static, Result<Body, Rejection>>;

impl rpc::Handler for RpcService {
    fn handle(self: Arc<Self>, peer: Arc<Peer>, method: &str, body: Body) -> Response {
        if matches!(method, RAFT | admission::CHALLENGE | admission::GRANT)
            && !self.backend.operations.standby.owns_raft_directory()
        {
            let rejection = Rejection::unavailable("it is a standby with Consul's Raft data");
            return std::future::ready(Err(rejection)).boxed();
        }
        if method == RAFT && peer.is_server() {
            return raft_transport::serve(self.backend.replica.consensus().clone(), body).boxed();
        }
        // A client agent of any release repeats a call with this rejection at another server.
        if matches!(method, READ_TXN | READY | archives::SAVE)
            && let Err(error) = self.backend.replica.check_not_quarantined()
        {
            return std::future::ready(Err(Rejection::unavailable(error))).boxed();
        }
        let replica = self.backend.replica.clone();
        replica.metrics().count("rpc.request");
        let response = self.route(peer, method, body);
        async move {
            let response = async { response?.await }.await;
            response.inspect_err(|_| replica.metrics().count("rpc.request_error"))
        }
        .boxed()
    }

    fn local_server(&self) -> Option<LocalServer> {
        let options = self.backend.replica.options();
        let consensus = self.backend.replica.consensus();
        let identity = consensus.identity();
        Some(LocalServer {
            address: (options.advertise, options.server_port).into(),
            trust: options.links.rpc.trust().clone(),
            cluster: ClusterInfo {
                id: identity.cluster_id.map(|id| id.to_string()),
                voters: identity.voters.iter().map(|voter| voter.raft_id).collect(),
                has_leader: consensus.has_leader(),
            },
        })
    }
}

impl RpcService {
    pub(crate) fn key_source(&self) -> KeySource<'_> {
        let LocalBackend { replica, acl, barrier, .. } = &*self.backend;
        KeySource { replica, acl, barrier }
    }

    fn route(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        body: Body,
    ) -> Result<Response, Rejection> {
        let backend = Arc::clone(&self.backend);
        let max_txn_bytes =
            backend.replica.options().max_value_bytes.saturating_add(MAX_READ_BYTES);
        Ok(match method {
            RAFT => {
                peer.require_server(method)?;
                raft_transport::serve(backend.replica.consensus().clone(), body).boxed()
            }
            SUBMIT => {
                unary(body, |request| async move { backend.serve(&peer, request).await }).boxed()
            }
            READ_INDEX => {
                peer.require_server(method)?;
                unary(body, |request| async move { backend.barrier.serve(request).await }).boxed()
            }
            READ_TXN => unary_up_to(body, max_txn_bytes, |request: ReadTxn| async move {
                let caller = request.credentials.into_caller(&peer);
                backend.read_txn(&caller, request.operations, request.consistency).await
            })
            .boxed(),
            STATUS => unary(body, |()| async move {
                Ok((backend.status().await?, backend.replica.store().index()))
            })
            .boxed(),
            READY => unary(body, |()| async move {
                backend.wait_ready().await.map(|()| backend.replica.store().index())
            })
            .boxed(),
            agent_ca::REVISION => {
                peer.require_server(method)?;
                let revision = agent_ca::local_revision(&backend.replica);
                unary(body, |()| async move { Ok(revision) }).boxed()
            }
            rpc::KEYRING_METHOD => {
                unary_up_to(body, MAX_UNPROVEN_BYTES, |request: FetchKeyring| async move {
                    self.key_source().serve(&request, Some(&*peer)).await
                })
                .boxed()
            }
            CONFIRMATIONS => {
                peer.require_server(method)?;
                let list = backend.replica.options().links.key_confirmations.list();
                unary(body, |()| async move { Ok(list) }).boxed()
            }
            archives::SAVE => save(backend, peer, body).boxed(),
            archives::RESTORE => restore(backend, peer, body, RestoreMode::Apply).boxed(),
            archives::DRY_RUN => restore(backend, peer, body, RestoreMode::DryRun).boxed(),
            archives::SETTLE => {
                peer.require_server(method)?;
                unary(body, |index| async move {
                    archives::serve_settle(&backend.replica, &backend.operations.ca, index).await
                })
                .boxed()
            }
            server_probe::DESCRIBE => {
                require_claim(&peer, method)?;
                unary_up_to(body, MAX_UNPROVEN_BYTES, move |inquiry| async move {
                    let mut description = self.probe.respond(&inquiry);
                    // Describe this server even to one that is not admitted, but without catalog
                    // data. A waiting server must learn that a cluster exists, or it would form
                    // another.
                    if !peer.is_server() {
                        withhold_catalog_data(&mut description.registration);
                    }
                    Ok(description)
                })
                .boxed()
            }
            admission::CHALLENGE => {
                require_claim(&peer, method)?;
                unary_up_to(body, MAX_UNPROVEN_BYTES, |inquiry| async move {
                    Ok(backend.operations.admission.holder.respond(&inquiry))
                })
                .boxed()
            }
            admission::GRANT => {
                require_claim(&peer, method)?;
                unary_up_to(body, MAX_UNPROVEN_BYTES, |grant| async move {
                    backend.operations.admission.holder.accept(grant).await
                })
                .boxed()
            }
            standby::REPORT => {
                require_claim(&peer, method)?;
                let report = move |()| async move { Ok(backend.operations.standby.report()) };
                unary_up_to(body, MAX_UNPROVEN_BYTES, report).boxed()
            }
            standby::INVITE => {
                require_claim(&peer, method)?;
                let standby = backend.operations.standby.clone();
                unary_up_to(body, MAX_UNPROVEN_BYTES, |id| standby.accept_invitation(id)).boxed()
            }
            proxy_status::CHANGES_METHOD => {
                peer.require_server(method)?;
                unary(body, |after| async move { backend.operations.proxies.changes(after).await })
                    .boxed()
            }
            proxy_status::STREAMS_METHOD => {
                peer.require_server(method)?;
                unary(
                    body,
                    |reports| async move { backend.operations.proxies.record_streams(reports) },
                )
                .boxed()
            }
            _ if method.starts_with(crate::peers::RPC_PREFIX) => {
                peer.require_server(method)?;
                backend.peerings.serve_rpc(method, body)?
            }
            READ => read::serve_read(backend, self.pages.clone(), peer, body),
            _ => return Err(Rejection::unknown_method(method)),
        })
    }
}

/// Requires only that the caller claims to be a server, for methods that precede its admission.
fn require_claim(peer: &Peer, method: &str) -> Result<(), Rejection> {
    if peer.hello.is_server { Ok(()) } else { peer.require_server(method) }
}

/// Removes everything from a registration that gossip does not also reveal.
fn withhold_catalog_data(registration: &mut model::catalog::Registration) {
    registration.node.meta = Default::default();
    registration.node.tagged_addresses = Default::default();
    registration.node.locality = None;
    registration.service = None;
    registration.checks.clear();
}

async fn save(backend: Arc<LocalBackend>, peer: Arc<Peer>, body: Body) -> Result<Body, Rejection> {
    let save = |caller, params| async move { backend.save_archive(&caller, params).await };
    archives::serve_save(&peer, body, save).await
}

async fn restore(
    backend: Arc<LocalBackend>,
    peer: Arc<Peer>,
    body: Body,
    mode: RestoreMode,
) -> Result<Body, Rejection> {
    let finisher = Arc::clone(&backend);
    let begin = |caller, may_relay| async move {
        backend.serve_begin_restore(&caller, mode, may_relay).await
    };
    let finish =
        |caller, upload, params| async move { finisher.restore(&caller, upload, params).await };
    archives::serve_restore(&peer, body, begin, finish).await
}

#[cfg(test)]
mod tests;
