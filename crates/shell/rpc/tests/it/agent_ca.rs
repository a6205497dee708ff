//! Connections under the managed agent CA: pins, rotations and retired connections.

use std::{
    sync::atomic::Ordering::SeqCst,
    time::{Duration, UNIX_EPOCH},
};

use model::agent_ca::AgentCa;
use pki::{
    ClientCaBundle, OperatorChain, PinError, PinVerifier, RpcSettings, RpcTlsConfig, agent_ca,
};
use rpc::{AUTO_ENCRYPT_METHOD, CallError, Client, Tls};

use crate::fixture::{Server, assert_not_sent, call, hello};

const NAME: &str = "server.dc1.consul";
const HOUR: Duration = Duration::from_secs(3_600);

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

fn rotated(ca: &AgentCa) -> AgentCa {
    AgentCa { previous: None, ..agent_ca::rotate(ca, HOUR, now()).unwrap() }
}

fn config_with(ca: &AgentCa, file: &[u8]) -> RpcTlsConfig {
    let mut authority = ClientCaBundle::new();
    authority.add_pem(ca.trusted().to_file().as_bytes()).unwrap();
    let settings = RpcSettings {
        identity: Some(OperatorChain::from_pem(file).unwrap().with_key(file).unwrap()),
        authority: Some(authority),
        verify_incoming: true,
        dial_with_tls: true,
        verify_server_hostname: true,
        allow_auto_encrypt: true,
        server_name: NAME.to_owned(),
        ..RpcSettings::default()
    };
    RpcTlsConfig::new(&settings).unwrap()
}

fn config(ca: &AgentCa, issued_at: u64) -> RpcTlsConfig {
    config_with(
        ca,
        agent_ca::issue_server_file(ca, None, HOUR, issued_at).unwrap().expose().as_bytes(),
    )
}

async fn pin_failure(pinned: &AgentCa, name: &str, server: RpcTlsConfig) -> Option<PinError> {
    let verifier = PinVerifier::new(agent_ca::pin(&pinned.certificate).unwrap());
    let tls = Tls::new(RpcTlsConfig::pinned(&verifier, name).unwrap());
    let client = Client::new(hello(false), Server::new(Tls::new(server)), tls);
    let result = call(&client, AUTO_ENCRYPT_METHOD, "x").await;
    let failure = verifier.take_failure();
    assert_eq!(result.is_ok(), failure.is_none(), "{result:?}");
    failure
}

#[tokio::test(start_paused = true)]
async fn pin_tells_another_ca_from_clock_skew() {
    let ca = agent_ca::create(NAME, now()).unwrap();
    let mut other = agent_ca::create(NAME, now()).unwrap();
    for issued_at in [now() - 7_200, now() + 600] {
        let failure = pin_failure(&ca, NAME, config(&ca, issued_at)).await;
        assert!(matches!(failure, Some(PinError::ClockSkew { .. })), "{failure:?}");
        let failure = pin_failure(&ca, NAME, config(&other, issued_at)).await;
        assert_eq!(failure, Some(PinError::AnotherCa));
    }
    // Presenting the pinned certificate does not suffice without its signature.
    other.chain.push(ca.certificate.clone());
    assert_eq!(pin_failure(&ca, NAME, config(&other, now())).await, Some(PinError::AnotherCa));
    let failure = pin_failure(&ca, "server.dc2.consul", config(&ca, now())).await;
    assert!(matches!(failure, Some(PinError::WrongName(_))), "{failure:?}");
}

#[tokio::test(start_paused = true)]
async fn pin_survives_five_rotations() {
    let first = agent_ca::create(NAME, now()).unwrap();
    let mut ca = first.clone();
    for rotations in 0..8 {
        let expected = (rotations > 5).then_some(PinError::AnotherCa);
        assert_eq!(pin_failure(&first, NAME, config(&ca, now())).await, expected, "{rotations}");
        assert_eq!(pin_failure(&ca, NAME, config(&ca, now())).await, None);
        ca = rotated(&ca);
    }
}

#[tokio::test(start_paused = true)]
async fn server_csr_obtains_only_the_server_name() {
    let ca = agent_ca::create(NAME, now()).unwrap();
    let csr = pki::generate_ingress_csr("spiffe://a/b", &["a.example".to_owned()]).unwrap();
    let chain = agent_ca::sign_server_csr(&ca, &csr.csr_pem, None, now()).unwrap();
    let file = agent_ca::server_file(&chain, &csr.private_key);
    for (name, is_valid) in [(NAME, true), ("a.example", false)] {
        let failure = pin_failure(&ca, name, config_with(&ca, file.expose().as_bytes())).await;
        assert_eq!(failure.is_none(), is_valid, "{name}");
    }
    assert!(agent_ca::sign_server_csr(&ca, &chain, None, now()).is_err());
}

#[tokio::test(start_paused = true)]
async fn either_end_drops_an_open_connection_of_the_retired_ca() {
    let old = agent_ca::create(NAME, now()).unwrap();
    for end in 0..2 {
        let ends = [0, 1].map(|_| Tls::new(config(&old, now())));
        let server = Server::new(ends[0].clone());
        let client = Client::new(hello(true), server.clone(), ends[1].clone());
        let retire = async {
            server.wait_for_running(1).await;
            ends[end].replace(config(&rotated(&old), now()));
            ends[end].retire_connections();
        };
        let blocked = tokio::time::timeout(Duration::from_secs(11), call(&client, "block", ""));
        let (blocked, ()) = tokio::join!(blocked, retire);
        assert!(matches!(blocked, Ok(Err(CallError::Lost(_)))), "{blocked:?}");
        assert_not_sent(call(&client, "echo", "x").await, "failed to connect");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_continue_while_connections_are_retired() {
    let ca = agent_ca::create(NAME, now()).unwrap();
    let ends = [0, 1].map(|_| Tls::new(config(&ca, now())));
    let server = Server::new(ends[0].clone());
    let client = Client::new(hello(true), server.clone(), ends[1].clone());
    call(&client, "echo", "x").await.unwrap();
    for end in &ends {
        end.retire_connections();
        for _ in 0..5 {
            call(&client, "echo", "x").await.unwrap();
        }
    }
    assert_eq!(server.dials.load(SeqCst), 3);
}
