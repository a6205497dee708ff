//! User events in gossip, and the buffer of recent events whose filters match this agent.

use std::{collections::VecDeque, sync::Arc};

use model::{
    Str,
    event::{GOSSIP_NAME_PREFIX, MAX_EVENT_BYTES, MAX_RECENT_EVENTS, UserEvent},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{
    broadcast::{self, error::TryRecvError},
    watch,
};

/// Recent user events. Clones share the buffer.
#[derive(Clone, Debug)]
pub struct Events {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Events that gossip has delivered and [`Events::receive`] has yet to process.
    incoming: Mutex<broadcast::Receiver<serf::UserEvent>>,
    recent: watch::Sender<VecDeque<Arc<UserEvent>>>,
}

/// The payload of a user event in gossip, with Consul's field names.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Payload {
    #[serde(rename = "ID")]
    id: Str,
    #[serde(rename = "n")]
    name: Str,
    #[serde(rename = "p", with = "serde_bytes", skip_serializing_if = "Vec::is_empty")]
    payload: Vec<u8>,
    #[serde(rename = "nf", skip_serializing_if = "str::is_empty")]
    node_filter: Str,
    #[serde(rename = "sf", skip_serializing_if = "str::is_empty")]
    service_filter: Str,
    #[serde(rename = "tf", skip_serializing_if = "str::is_empty")]
    tag_filter: Str,
    #[serde(rename = "v")]
    version: u8,
}

impl Events {
    pub(crate) fn new(incoming: broadcast::Receiver<serf::UserEvent>) -> Self {
        let incoming = Mutex::new(incoming);
        let recent = watch::Sender::default();
        Self { shared: Arc::new(Shared { incoming, recent }) }
    }

    /// Returns the recent events, oldest first.
    pub fn recent(&self) -> Vec<Arc<UserEvent>> {
        self.shared.recent.borrow().iter().cloned().collect()
    }

    /// Returns a receiver that is notified when an event is added.
    pub fn subscribe(&self) -> watch::Receiver<VecDeque<Arc<UserEvent>>> {
        self.shared.recent.subscribe()
    }

    /// Processes all delivered events in order, and buffers those for which `accept` is `true`.
    pub(crate) fn receive(&self, accept: impl Fn(&UserEvent) -> bool) {
        let mut incoming = self.shared.incoming.lock();
        loop {
            match incoming.try_recv() {
                Ok(message) => decode(&message).filter(&accept).into_iter().for_each(|event| {
                    self.shared.recent.send_modify(|recent| {
                        recent.push_back(Arc::new(event));
                        recent.drain(..recent.len().saturating_sub(MAX_RECENT_EVENTS));
                    });
                }),
                Err(TryRecvError::Lagged(count)) => tracing::warn!(count, "dropped user events"),
                Err(TryRecvError::Empty | TryRecvError::Closed) => return,
            }
        }
    }
}

/// Returns the name and the payload of the event in gossip.
pub(crate) fn encode(event: &UserEvent) -> Result<(String, Vec<u8>), String> {
    let UserEvent { id, name, payload, node_filter, service_filter, tag_filter, version, .. } =
        event.clone();
    let payload = Payload { id, name, payload, node_filter, service_filter, tag_filter, version };
    let bytes = state::msgpack::write(Vec::new(), &payload).map_err(|error| error.to_string())?;
    Ok((format!("{GOSSIP_NAME_PREFIX}{}", event.name), bytes))
}

/// Returns `None` for an internal event, such as `consul:new-leader`, and for a malformed one.
fn decode(message: &serf::UserEvent) -> Option<UserEvent> {
    message.name.strip_prefix(GOSSIP_NAME_PREFIX)?;
    decode_payload(&message.payload, message.time)
}

pub(crate) fn decode_payload(payload: &[u8], l_time: u64) -> Option<UserEvent> {
    let bytes = Some(payload).filter(|bytes| bytes.len() <= MAX_EVENT_BYTES);
    let Some(Ok(payload)) = bytes.map(state::msgpack::read) else {
        tracing::debug!("ignoring a malformed user event");
        return None;
    };
    let Payload { id, name, payload, node_filter, service_filter, tag_filter, version } = payload;
    Some(UserEvent { id, name, payload, node_filter, service_filter, tag_filter, version, l_time })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(time: u64, name: &str, payload: &[u8]) -> serf::UserEvent {
        serf::UserEvent { time, name: name.into(), payload: payload.to_vec() }
    }

    #[test]
    fn retains_most_recent_accepted_events_in_order() {
        let (sender, receiver) = broadcast::channel(512);
        let events = Events::new(receiver);
        for time in 0..MAX_RECENT_EVENTS as u64 + 4 {
            let event = UserEvent::new("".into(), time.to_string().into(), Vec::new());
            let (name, payload) = encode(&event).unwrap();
            sender.send(message(time, &name, &payload)).unwrap();
        }
        sender.send(message(999, "consul:new-leader", b"\x80")).unwrap();
        events.receive(|event| event.l_time != 259);
        let recent = events.recent();
        assert_eq!(recent.len(), MAX_RECENT_EVENTS);
        assert_eq!((&*recent[0].name, recent[0].l_time), ("3", 3));
        assert_eq!(&*recent[MAX_RECENT_EVENTS - 1].name, "258");
    }

    #[test]
    fn payload_has_consul_field_names() {
        let event = UserEvent::new("1".into(), "go".into(), vec![0xff]);
        let event = UserEvent { node_filter: "^s".into(), ..event };
        let bytes = b"\x85\xa2ID\xa11\xa1n\xa2go\xa1p\xc4\x01\xff\xa2nf\xa2^s\xa1v\x01";
        assert_eq!(encode(&event).unwrap(), ("consul:event:go".to_owned(), bytes.to_vec()));
        assert_eq!(decode(&message(0, "consul:event:go", bytes)), Some(event));
    }

    proptest! {
        #[test]
        fn decoded_events_round_trip(mut bytes: Vec<u8>, fields in 0x80_u8..0x84) {
            bytes.insert(0, fields);
            if let Some(event) = decode(&message(0, "consul:event:x", &bytes)) {
                let (name, payload) = encode(&event).unwrap();
                prop_assert_eq!(decode(&message(0, &name, &payload)), Some(event));
            }
        }
    }
}
