//! Inquiries over the peering stream, with a mock peer that asks too much, replies badly or lacks
//! the ability.

use model::PeeringToken;
use product_tests::http;
use product_tests::peers::Cluster;
use product_tests::scratch::Scratch;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use wire::peerstream::replication_message::{Abilities, Inquiry, InquiryReply, Payload, Request};
use wire::type_url::TRUST_BUNDLE;

use crate::consul_binary;
use crate::fake_dialer::dial;
use crate::session::PeerStreamSession;

/// Starts a server, and connects the mock as its peer `mallory`.
async fn connect(scratch: &Scratch, inquiries: bool) -> (Cluster, PeerStreamSession) {
    let alpha = Cluster::start(scratch, &consul_binary(), "alpha", "mallory");
    let mut mallory = dial(&PeeringToken::decode(&alpha.generate_token()).unwrap()).await;
    let abilities =
        Some(Abilities { namespaces: true, proofs: true, inquiries, ..Abilities::default() });
    let request = Request { resource_url: TRUST_BUNDLE.into(), abilities, ..Request::default() };
    mallory.send(Payload::Request(request)).await;
    mallory.next_resource().await;
    alpha.wait_for_state("ACTIVE");
    (alpha, mallory)
}

/// Traces a call to a service that `mallory` does not export, so that the server asks it.
fn trace(alpha: &Cluster) -> JoinHandle<Value> {
    let port = alpha.agent.spec.http_port;
    let path = "/v1/agent/troubleshoot/call?source=web&destination=peer:mallory/api&dns";
    tokio::task::spawn_blocking(move || http::request(port, "GET", path, "").unwrap().json())
}

#[track_caller]
fn assert_unknown(report: &Value, reason: &str) {
    let mut findings = report["Findings"].as_array().unwrap().iter();
    let is_expected = |finding: &Value| {
        finding["Status"] == "unknown" && finding["Summary"].as_str().unwrap().contains(reason)
    };
    assert!(findings.any(is_expected), "{reason}: {report}");
}

async fn next_inquiry(mallory: &mut PeerStreamSession) -> Inquiry {
    loop {
        if let Payload::Inquiry(inquiry) = mallory.next_frame().await.unwrap() {
            return inquiry;
        }
    }
}

async fn send_inquiry(mallory: &PeerStreamSession, number: u64, destination: &str) {
    let name = |name| json!({"namespace": "default", "name": name});
    let body = json!({"Source": name("web"), "Destination": name(destination)});
    mallory.send(Payload::Inquiry(Inquiry { number, body: body.to_string().into_bytes() })).await;
}

async fn next_reply(mallory: &mut PeerStreamSession) -> InquiryReply {
    loop {
        match mallory.next_frame().await.unwrap() {
            Payload::InquiryReply(reply) => return reply,
            Payload::Inquiry(inquiry) => panic!("unexpected {inquiry:?}"),
            _ => {}
        }
    }
}

async fn ask(mallory: &mut PeerStreamSession, destination: &str) -> String {
    send_inquiry(mallory, 1, destination).await;
    String::from_utf8(next_reply(mallory).await.body).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_without_the_ability_is_not_asked() {
    let scratch = Scratch::new("inquiries-unsupported").unwrap();
    let (alpha, mut mallory) = connect(&scratch, false).await;
    assert_unknown(&trace(&alpha).await.unwrap(), "an earlier Proconsul");
    // An inquiry would precede this reply.
    ask(&mut mallory, "api").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_learns_only_about_its_exports_and_at_a_limited_rate() {
    let scratch = Scratch::new("inquiries-disclosure").unwrap();
    let (alpha, mut mallory) = connect(&scratch, true).await;
    for name in ["api", "ledger"] {
        alpha.register(name, 18_765);
    }
    alpha.wait_for("/v1/catalog/services", "the services", |all| all["ledger"].is_array());
    let export = |name, peer| json!({"Name": name, "Consumers": [{"Peer": peer}]});
    let services = [export("api", "mallory"), export("ledger", "north")];
    let sources = json!([{"Name": "web", "Peer": "north", "Action": "allow"}]);
    for entry in [
        json!({"Kind": "exported-services", "Name": "default", "Services": services}),
        json!({"Kind": "service-intentions", "Name": "api", "Sources": sources}),
    ] {
        alpha.request_json("PUT", "/v1/config", &entry.to_string());
    }
    let missing = ask(&mut mallory, "missing").await;
    assert!(missing.contains(r#""IsExported":false"#), "{missing}");
    for name in ["ledger", "consul"] {
        assert_eq!(ask(&mut mallory, name).await, missing);
    }
    let reply = ask(&mut mallory, "api").await;
    assert!(reply.contains("DeniedByDefault"), "{reply}");
    assert!(["north", "127.0.0.1", "18765"].iter().all(|it| !reply.contains(it)), "{reply}");
    assert_eq!(ask(&mut mallory, "*").await, "");

    // The server drops replies that pile up, so each batch is read before the next is sent.
    let mut is_limited = false;
    for _ in 0..100 {
        for number in 0..16 {
            send_inquiry(&mallory, number, "api").await;
        }
        for _ in 0..16 {
            is_limited |= next_reply(&mut mallory).await.rate_limited;
        }
        if is_limited {
            return;
        }
    }
    panic!("no inquiry was rate limited");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_or_missing_reply_is_unknown_and_injects_nothing() {
    let scratch = Scratch::new("inquiries-replies").unwrap();
    let (alpha, mut mallory) = connect(&scratch, true).await;
    let mut forged: Value = serde_json::from_str(&ask(&mut mallory, "api").await).unwrap();
    forged["Consumer"] = json!("$(injected)\u{1b}[2J");
    forged["Hints"] = json!(["<b>injected</b>"]);
    let mut reports = Vec::new();
    for body in [forged.to_string().into_bytes(), b"{".to_vec(), vec![b' '; 65 << 10]] {
        let tracing = trace(&alpha);
        let number = next_inquiry(&mut mallory).await.number;
        mallory
            .send(Payload::InquiryReply(InquiryReply { number, body, rate_limited: false }))
            .await;
        reports.push(tracing.await.unwrap());
    }
    let forged = reports[0].to_string();
    assert!(forged.contains("export.missing") && !forged.contains("injected"), "{forged}");
    assert_unknown(&reports[1], "no valid reply");
    assert_unknown(&reports[2], "no valid reply");

    let tracing = trace(&alpha);
    next_inquiry(&mut mallory).await;
    assert_unknown(&tracing.await.unwrap(), "did not reply in time");

    // A change of leader at either side ends the stream likewise.
    let tracing = trace(&alpha);
    next_inquiry(&mut mallory).await;
    drop(mallory);
    assert_unknown(&tracing.await.unwrap(), "it is not connected");
}
