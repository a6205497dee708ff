//! Replays the recordings of messages whose types are public. The `rpc`, `raft`, `server` and
//! `agent` crates check their private ones.

use std::sync::Arc;

use mesh::plan::{
    Acknowledgement, Endpoints, EndpointsQuery, Identity, Leaf, Message, Plan, RemovedHosts,
    StreamError, Update,
};
use model::{Secret, Str};
use recordings::{Format, check, check_json};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use state::{Annotations, Envelope, msgpack};

fn check_msgpack<T: Serialize + DeserializeOwned>(name: &str) {
    fn encode<T: Serialize>(value: T) -> Vec<u8> {
        msgpack::write(Vec::new(), &value).unwrap()
    }
    check(name, Format::MessagePack, encode::<T>, |bytes| {
        msgpack::read(bytes).map(encode::<T>).map_err(|error| error.to_string())
    });
}

#[test]
fn log_entries_keep_their_released_format() {
    #[derive(Deserialize)]
    struct Sample(Envelope, Option<u64>, Option<u64>, Option<Str>);

    fn encode((envelope, annotations): (Envelope, Annotations)) -> Vec<u8> {
        let Envelope { now, request_id, command, .. } = envelope;
        command.encode_entry(state::FORMAT, now, request_id, annotations).unwrap()
    }
    let record = |Sample(envelope, wall_clock, first_attempt_index, accessor)| {
        encode((envelope, Annotations { wall_clock, first_attempt_index, accessor }))
    };
    check("log-entry", Format::MessagePack, record, |bytes| {
        Envelope::decode_annotated(bytes).map(encode).map_err(|error| error.to_string())
    });
}

/// The contents of a [`Message`], which does not implement `Deserialize`.
#[derive(Deserialize)]
enum ProxySample {
    Update(Option<Arc<Plan>>, Vec<(EndpointsQuery, Arc<Endpoints>)>, Vec<Identity>),
    Removals(Arc<RemovedHosts>),
    Heartbeat,
    Error(StreamError),
}

impl From<ProxySample> for Message {
    fn from(sample: ProxySample) -> Self {
        match sample {
            ProxySample::Update(plan, endpoints, identities) => {
                let leaf = Leaf { chain_pem: "chain".into(), key_pem: Secret::new("key".into()) };
                let leaves = identities.into_iter().flat_map(|identity| {
                    [(identity.clone(), None), (identity, Some(Arc::new(leaf.clone())))]
                });
                Self::Update(Update {
                    plan,
                    endpoints,
                    leaves: leaves.collect(),
                    removed_hosts: None,
                })
            }
            ProxySample::Removals(hosts) => {
                Self::Update(Update { removed_hosts: Some(hosts), ..Update::default() })
            }
            ProxySample::Heartbeat => Self::Heartbeat,
            ProxySample::Error(error) => Self::Error(error),
        }
    }
}

#[test]
fn proxy_stream_keeps_its_released_format() {
    let record = |sample: ProxySample| Message::from(sample).encode_with_keys().unwrap();
    check("proxy-config", Format::JsonLine, record, |line| {
        Ok(Message::decode(line).map_err(|error| error.to_string())?.encode_with_keys().unwrap())
    });
    check_json::<Acknowledgement>("proxy-ack");
    check_json::<mesh::traffic::Report>("proxy-traffic");
}

#[test]
fn ui_pages_keep_their_released_format() {
    check_msgpack::<ui::Page>("client.read.page");
    check_msgpack::<ui::PageData>("client.read.page-data");
}

#[test]
fn agent_reports_keep_their_released_format() {
    check_json::<troubleshoot::cluster::agents::AgentReport>("agent.doctor.response");
    check_json::<troubleshoot::cluster::clients::ClientSurvey>("agent.survey.response");
}
