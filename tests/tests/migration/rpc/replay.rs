//! Replays the calls of real Consul agents, and compares the responses with those of Consul's
//! server. `tests/data/consul-rpc/record.py` makes the recordings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use regex::bytes::{Captures, Regex};
use serde_json::Value;

use super::client::{Session, start_server, unpack};

static UUID: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}").unwrap());

/// Fields that differ between any two servers. Only their presence and type are compared.
const VARYING: [&str; 13] = [
    "ActiveRootID",
    "CertPEM",
    "CreateIndex",
    "Hash",
    "Index",
    "LastIndex",
    "LastTerm",
    "ModifyIndex",
    "RootCert",
    "Roots.ID",
    "SerialNumber",
    "SigningKeyID",
    "Version",
];

fn read_data(name: &str) -> String {
    std::fs::read_to_string(project::path(format!("tests/data/consul-rpc/{name}"))).unwrap()
}

#[derive(Default)]
struct Comparison {
    /// The IDs that Consul generated, and those of this run.
    ids: BTreeMap<Vec<u8>, Vec<u8>>,
    server_address: String,
    /// One example for each path that differs.
    differences: BTreeMap<String, String>,
}

impl Comparison {
    fn translate(&self, recorded: &[u8]) -> Vec<u8> {
        let replace = |id: &Captures<'_>| self.ids.get(&id[0]).map_or(&id[0], |it| it).to_vec();
        UUID.replace_all(recorded, replace).into_owned()
    }

    fn compare(&mut self, path: &str, consul: &Value, ours: &Value) {
        let is_varying = VARYING.iter().any(|field| path.ends_with(&format!(".{field}")));
        let is_same = match (consul, ours) {
            (Value::Object(_), Value::Object(_) | Value::Null)
            | (Value::Null, Value::Object(_)) => {
                let maps = [consul, ours].into_iter().filter_map(Value::as_object);
                for key in maps.flat_map(serde_json::Map::keys).collect::<BTreeSet<_>>() {
                    self.compare(&format!("{path}.{key}"), &consul[key], &ours[key]);
                }
                true
            }
            (Value::Array(_), Value::Array(_) | Value::Null) | (Value::Null, Value::Array(_)) => {
                let [consul, ours] = [consul, ours].map(items);
                consul
                    .iter()
                    .zip(&ours)
                    .for_each(|(consul, ours)| self.compare(path, consul, ours));
                consul.len() == ours.len()
            }
            // Go decodes an absent field as its zero value.
            (Value::Null, other) | (other, Value::Null) => is_zero(other),
            _ if is_varying => {
                consul.is_string() == ours.is_string() && is_zero(consul) == is_zero(ours)
            }
            (Value::String(consul), Value::String(ours)) => {
                if [consul, ours].iter().all(|it| it.len() == 36 && UUID.is_match(it.as_bytes())) {
                    self.ids.entry(consul.clone().into()).or_insert_with(|| ours.clone().into());
                }
                let consul = consul.replace("127.0.0.1:8300", &self.server_address);
                self.translate(consul.as_bytes()) == ours.as_bytes()
            }
            _ => consul == ours,
        };
        if !is_same {
            self.differences.insert(path.to_owned(), format!("{consul} became {ours}"));
        }
    }
}

fn is_zero(value: &Value) -> bool {
    value.is_null() || value == "" || value == 0 || value.as_bool() == Some(false)
}

/// Returns a list without the checks that come from gossip, in which the replay takes no part.
fn items(list: &Value) -> Vec<&Value> {
    list.as_array().into_iter().flatten().filter(|it| it["CheckID"] != "serfHealth").collect()
}

#[test]
fn recorded_calls_get_the_responses_of_consul() {
    let mut comparison = Comparison::default();
    for recording in ["1.14.txt", "1.22.txt"].map(read_data) {
        let server = start_server("");
        let mut session = Session::new(&server);
        comparison.ids.clear();
        comparison.server_address = server.spec.server_address();
        assert!(recording.lines().count() > 100);
        for line in recording.lines() {
            let fields: Vec<&str> = line.split(' ').collect();
            let [request, response] = [1, 2].map(|at| BASE64_STANDARD.decode(fields[at]).unwrap());
            let stream = session.open(&comparison.translate(&request));
            for (consul, ours) in unpack(&response).iter().zip(session.response(stream)) {
                comparison.compare(fields[0], consul, &ours);
            }
        }
    }
    let known = read_data("differences.txt");
    let mut stale: Vec<&str> =
        known.lines().filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
    stale.retain(|path| comparison.differences.remove(*path).is_none());
    let unlisted = comparison.differences;
    assert!(unlisted.is_empty() && stale.is_empty(), "{unlisted:#?}\nno longer differ: {stale:#?}");
}
