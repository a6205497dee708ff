//! The peering between two clusters: its setup, changes to the exported services, and the
//! comparison of the catalogs. Each cluster exports to the other.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use hyper::server::conn::http2;
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use model::{ConfigEntry, Scope, Secret, Tenancy, connect::CaSettings, tenancy::default_name};
use serde_json::{Value, json};
use server::{ClusterClient, Establish, GenerateToken, RpcError, Server};
use state::{Command, Store};
use tokio_rustls::{TlsAcceptor, rustls};

use crate::{
    load::Clients,
    network::Listener,
    plan::{below, millis, one_in, pick},
    register::{CALLER, from_json, registration, service_query},
};

/// The name by which each cluster knows the other.
pub(crate) const PEER: &str = "other";
const EXPORTED: [&str; 2] = ["web", "api"];
const PRIVATE: &str = "private";

pub(crate) fn cluster_id(cluster: u8) -> String {
    format!("c0000000-0000-4000-8000-{cluster:012}")
}

/// Returns settings with a root certificate for `cluster`, valid from the Unix time `epoch`.
///
/// Keys do not follow the seed, and the length of a signature varies. That length shifts the
/// moments of snapshots, so the root is the longest of many, which is the same in every run.
pub(crate) fn ca_settings(cluster: u8, epoch: Duration) -> CaSettings {
    static SETTINGS: [OnceLock<CaSettings>; 2] = [OnceLock::new(), OnceLock::new()];
    let generate = || {
        let (id, defaults) = (cluster_id(cluster), CaSettings::default());
        let roots = (0..100).filter_map(|_| pki::new_root(&id, &defaults, epoch.as_secs()).ok());
        let root = roots.max_by_key(|it| it.root.root_cert.len());
        let (root_cert, private_key) = root.map(|it| (it.root.root_cert, it.private_key)).unzip();
        CaSettings { root_cert, private_key, ..defaults }
    };
    SETTINGS[usize::from(cluster) - 1].get_or_init(generate).clone()
}

/// Serves the gRPC port with TLS.
pub(crate) async fn serve(server: Server, mut listener: Listener) -> io::Result<()> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(server.certificate().clone());
    let acceptor = TlsAcceptor::from(Arc::new(config));
    while let Some((socket, _)) = listener.recv().await {
        let (handshake, routes) = (acceptor.accept(socket), server.grpc_routes());
        tokio::spawn(async move {
            let (tls, service) = (TokioIo::new(handshake.await?), TowerToHyperService::new(routes));
            let served = http2::Builder::new(TokioExecutor::new()).serve_connection(tls, service);
            served.await.map_err(io::Error::other)
        });
    }
    Ok(())
}

pub(crate) async fn generate_token(cluster: ClusterClient) -> Result<Secret<String>, RpcError> {
    cluster.command(CALLER, export(&EXPORTED)).await?;
    let request = GenerateToken {
        peer_name: PEER.into(),
        partition: default_name(),
        meta: Default::default(),
        server_external_addresses: Vec::new(),
        expires_in: None,
        group: None,
    };
    Ok(cluster.operate(CALLER, request).await?.token)
}

pub(crate) async fn establish(
    cluster: ClusterClient,
    peering_token: Secret<String>,
) -> Result<(), RpcError> {
    cluster.command(CALLER, export(&EXPORTED)).await?;
    let (peer_name, partition, meta) = (PEER.into(), default_name(), Default::default());
    let request =
        Establish { peer_name, partition, peering_token, meta, one_way: false, group: None };
    cluster.operate(CALLER, request).await
}

/// Returns the command that exports only `names`.
pub(crate) fn export(names: &[&str]) -> Command {
    let services: Value =
        names.iter().map(|name| json!({"Name": name, "Consumers": [{"Peer": PEER}]})).collect();
    let entry = json!({"Kind": "exported-services", "Name": "default", "Services": services});
    let mut entry = ConfigEntry::decode(&entry).unwrap_or_else(|error| panic!("{error}"));
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap_or_else(|error| panic!("{error}"));
    Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None }
}

/// Registers, changes and removes instances and their nodes.
pub(crate) async fn change_catalog(clients: Clients) {
    while clients.continues_after(millis(200..3_000)).await {
        let (node, name) = (format!("vm-{}", below(4)), pick(&[EXPORTED[0], EXPORTED[1], PRIVATE]));
        let command = if one_in(3) {
            from_json(json!({"Deregister": {
                "scope": {"partition": "default", "peer": ""}, "namespace": "default",
                "node": node, "service_id": if one_in(3) { "" } else { name },
            }}))
        } else {
            let status = pick(&["passing", "warning", "critical"]);
            let check = json!({"Node": node, "CheckID": name, "ServiceID": name, "Status": status});
            let service = json!({"ID": name, "Service": name, "Port": 1_000 + below(9_000)});
            registration(&node, &service, &[check])
        };
        match clients.cluster.command(CALLER, command).await {
            Ok(_) => clients.history.note("catalog changes", (node, name)),
            Err(error) => clients.history.note_error("catalog change", &error),
        }
    }
}

/// Checks that `importer` has exactly the instances that `exporter` exports.
pub(crate) fn compare_catalogs(exporter: &Store, importer: &Store) -> Result<(), String> {
    let instances = |store: &Store, scope: Scope, names: &[&str]| -> BTreeSet<String> {
        let rows = names.iter().flat_map(|name| store.query(&service_query(scope.clone(), name)));
        rows.map(|it| {
            format!("{}/{}:{} {}", it.node.node, it.service.id, it.service.port, it.status())
        })
        .collect()
    };
    let exported = instances(exporter, Scope::default(), &EXPORTED);
    let imported =
        instances(importer, Scope::peer("default", PEER), &[EXPORTED[0], EXPORTED[1], PRIVATE]);
    if exported != imported {
        return Err(format!("{exported:?} is exported, but {imported:?} is imported"));
    }
    Ok(())
}
