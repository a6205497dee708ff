//! Protocol conformance: handling of valid and invalid subscriptions, responses and
//! acknowledgements.

use model::Secret;
use peering::{Effect, Event, ExportsChanged, ImportRequest, Link, LinkOptions, Role};
use wire::peering::PeeringServerAddresses;
use wire::peerstream::replication_message::{Open, Payload, Request};
use wire::peerstream::{ExportedServiceList, ReplicationMessage};
use wire::type_url;

use crate::catalog::FakeCatalog;
use crate::scripted::{ack, frame, nack, response, subscription, upsert};
use crate::simulation::REMOTE_ID;

const SERVICE_URL: &str = type_url::EXPORTED_SERVICE;
const LIST_URL: &str = type_url::EXPORTED_SERVICE_LIST;

fn link(role: Role, now: u64) -> Link {
    let options = LinkOptions { role, peer_name: "cluster-02".into(), partition: "default".into() };
    Link::new(options, now)
}

pub(crate) fn acceptor_link(now: u64) -> Link {
    link(Role::Acceptor, now)
}

pub(crate) fn dialer_link(now: u64) -> Link {
    let role = Role::Dialer {
        remote_id: REMOTE_ID.into(),
        secret: Secret::new("secret".to_owned()),
        datacenter: "east".into(),
    };
    link(role, now)
}

/// Returns the code and message of the next effect, which must be a failure.
pub(crate) fn next_failure(link: &mut Link) -> Option<(i32, String)> {
    match link.poll_effect() {
        Some(Effect::Fail { code, message }) => Some((code.number(), message)),
        other => panic!("not a failure: {other:?}"),
    }
}

fn drain_frames(link: &mut Link) -> Vec<ReplicationMessage> {
    let catalog = FakeCatalog::new("east");
    std::iter::from_fn(|| link.poll_transmit(0, &catalog)).collect()
}

fn requests(frames: Vec<ReplicationMessage>) -> Vec<Request> {
    let requests = frames.into_iter().filter_map(|frame| match frame.payload {
        Some(Payload::Request(request)) => Some(request),
        _ => None,
    });
    requests.collect()
}

/// Covers `peering/T-7` in `tests/inventory/peering.md`.
#[test]
fn dialer_opens_and_subscribes_to_four_resource_types() {
    let frames = drain_frames(&mut dialer_link(0));
    let Some(Payload::Open(open)) = &frames[0].payload else { panic!("no Open") };
    assert_eq!((open.peer_id.as_str(), open.stream_secret_id.as_str()), (REMOTE_ID, "secret"));
    let remote = open.remote.as_ref().expect("the dialer sends its remote info");
    assert_eq!((remote.datacenter.as_str(), remote.partition.as_str()), ("east", ""));
    let requests = requests(frames);
    let urls: Vec<&str> = requests.iter().map(|request| &*request.resource_url).collect();
    assert_eq!(urls, [SERVICE_URL, LIST_URL, type_url::TRUST_BUNDLE, type_url::SERVER_ADDRESSES]);
    assert!(requests.iter().all(|request| request.peer_id == REMOTE_ID));
}

/// Covers `peering/T-33` in `tests/inventory/peering.md`.
#[test]
fn acceptor_subscribes_to_three_resource_types() {
    let requests = requests(drain_frames(&mut acceptor_link(0)));
    let urls: Vec<&str> = requests.iter().map(|request| &*request.resource_url).collect();
    assert_eq!(urls, [SERVICE_URL, LIST_URL, type_url::TRUST_BUNDLE]);
    assert!(requests.iter().all(|request| request.peer_id.is_empty()));
}

#[test]
fn debug_output_omits_stream_secret() {
    let role = Role::Dialer {
        remote_id: REMOTE_ID.into(),
        secret: Secret::new("hunter2".to_owned()),
        datacenter: "east".into(),
    };
    assert!(!format!("{role:?} {:?}", link(role.clone(), 0)).contains("hunter2"));
}

/// Each violation ends the stream with `InvalidArgument` (`peering/I-30` in
/// `tests/inventory/peering.md`).
#[test]
fn invalid_subscriptions_end_the_stream() {
    let from_other_peer = frame(Payload::Request(Request {
        peer_id: "other".into(),
        resource_url: SERVICE_URL.into(),
        ..Request::default()
    }));
    let cases = [
        (subscription("x"), "subscription request to unknown resource URL: x".to_owned()),
        (
            from_other_peer.clone(),
            format!(
                "initial subscription requests for a resource type must have consistent PeerID \
                 values: got=\"other\" expected=\"{REMOTE_ID}\""
            ),
        ),
        (
            ack(SERVICE_URL, "00000001"),
            "initial subscription requests for a resource type must not contain a nonce".into(),
        ),
        (
            nack(SERVICE_URL, "", "no"),
            "initial subscription request for a resource type must not contain an error".into(),
        ),
    ];
    for (frame, text) in cases {
        let mut link = dialer_link(0);
        link.handle(Event::Frame(frame), 1);
        assert_eq!(next_failure(&mut link), Some((3, text)));
    }
    // An acceptor ignores the peer ID.
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(from_other_peer), 1);
    assert_eq!(link.poll_effect(), None);
}

#[test]
fn requests_after_subscription_are_acks_for_any_nonce() {
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(subscription(SERVICE_URL)), 1);
    assert_eq!(link.status().last_ack, Some(1));
    link.handle(Event::Frame(ack(SERVICE_URL, "nonsense")), 2);
    link.handle(Event::Frame(subscription(SERVICE_URL)), 3);
    assert_eq!(link.status().last_ack, Some(3));
    link.handle(Event::Frame(nack(SERVICE_URL, "", "disk full")), 4);
    let record = link.status().last_nack.clone().expect("a recorded NACK");
    assert_eq!((record.at, record.message.as_str()), (4, "disk full"));
    assert_eq!(link.poll_effect(), None, "the stream stays open");
}

#[test]
fn late_opens_and_empty_frames_are_ignored() {
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(frame(Payload::Open(Open::default()))), 1);
    link.handle(Event::Frame(ReplicationMessage { payload: None }), 2);
    assert_eq!(link.poll_effect(), None);
    assert_eq!(link.status().last_frame, Some(2));
}

/// No resource is sent before its type is subscribed to, and the list is sent with the services.
#[test]
fn resources_wait_for_their_subscription() {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("web", 1);
    let ids = |url: &str| {
        let mut link = acceptor_link(0);
        drain_frames(&mut link);
        let everything = ExportsChanged {
            index: 0,
            list: true,
            names: ["web".into()].into(),
            gateways: true,
            proxies: true,
            bundle: true,
            list_names: ["web".into()].into(),
            membership_changed: Default::default(),
            addresses: true,
        };
        link.handle(Event::ExportsChanged(everything.clone()), 0);
        assert_eq!(link.poll_transmit(0, &catalog), None);
        link.handle(Event::Frame(subscription(url)), 0);
        link.handle(Event::ExportsChanged(everything), 0);
        let mut ids = Vec::new();
        while let Some(frame) = link.poll_transmit(0, &catalog) {
            if let Some(Payload::Response(response)) = frame.payload {
                ids.push(response.resource_id);
            }
        }
        ids
    };
    assert_eq!(ids(SERVICE_URL), ["web", "exported-service-list"]);
    assert!(ids(LIST_URL).is_empty());
    assert_eq!(ids(type_url::TRUST_BUNDLE), ["roots"]);
    assert_eq!(ids(type_url::SERVER_ADDRESSES), ["server-addrs"]);
}

/// Delivers an invalid response and returns its NACK.
fn expect_nack(link: &mut Link, frame: ReplicationMessage) -> Request {
    drain_frames(link);
    link.handle(Event::Frame(frame), 7);
    assert_eq!(link.poll_effect(), None);
    let mut replies = requests(drain_frames(link));
    assert_eq!(replies.len(), 1);
    replies.remove(0)
}

fn modified_response(
    edit: impl FnOnce(&mut wire::peerstream::replication_message::Response),
) -> ReplicationMessage {
    let Some(Payload::Response(mut inner)) = response(SERVICE_URL, "0000000a", "web").payload
    else {
        panic!("a response");
    };
    edit(&mut inner);
    frame(Payload::Response(inner))
}

/// Covers `peering/I-30` in `tests/inventory/peering.md`.
#[test]
fn nacks_invalid_responses() {
    let upsert_error =
        format!("upsert error, ResourceURL: \"{SERVICE_URL}\", ResourceID: \"web\": ");
    let cases = [
        (
            modified_response(|response| response.resource_url = "x".into()),
            3,
            "received response for unknown resource type \"x\"".to_owned(),
        ),
        (
            modified_response(|response| response.nonce.clear()),
            3,
            format!("received response without a nonce for: {SERVICE_URL}:web"),
        ),
        (
            modified_response(|response| response.resource = None),
            3,
            "received upsert response with no content".to_owned(),
        ),
        (
            modified_response(|response| response.operation = 0),
            3,
            "unsupported operation: \"OPERATION_UNSPECIFIED\"".to_owned(),
        ),
        (
            modified_response(|response| response.operation = 2),
            3,
            "unsupported operation: \"2\"".to_owned(),
        ),
        (
            modified_response(|response| {
                response.resource.as_mut().expect("content").type_url = LIST_URL.into();
            }),
            13,
            format!(
                "{upsert_error}mismatched resourceURL \"{SERVICE_URL}\" and Any typeUrl \"{LIST_URL}\""
            ),
        ),
    ];
    for (frame, code, text) in cases {
        let mut link = acceptor_link(0);
        let Some(Payload::Response(sent)) = frame.payload.clone() else { panic!("a response") };
        let reply = expect_nack(&mut link, frame);
        assert_eq!(reply.response_nonce, sent.nonce);
        assert_eq!(reply.resource_url, sent.resource_url);
        assert!(reply.peer_id.is_empty());
        let error = reply.error.expect("an error");
        assert_eq!((error.code, error.message.as_str()), (code, text.as_str()));
        let record = link.status().last_rejection.clone().expect("noted");
        assert_eq!((record.at, record.message), (7, text));
    }
}

#[test]
fn nacks_undecodable_payload() {
    let reply = expect_nack(
        &mut acceptor_link(0),
        modified_response(|response| {
            response.resource.as_mut().expect("content").value = vec![0xff; 9]
        }),
    );
    let error = reply.error.expect("an error");
    assert_eq!(error.code, 13);
    assert!(error.message.contains("cannot decode the payload"), "{}", error.message);
}

#[test]
fn acceptor_rejects_server_addresses() {
    let addresses = PeeringServerAddresses { addresses: vec!["a:1".into()] };
    let sent = upsert(type_url::SERVER_ADDRESSES, "00000001", "server-addrs", &addresses);
    let reply = expect_nack(&mut acceptor_link(0), sent.clone());
    assert!(
        reply
            .error
            .expect("an error")
            .message
            .ends_with("Cannot switch peering dialing mode from false to true")
    );
    let mut link = dialer_link(0);
    link.handle(Event::Frame(sent), 0);
    let effect = link.poll_effect();
    assert!(matches!(effect, Some(Effect::Import(_, ImportRequest::ServerAddresses(_)))));
}

/// Long untrusted strings are truncated in NACKs.
#[test]
fn nacks_are_bounded_in_size() {
    let reply = expect_nack(
        &mut acceptor_link(0),
        modified_response(|response| {
            response.resource_url = "x".repeat(1_000_000);
            response.resource_id = "y".repeat(1_000_000);
        }),
    );
    assert!(reply.resource_url.len() + reply.error.expect("an error").message.len() < 2_000);

    let mut link = acceptor_link(0);
    link.handle(Event::Frame(modified_response(|response| response.nonce = "9".repeat(10_000))), 0);
    assert_eq!(next_failure(&mut link), Some((3, "nonce longer than 256 bytes".into())));
}

/// Each response is acknowledged once its import is done, in the order received.
#[test]
fn acks_preserve_response_order() {
    let mut link = acceptor_link(0);
    drain_frames(&mut link);
    let list = ExportedServiceList { services: vec!["web".into()] };
    link.handle(Event::Frame(response(SERVICE_URL, "00000001", "web")), 1);
    link.handle(Event::Frame(response("unknown", "00000002", "")), 1);
    link.handle(Event::Frame(upsert(LIST_URL, "00000003", "exported-service-list", &list)), 1);
    let mut tickets = Vec::new();
    while let Some(Effect::Import(ticket, _)) = link.poll_effect() {
        tickets.push(ticket);
    }
    assert_eq!(tickets.len(), 2);
    assert!(requests(drain_frames(&mut link)).is_empty(), "nothing is committed yet");
    // The list's import finishes first, but its ACK waits for the import of the service that was
    // received earlier.
    link.handle(Event::Imported { ticket: tickets[1], result: Ok(()) }, 2);
    // Duplicate results for a ticket are ignored.
    link.handle(Event::Imported { ticket: tickets[1], result: Err("late".into()) }, 2);
    assert!(requests(drain_frames(&mut link)).is_empty());
    assert!(link.status().imported.display_names().is_empty());
    link.handle(Event::Imported { ticket: tickets[0], result: Ok(()) }, 3);
    // Results for an acknowledged ticket are ignored.
    link.handle(Event::Imported { ticket: tickets[0], result: Err("late".into()) }, 3);
    let replies = requests(drain_frames(&mut link));
    let nonces: Vec<&str> = replies.iter().map(|reply| &*reply.response_nonce).collect();
    assert_eq!(nonces, ["00000001", "00000002", "00000003"]);
    let is_nack: Vec<bool> = replies.iter().map(|reply| reply.error.is_some()).collect();
    assert_eq!(is_nack, [false, true, false]);
    assert_eq!(link.status().imported.display_names(), ["web".into()]);
    assert_eq!(link.status().last_receive, Some(3));
}
