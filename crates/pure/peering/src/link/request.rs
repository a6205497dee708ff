//! Classification of a peer's Request frames (docs/internals/peering-protocol.md, "Subscriptions"
//! and "Acknowledgements").

use std::collections::BTreeSet;

use wire::peerstream::replication_message::Request;

use crate::Resource;
use crate::truncate::truncate_untrusted;

pub(super) enum RequestKind {
    /// The peer subscribes to this resource type.
    Subscription(Resource),
    /// The peer accepted a response.
    Ack,
    /// The peer rejected a response with this message.
    Nack(String),
}

/// Validates a `Request` frame and classifies it as a subscription, ACK or NACK. On error, the
/// caller ends the stream with `InvalidArgument`. `remote_id` is set only on a dialer.
pub(super) fn classify(
    request: &Request,
    remote_id: Option<&str>,
    subscriptions: &BTreeSet<Resource>,
) -> Result<RequestKind, String> {
    let Some(resource) = Resource::from_url(&request.resource_url) else {
        let url = truncate_untrusted(&request.resource_url);
        return Err(format!("subscription request to unknown resource URL: {url}"));
    };
    if subscriptions.contains(&resource) {
        return Ok(match &request.error {
            Some(error) => RequestKind::Nack(truncate_untrusted(&error.message).to_owned()),
            None => RequestKind::Ack,
        });
    }
    let rule = "initial subscription requests for a resource type must";
    if let Some(expected) = remote_id
        && !request.peer_id.is_empty()
        && request.peer_id != expected
    {
        let got = truncate_untrusted(&request.peer_id);
        return Err(format!(
            "{rule} have consistent PeerID values: got={got:?} expected={expected:?}"
        ));
    }
    if !request.response_nonce.is_empty() {
        return Err(format!("{rule} not contain a nonce"));
    }
    if request.error.is_some() {
        return Err(
            "initial subscription request for a resource type must not contain an error".to_owned()
        );
    }
    Ok(RequestKind::Subscription(resource))
}
