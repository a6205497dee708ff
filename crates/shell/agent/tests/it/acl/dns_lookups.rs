//! Tests every kind of DNS lookup, using each test token as the agent's DNS token.

use agent::Agent;
use config::AgentTokenKind;
use dns::{
    DomainName, ParsedName,
    RecordType::{self, A, Any, Axfr, Ns, Ptr, Soa, Srv, Txt},
    codec,
};
use model::{Caller, Secret};
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::{Value, json};
use state::{Accepted, Command, query::PeeringGet};
use tokio::{
    net::UdpSocket,
    time::{Instant, timeout},
};

use super::{TOKENS, apply_command, start_default_deny};

/// Summary of a DNS reply: response code, answer count and additional record count.
type Reply = (u8, u8, u8);
const ONE_ANSWER: Reply = (0, 1, 0);
const ANSWER_WITH_ADDRESS: Reply = (0, 1, 1);
const EMPTY_REPLY: Reply = (0, 0, 0);
const SERVFAIL: Reply = (2, 0, 0);
const NXDOMAIN: Reply = (3, 0, 0);
const NOTIMP: Reply = (4, 0, 0);
const REFUSED: Reply = (5, 0, 0);

/// A test case: a DNS question and its expected replies with permission, without permission, and
/// with an unknown token.
type Case = (&'static str, RecordType, [Reply; 3]);
const ACL_PROTECTED: [Reply; 3] = [ONE_ANSWER, NXDOMAIN, SERVFAIL];

/// Generates the test table and an exhaustive `match` from the same rows, so that compilation fails
/// if a lookup kind has no test case.
macro_rules! kinds {
    ($($kind:ident => $row:expr,)*) => {
        const KINDS: &[Case] = &[$($row),*];

        fn row_of(asked: &ParsedName) -> Case {
            match asked {
                $(ParsedName::$kind { .. } => $row,)*
            }
        }
    };
}

kinds! {
    Service => ("web.service.consul", A, ACL_PROTECTED),
    Connect => ("web.connect.consul", A, ACL_PROTECTED),
    Virtual => ("web.virtual.consul", A, [ONE_ANSWER, EMPTY_REPLY, SERVFAIL]),
    Ingress => ("web.ingress.consul", A, ACL_PROTECTED),
    Node => ("n2.node.consul", A, ACL_PROTECTED),
    PreparedQuery => ("q.query.consul", A, ACL_PROTECTED),
    Address => ("7f000002.addr.dc1.consul", A, [ONE_ANSWER; 3]),
}

/// Cases for other name forms and record types, and for names that match no lookup kind.
const OTHER_CASES: &[Case] = &[
    ("v1.web.service.consul", Any, ACL_PROTECTED),
    ("_web._tcp.service.consul", Srv, [ANSWER_WITH_ADDRESS, NXDOMAIN, SERVFAIL]),
    ("web.service.east.peer.consul", A, ACL_PROTECTED),
    ("n2.node.consul", Txt, [EMPTY_REPLY, NXDOMAIN, SERVFAIL]),
    ("2.0.0.127.in-addr.arpa", Ptr, [ONE_ANSWER, NXDOMAIN, NXDOMAIN]),
    ("consul", Ns, [ANSWER_WITH_ADDRESS, EMPTY_REPLY, EMPTY_REPLY]),
    ("consul", Soa, [ANSWER_WITH_ADDRESS, ONE_ANSWER, ONE_ANSWER]),
    ("consul", Axfr, [NOTIMP; 3]),
    ("elsewhere.test", A, [REFUSED; 3]),
];

async fn populate(agent: &Agent) {
    let web = |partition: &str| json!({"ID": "web", "Service": "web", "Port": 80, "Tags": ["v1"], "Partition": partition});
    let proxy = json!({"ID": "proxy", "Service": "proxy", "Kind": "connect-proxy", "Port": 81,
        "Proxy": {"DestinationServiceName": "web"}});
    let gate = json!({"ID": "gate", "Service": "gate", "Kind": "ingress-gateway", "Port": 82});
    let query = json!({"ID": "4f3e2d1c-0b9a-4887-9665-544332211000", "Name": "q",
        "Service": {"Service": "web"}});
    apply_command(agent, json!({"PreparedQueryPut": {"query": query, "create": true}})).await;
    import_web(agent, web("default")).await;
    for (partition, service) in [
        ("default", web("default")),
        ("default", proxy),
        ("default", gate),
        ("other", web("other")),
    ] {
        let registration = json!({
            "scope": {"partition": partition, "peer": ""}, "skip_node_update": false,
            "node": {"Node": "n2", "Address": "127.0.0.2", "Partition": partition},
            "service": service, "checks": [],
        });
        apply_command(agent, json!({"Register": registration})).await;
    }
    let entry = json!({"Kind": "ingress-gateway", "Name": "gate",
        "Listeners": [{"Port": 83, "Protocol": "tcp", "Services": [{"Name": "web"}]}]});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    apply_command(agent, json!({"ConfigPut": {"tenancy": tenancy, "entry": entry, "cas": null}}))
        .await;
    // The server registers itself in the catalog shortly after startup.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while resolve(agent, "management", "consul", Ns).await == EMPTY_REPLY {
        assert!(Instant::now() < deadline, "timed out waiting for the zone's NS record");
    }
}

/// Imports an instance of `web` from the peer `east`, as a peering stream would.
async fn import_web(agent: &Agent, service: Value) {
    let server = agent.server().unwrap();
    crate::peering::token(server, "east").await;
    let peering = PeeringGet { partition: "default".into(), name: "east".into() };
    let id = server.store().query(&peering).unwrap().peering.id.clone();
    let begin = Command::ImportBegin { id: id.clone(), peer_id: None };
    let begun = agent.cluster().command(&Caller::Server, begin).await.unwrap();
    let Accepted::Index(epoch) = begun else { panic!("{begun:?}") };
    let node = json!({"Node": "n2", "Address": "127.0.0.2"});
    let instance = json!({"Node": node, "Service": service, "Checks": []});
    let services = json!([{"name": "web", "instances": [instance]}]);
    let import = json!({"ReplaceImported": {"id": id, "epoch": epoch, "services": services}});
    apply_command(agent, import).await;
}

async fn resolve(agent: &Agent, token: &str, name: &str, kind: RecordType) -> Reply {
    agent.agent_tokens().set(AgentTokenKind::Dns, Secret::new(token.to_owned())).unwrap();
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    socket.connect(("127.0.0.1", agent.config().ports.dns.unwrap())).await.unwrap();
    let packet = codec::encode_question(1, &DomainName::parse(name).unwrap(), kind);
    socket.send(&packet).await.unwrap();
    let mut reply = [0; 512];
    timeout(WAIT_TIMEOUT, socket.recv(&mut reply)).await.unwrap().unwrap();
    (reply[3] & 0xf, reply[7], reply[11])
}

#[test]
fn each_case_parses_as_its_lookup_kind() {
    for row in KINDS {
        let labels: Vec<&str> = row.0.trim_end_matches(".consul").split('.').collect();
        assert_eq!(row_of(&dns::parse(&labels, false).unwrap()), *row);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dns_answers_follow_agent_token_permissions() {
    let rules = r#"node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
    let agent = start_default_deny(rules).await;
    populate(&agent).await;
    let mut mismatches = Vec::new();
    for &(name, kind, [visible, hidden, unknown]) in KINDS.iter().chain(OTHER_CASES) {
        for token in TOKENS {
            let expected = match token {
                "" | "wrong-partition" => hidden,
                "unknown" => unknown,
                _ => visible,
            };
            let reply = resolve(&agent, token, name, kind).await;
            if reply != expected {
                mismatches
                    .push(format!("{name} {kind:?} as {token:?}: {reply:?}, not {expected:?}"));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    // For a service in the other partition, the results of the two tokens are reversed.
    for (token, expected) in [("wrong-partition", ONE_ANSWER), ("right", NXDOMAIN)] {
        assert_eq!(
            resolve(&agent, token, "web.service.other.ap.consul", A).await,
            expected,
            "{token}"
        );
    }
    agent.shutdown().await;
}
