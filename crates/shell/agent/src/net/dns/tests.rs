//! DNS listener tests with loopback sockets and an in-memory store.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use config::{RecursorStrategy, Soa};
use dns::{DomainName, RecordData, RecordType, codec, recurse};
use model::{Node, NodeService, Scope, catalog::Registration};
use product_tests::{poll::WAIT_TIMEOUT, ports};
use state::{Command, Envelope, FORMAT, RequestId, Store, query::StoreQuery};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    time::timeout,
};

use super::{
    reads::{Execution, Read, TryLookup},
    *,
};

const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

fn settings(recursors: &[SocketAddr]) -> Settings {
    Settings {
        config: Arc::new(DnsConfig {
            domain: "consul.".into(),
            alt_domain: None,
            recursors: recursors.to_vec(),
            recursor_strategy: RecursorStrategy::Sequential,
            recursor_timeout: Duration::from_secs(2),
            node_ttl: Duration::ZERO,
            service_ttl: BTreeMap::new(),
            only_passing: false,
            a_record_limit: 0,
            udp_answer_limit: 3,
            enable_truncate: false,
            disable_compression: false,
            node_meta_txt: true,
            soa: Soa { refresh: 1, retry: 1, expire: 1, min_ttl: 0 },
        }),
        datacenter: "dc1".into(),
        aliases: model::peering::DatacenterAliases::default(),
        node: "n1".into(),
        partition: "default".into(),
        translate_wan: false,
        max_stale: None,
    }
}

/// Returns a store with one node and two services, addressed by IP and by host name.
fn store() -> Arc<Store> {
    let mut store = Store::default();
    for (index, (name, address)) in [(2, ("web", "10.1.0.1")), (3, ("ext", "db.example.com"))] {
        let json = serde_json::json!({"Node": "n1", "Address": "10.0.0.1"});
        let node: Node = serde_json::from_value(json).unwrap();
        let mut service = NodeService::new(name.into(), name.into());
        service.address = address.into();
        let command = Command::Register(Registration {
            scope: Scope::default(),
            node,
            skip_node_update: false,
            service: Some(service),
            checks: Vec::new(),
        });
        let request_id = RequestId(index, 1);
        store.apply(index, &Envelope { format: FORMAT, now: 1, request_id, command });
    }
    Arc::new(store)
}

/// A DNS source that reads a store directly, without ACLs.
struct StoreSource(Arc<Store>);

impl<Q: StoreQuery> TryLookup<Q> for StoreSource {
    fn try_lookup(
        &self,
        query: &Q,
        max_stale: Option<Duration>,
    ) -> Read<Arc<dyn dns::SharedRows<Q::Rows>>> {
        let rows = Ok(dns::unshared(self.0.query(query)));
        match max_stale {
            None => Read::Done(rows),
            Some(_) => Read::Pending(Box::pin(async { rows })),
        }
    }
}

impl DnsSource for StoreSource {
    fn execute(&self, execution: &ExecuteRequest, _: Option<Duration>) -> Read<Execution> {
        Read::Done(Ok(state::Reader::new(&self.0).execute(execution, &|_| true)))
    }
}

struct TestServer {
    dns: DnsServer,
    address: SocketAddr,
    tasks: TaskTracker,
    stopping: CancellationToken,
}

fn start(recursors: &[SocketAddr]) -> TestServer {
    let tasks = TaskTracker::new();
    let stopping = CancellationToken::new();
    let sockets = DnsSockets::bind(&[LOOPBACK]).unwrap();
    let address = sockets.tcp[0].local_addr().unwrap();
    let dns = serve_from_source(
        sockets,
        Box::new(StoreSource(store())),
        settings(recursors),
        &tasks,
        &stopping,
    )
    .unwrap();
    TestServer { dns, address, tasks, stopping }
}

impl TestServer {
    async fn stop(self) {
        self.stopping.cancel();
        self.tasks.close();
        timeout(WAIT_TIMEOUT, self.tasks.wait()).await.unwrap();
    }
}

#[tokio::test]
async fn replies_from_queried_address() {
    let tasks = TaskTracker::new();
    let stopping = CancellationToken::new();
    let sockets = DnsSockets::bind(&[(Ipv4Addr::UNSPECIFIED, 0).into()]).unwrap();
    let port = sockets.tcp[0].local_addr().unwrap().port();
    let dns = serve_from_source(
        sockets,
        Box::new(StoreSource(store())),
        settings(&[]),
        &tasks,
        &stopping,
    )
    .unwrap();
    let packet = question("web.service.consul", RecordType::A);
    // The client's socket is connected, so it drops replies from other addresses.
    for server_ip in [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2)] {
        assert_eq!(
            answer_addresses(&query_udp((server_ip, port).into(), &packet).await),
            ["10.1.0.1"]
        );
    }
    let v6 = UdpSocket::bind((std::net::Ipv6Addr::LOCALHOST, 0)).await;
    let client = v6.unwrap_or_else(|error| project::skip(&format!("IPv6 is unavailable: {error}")));
    client.connect((std::net::Ipv6Addr::LOCALHOST, port)).await.unwrap();
    client.send(&packet).await.unwrap();
    let mut buffer = vec![0; 512];
    let length = timeout(WAIT_TIMEOUT, client.recv(&mut buffer)).await.unwrap().unwrap();
    assert_eq!(answer_addresses(&buffer[..length]), ["10.1.0.1"]);
    TestServer { dns, address: LOOPBACK, tasks, stopping }.stop().await;
}

fn question(name: &str, kind: RecordType) -> Vec<u8> {
    codec::encode_question(0x4242, &DomainName::parse(name).unwrap(), kind)
}

async fn query_udp(server: SocketAddr, packet: &[u8]) -> Vec<u8> {
    let socket = UdpSocket::bind(LOOPBACK).await.unwrap();
    socket.connect(server).await.unwrap();
    socket.send(packet).await.unwrap();
    let mut buffer = vec![0; 65_535];
    let length = timeout(WAIT_TIMEOUT, socket.recv(&mut buffer)).await.unwrap().unwrap();
    buffer.truncate(length);
    buffer
}

async fn read_tcp_message(stream: &mut TcpStream) -> Vec<u8> {
    let mut reply = vec![0; usize::from(stream.read_u16().await.unwrap())];
    stream.read_exact(&mut reply).await.unwrap();
    reply
}

fn rcode(reply: &[u8]) -> u8 {
    reply[3] & 0xf
}

fn answer_addresses(reply: &[u8]) -> Vec<String> {
    assert_eq!(reply[..2], [0x42, 0x42], "the reply must carry the query's ID");
    let records = recurse::records(reply);
    let value = |data: &RecordData| match data {
        RecordData::Address(ip) => ip.to_string(),
        RecordData::Cname(name) => name.to_string(),
        other => panic!("{other:?}"),
    };
    records.iter().map(|record| value(&record.data)).collect()
}

/// Builds a recursor's response with `rcode`. On success it holds the address `192.0.2.7`.
fn recursor_response(question: &[u8], rcode: u8) -> Vec<u8> {
    let mut reply = question.to_vec();
    reply[2] |= 0x80;
    reply[3] = 0x80 | rcode;
    if rcode == 0 {
        reply[7] = 1;
        reply.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 7]);
    }
    reply
}

async fn spawn_recursor(rcode: u8) -> SocketAddr {
    let socket = UdpSocket::bind(LOOPBACK).await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        loop {
            let (length, client) = socket.recv_from(&mut buffer).await.unwrap();
            // Send a forged response with the wrong ID before the real one.
            let mut forged = recursor_response(&buffer[..length], 0);
            forged[0] ^= 1;
            socket.send_to(&forged, client).await.unwrap();
            socket.send_to(&recursor_response(&buffer[..length], rcode), client).await.unwrap();
        }
    });
    address
}

/// Binds a recursor that never responds.
async fn bind_silent_recursor() -> (UdpSocket, SocketAddr) {
    let socket = UdpSocket::bind(LOOPBACK).await.unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[tokio::test]
async fn answers_by_udp_and_by_tcp() {
    let running = start(&[]);
    let packet = question("web.service.consul", RecordType::A);
    assert_eq!(answer_addresses(&query_udp(running.address, &packet).await), ["10.1.0.1"]);
    let malformed = query_udp(running.address, &packet[..20]).await;
    assert_eq!((rcode(&malformed), malformed.len()), (1, 12));

    // Two pipelined queries on one connection are answered in order.
    let mut stream = TcpStream::connect(running.address).await.unwrap();
    let absent = question("absent.service.consul", RecordType::A);
    let both = [framing::frame_message(&packet).unwrap(), framing::frame_message(&absent).unwrap()]
        .concat();
    stream.write_all(&both).await.unwrap();
    assert_eq!(answer_addresses(&read_tcp_message(&mut stream).await), ["10.1.0.1"]);
    assert_eq!(rcode(&read_tcp_message(&mut stream).await), 3);
    // A message that is not a query closes the connection.
    stream.write_all(&framing::frame_message(b"x").unwrap()).await.unwrap();
    assert_eq!(timeout(WAIT_TIMEOUT, stream.read(&mut [0])).await.unwrap().unwrap(), 0);
    running.stop().await;
}

#[tokio::test]
async fn a_reload_changes_answers() {
    let running = start(&[]);
    let packet = question("example.com", RecordType::A);
    assert_eq!(rcode(&query_udp(running.address, &packet).await), 5);
    running.dns.reload(settings(&[spawn_recursor(0).await])).unwrap();
    assert_eq!(answer_addresses(&query_udp(running.address, &packet).await), ["192.0.2.7"]);
    let mut bad = settings(&[]);
    Arc::make_mut(&mut bad.config).domain = "a..b.".into();
    assert!(running.dns.reload(bad).is_err());
    assert_eq!(
        answer_addresses(&query_udp(running.address, &packet).await),
        ["192.0.2.7"],
        "unchanged"
    );
    running.stop().await;
}

#[tokio::test]
async fn tries_recursors_in_order() {
    let (_socket, silent_address) = bind_silent_recursor().await;
    let running = start(&[spawn_recursor(2).await, silent_address, spawn_recursor(0).await]);
    let packet = question("example.com", RecordType::A);
    assert_eq!(answer_addresses(&query_udp(running.address, &packet).await), ["192.0.2.7"]);
    running.stop().await;

    let running = start(&[silent_address, spawn_recursor(5).await]);
    let reply = query_udp(running.address, &packet).await;
    assert_eq!((rcode(&reply), reply[3] & 0x80), (2, 0x80), "SERVFAIL, recursion available");
    assert_eq!(
        answer_addresses(
            &query_udp(running.address, &question("web.service.consul", RecordType::A)).await
        ),
        ["10.1.0.1"]
    );
    running.stop().await;
}

#[tokio::test]
async fn forwards_tcp_queries_over_tcp() {
    let listener = TcpListener::bind(LOOPBACK).await.unwrap();
    let running = start(&[listener.local_addr().unwrap()]);
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let question = read_tcp_message(&mut stream).await;
        stream
            .write_all(&framing::frame_message(&recursor_response(&question, 0)).unwrap())
            .await
            .unwrap();
    });
    let mut stream = TcpStream::connect(running.address).await.unwrap();
    let packet = question("example.com", RecordType::A);
    stream.write_all(&framing::frame_message(&packet).unwrap()).await.unwrap();
    assert_eq!(
        answer_addresses(&timeout(WAIT_TIMEOUT, read_tcp_message(&mut stream)).await.unwrap()),
        ["192.0.2.7"]
    );
    running.stop().await;
}

#[tokio::test]
async fn host_names_of_services_are_resolved() {
    let running = start(&[spawn_recursor(0).await]);
    let reply = query_udp(running.address, &question("ext.service.consul", RecordType::A)).await;
    assert_eq!(answer_addresses(&reply), ["db.example.com.", "192.0.2.7"]);
    running.stop().await;
}

#[tokio::test]
async fn bind_error_names_transport_and_address() {
    let running = start(&[]);
    let error = DnsSockets::bind(&[running.address]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    assert!(error.to_string().starts_with(&format!("TCP {}: ", running.address)), "{error}");
    // Binding also fails if another program holds the UDP port, and leaves no socket open.
    let taken = SocketAddr::new(LOOPBACK.ip(), ports::free_port());
    let other = UdpSocket::bind(taken).await.unwrap();
    let error = DnsSockets::bind(&[taken]).unwrap_err();
    assert!(error.to_string().starts_with(&format!("UDP {taken}: ")), "{error}");
    drop(other);
    DnsSockets::bind(&[taken]).unwrap();
    running.stop().await;
}

#[tokio::test]
async fn too_many_recursions_fail_at_once() {
    let (_socket, silent_address) = bind_silent_recursor().await;
    let running = start(&[silent_address]);
    let _permits = Arc::clone(&running.dns.shared.recursions)
        .try_acquire_many_owned(MAX_WAITING_REQUESTS as u32)
        .unwrap();
    let packet = question("example.com", RecordType::A);
    assert_eq!(rcode(&query_udp(running.address, &packet).await), 2);
    let mut stream = TcpStream::connect(running.address).await.unwrap();
    stream.write_all(&framing::frame_message(&packet).unwrap()).await.unwrap();
    assert_eq!(rcode(&read_tcp_message(&mut stream).await), 2);
    running.stop().await;
}

#[tokio::test]
async fn pending_reads_are_fetched_by_a_task_within_a_limit() {
    let running = start(&[]);
    let fetching = Settings { max_stale: Some(Duration::ZERO), ..settings(&[]) };
    running.dns.reload(fetching).unwrap();
    let packet = question("web.service.consul", RecordType::A);
    assert_eq!(rcode(&query_udp(running.address, &packet).await), 0);
    let unknown = question("db.service.consul", RecordType::A);
    assert_eq!(rcode(&query_udp(running.address, &unknown).await), 3);
    let fetches = Arc::clone(&running.dns.shared.fetches);
    let _permits = fetches.acquire_many_owned(MAX_WAITING_REQUESTS as u32).await.unwrap();
    assert_eq!(rcode(&query_udp(running.address, &packet).await), 2);
    running.stop().await;
}
