//! Connections with removed hosts, and with servers that use a CA whose key a removed server has.

use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use futures_util::future::BoxFuture;
use model::{agent_ca::AgentCa, join::HostId};
use pki::{ClientCaBundle, OperatorChain, RpcSettings, RpcTlsConfig, agent_ca};
use rpc::{
    AUTO_ENCRYPT_METHOD, CallError, Client, ConsulConnection, ConsulHandler, Exclusions,
    KnownServers, Tls, Trust,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use crate::fixture::{ADDRESS, Server, assert_not_sent, call, hello};

const NAME: &str = "server.dc1.consul";
const HOUR: Duration = Duration::from_secs(3_600);
const REMOVED: HostId = HostId(1);

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// Returns a CA and its successor, which still trusts it.
fn rotation() -> (AgentCa, AgentCa) {
    let old = agent_ca::create(NAME, now()).unwrap();
    let new = agent_ca::rotate(&old, HOUR, now()).unwrap();
    (old, new)
}

fn settings(ca: &AgentCa) -> RpcSettings {
    let mut authority = ClientCaBundle::new();
    authority.add_pem(ca.trusted().pem.as_bytes()).unwrap();
    RpcSettings {
        authority: Some(authority),
        dial_with_tls: true,
        verify_server_hostname: true,
        allow_auto_encrypt: true,
        server_name: NAME.to_owned(),
        ..RpcSettings::default()
    }
}

fn tls(ca: &AgentCa, host: Option<HostId>) -> Tls {
    let file = agent_ca::issue_server_file(ca, host, HOUR, now()).unwrap();
    let pem = file.expose().as_bytes();
    let identity = Some(OperatorChain::from_pem(pem).unwrap().with_key(pem).unwrap());
    let settings = RpcSettings { identity, verify_incoming: true, ..settings(ca) };
    Tls::new(RpcTlsConfig::new(&settings).unwrap())
}

fn server(tls: Tls) -> (Arc<Server>, Trust) {
    let server = Server::new(tls);
    let trust = server.methods.trust.get_or_init(Trust::default).clone();
    (server, trust)
}

fn removed_host() -> Exclusions {
    let nodes = [("id".into(), vec!["N".into()])].into();
    Exclusions { hosts: [REMOVED].into(), nodes, servers: None }
}

#[tokio::test(start_paused = true)]
async fn either_end_closes_and_refuses_the_connections_of_a_removed_host() {
    let (_, ca) = rotation();
    for is_caller_removed in [true, false] {
        let host = |is_removed: bool| Some(if is_removed { REMOVED } else { HostId(2) });
        let (server, trust) = server(tls(&ca, host(!is_caller_removed)));
        let client = Client::new(hello(true), server.clone(), tls(&ca, host(is_caller_removed)));
        let remove = async {
            server.wait_for_running(1).await;
            let trust = if is_caller_removed { &trust } else { client.trust() };
            trust.exclude(removed_host());
        };
        let blocked = timeout(Duration::from_secs(1), call(&client, "block", ""));
        let (blocked, ()) = tokio::join!(blocked, remove);
        assert!(matches!(blocked, Ok(Err(CallError::Lost(_)))), "{blocked:?}");
        assert_not_sent(call(&client, "echo", "x").await, "was removed from the cluster");
        assert_eq!(client.trust().removal_notices().borrow().is_some(), is_caller_removed);
    }
}

#[tokio::test(start_paused = true)]
async fn node_id_is_refused_unless_the_certificate_names_another_host() {
    let (old, ca) = rotation();
    let (server, trust) = server(tls(&old, None));
    trust.exclude(removed_host());
    let anonymous = Tls::new(RpcTlsConfig::new(&settings(&old)).unwrap());
    for (tls, is_admitted) in
        [(tls(&old, Some(HostId(2))), true), (tls(&old, None), false), (anonymous, false)]
    {
        let client = Client::new(hello(false), server.clone(), tls);
        assert_eq!(call(&client, AUTO_ENCRYPT_METHOD, "x").await.is_ok(), is_admitted);
        // Only a server of the agent's current CA is believed.
        let notice = client.trust().removal_notices().borrow().clone();
        let believed = notice.map(|it| [&old, &ca].map(|ca| it.is_vouched_for_by(&ca.certificate)));
        assert_eq!(believed, (!is_admitted).then_some([true, false]));
    }
}

#[tokio::test(start_paused = true)]
async fn removed_node_id_is_admitted_under_another_name() {
    let (_, ca) = rotation();
    let (server, trust) = server(tls(&ca, None));
    trust.exclude(removed_host());
    for (name, is_admitted) in [("n", false), ("other", true)] {
        let greeting = rpc::Hello { node_name: name.into(), ..hello(false) };
        let client = Client::new(greeting, server.clone(), tls(&ca, None));
        assert_eq!(call(&client, "echo", "x").await.is_ok(), is_admitted, "{name}");
    }
}

struct Greeter;

impl ConsulHandler for Greeter {
    fn serve(&self, mut connection: ConsulConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            connection.io.write_all(b"!").await.unwrap();
            connection.io.flush().await.unwrap();
            std::future::pending().await
        })
    }
}

#[tokio::test(start_paused = true)]
async fn consuls_protocols_refuse_a_removed_host_too() {
    const YAMUX: u8 = 0x04;
    let (_, ca) = rotation();
    let (server, trust) = server(tls(&ca, None));
    server.acceptor.set_consul_handler(Some(Arc::new(Greeter)));
    let client = Client::new(hello(false), server, tls(&ca, Some(REMOVED)));
    let mut open = client.connect_to_consul(ADDRESS, YAMUX).await.unwrap();
    assert_eq!(open.read_u8().await.unwrap(), b'!');
    trust.exclude(removed_host());
    assert!(timeout(Duration::from_secs(1), open.read_u8()).await.unwrap().is_err());
    let mut new = client.connect_to_consul(ADDRESS, YAMUX).await.unwrap();
    assert!(new.read_u8().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn exposed_ca_authenticates_only_known_servers_at_their_addresses() {
    let (old, ca) = rotation();
    let next = agent_ca::rotate(&ca, HOUR, now()).unwrap();
    let here = Some(ADDRESS.ip());
    let elsewhere = Some(IpAddr::from([10, 0, 0, 1]));
    // The other end is named `n`. The results are for a call from it, and for one to it.
    for (issuer, is_ca_exposed, is_leader, known, expected) in [
        (&old, false, true, ("N", here), [true, true]),
        (&old, false, false, ("n", elsewhere), [false, false]),
        (&old, false, false, ("n", None), [false, false]),
        (&old, false, false, ("other", here), [false, false]),
        (&ca, false, true, ("other", here), [true, true]),
        (&next, false, true, ("other", here), [true, true]),
        (&ca, true, true, ("n", None), [true, true]),
        (&ca, true, true, ("n", elsewhere), [true, false]),
        (&ca, true, true, ("other", here), [false, false]),
        (&ca, true, false, ("other", here), [true, false]),
    ] {
        let addresses = vec![(known.0.into(), known.1)];
        let servers =
            KnownServers { ca: ca.certificate.clone(), is_ca_exposed, is_leader, addresses };
        let exclusions = Exclusions { servers: Some(servers), ..Exclusions::default() };
        let (own, trust) = server(tls(&ca, None));
        trust.exclude(exclusions.clone());
        let incoming = Client::new(hello(true), own, tls(issuer, None));
        let outgoing = Client::new(hello(true), server(tls(issuer, None)).0, tls(&ca, None));
        outgoing.trust().exclude(exclusions);
        let results = [call(&incoming, "echo", "x").await, call(&outgoing, "echo", "x").await];
        let case = (issuer.generation, is_ca_exposed, is_leader, known);
        assert_eq!(results.each_ref().map(Result::is_ok), expected, "{case:?}: {results:?}");
        // An approval needs the calls that precede admission.
        let (_, is_proven) = outgoing.call_unproven(ADDRESS, "echo", "x".into()).await.unwrap();
        assert_eq!(is_proven, expected[1], "{case:?}");
    }
}
