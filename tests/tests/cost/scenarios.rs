//! The scenarios: those of the data file, and one for each other command that the release records.

use std::{collections::BTreeMap, fs, path::PathBuf, sync::LazyLock};

use model::{ConfigEntry, Scope, Tenancy};
use product_tests::{growth, project};
use serde_json::{Value, json};
use state::{APPLY_VERSION, Command, Envelope, FORMAT, RequestId, Store, validation};

/// The recorded commands of this release, in the order in which they apply.
static RECORDED: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    let (release, _) = env!("CARGO_PKG_VERSION").rsplit_once('.').unwrap();
    let directory = project::path(format!("crates/pure/state/tests/data/release-{release}"));
    let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut files: Vec<PathBuf> = files.filter(|it| !it.ends_with("snapshot.msgpack")).collect();
    files.sort_by_key(|it| {
        let name = it.file_name().unwrap().to_string_lossy();
        name.split('-').next().unwrap().parse::<usize>().unwrap()
    });
    files
});

/// Commands for which the data file has richer scenarios. Staging has none: it prepares the same
/// rows as a patch, but the quota charges for them only when they are published.
const IN_DATA_FILE: [&str; 8] = [
    "Register",
    "GatewayRegister",
    "Txn",
    "SessionCreate",
    "ConfigPut",
    "ServiceExportPut",
    "StageImported",
    "PatchImported",
];
/// The key of the object that stands for bytes in JSON.
const BYTES: &str = "$bytes";
const PEERING_ID: &str = "1b7d6ac2-94b3-4a35-9b34-2a2b2ff9f0c1";

#[derive(Debug)]
pub(crate) struct Scenario {
    pub(crate) writes: Value,
    /// Number of recorded commands that precede the writes.
    preceding: usize,
}

pub(crate) fn names() -> Vec<String> {
    let recorded = (0..RECORDED.len()).filter_map(|position| {
        let name = recorded(position).command.name();
        (!IN_DATA_FILE.contains(&name)).then(|| format!("{position}-{name}"))
    });
    growth::scenarios().into_iter().map(|(name, _)| name).chain(recorded).collect()
}

fn recorded(position: usize) -> Envelope {
    Envelope::decode(&fs::read(&RECORDED[position]).unwrap()).unwrap()
}

fn position_after(command: &str) -> usize {
    RECORDED
        .iter()
        .position(|it| it.to_string_lossy().ends_with(&format!("-{command}.msgpack")))
        .unwrap()
        + 1
}

impl Scenario {
    pub(crate) fn named(name: &str) -> Self {
        if let Some(writes) = growth::scenarios().remove(name) {
            let last = if name == "import" { "ImportBegin" } else { "CaInitialise" };
            return Self { writes, preceding: position_after(last) };
        }
        let preceding = name.split('-').next().unwrap().parse().unwrap();
        let bytes = rmp_serde::to_vec_named(&recorded(preceding).command).unwrap();
        let body = to_json(rmpv::decode::read_value(&mut bytes.as_slice()).unwrap());
        Self { writes: json!([[["command", body]]]), preceding }
    }

    /// Returns `true` if a client can send the writes to the HTTP API.
    pub(crate) fn is_http(&self) -> bool {
        self.writes[0][0][0].as_str().is_some_and(|path| path.starts_with('/'))
    }

    pub(crate) fn initial_store(&self) -> Store {
        let mut store = Store::default();
        let command = Command::RaiseApplyVersion { version: APPLY_VERSION };
        store.apply(1, &Envelope { format: FORMAT, now: 0, request_id: RequestId(0, 0), command });
        for position in 0..self.preceding {
            store.apply(position as u64 + 2, &recorded(position));
        }
        store
    }

    /// Converts a write to the command that the leader would check.
    pub(crate) fn command(&self, path: &str, body: &Value) -> Result<Command, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let command = match path.split('?').next().unwrap_or_default() {
            "command" => {
                let mut bytes = Vec::new();
                rmpv::encode::write_value(&mut bytes, &from_json(body)).unwrap();
                return state::msgpack::read(&bytes).map_err(|error| text(&error));
            }
            "/v1/config" => {
                let entry = ConfigEntry::decode(body).map_err(|error| text(&error))?;
                Ok(Command::ConfigPut { tenancy: Tenancy::default(), entry, cas: None })
            }
            path => serde_json::from_value(self.command_json(path, body)),
        };
        let mut command = command.map_err(|error| text(&error))?;
        let validated = match &command {
            Command::Txn(operations) => validation::validate_txn(operations, None),
            Command::SessionCreate(_) => Ok(()),
            _ => command.validate(None),
        };
        validated.map(|()| command).map_err(|error| text(&error))
    }

    fn command_json(&self, path: &str, body: &Value) -> Value {
        match path {
            "/v1/catalog/register" => {
                let mut checks = body["Checks"].as_array().cloned().unwrap_or_default();
                for check in &mut checks {
                    check["Node"] = "".into();
                }
                json!({"Register": {
                    "scope": Scope::default(), "skip_node_update": body["SkipNodeUpdate"] == true,
                    "node": {
                        "Node": body["Node"], "Address": body["Address"], "Meta": body["NodeMeta"],
                        "TaggedAddresses": body["TaggedAddresses"],
                    },
                    "service": body["Service"], "checks": checks,
                }})
            }
            "/v1/txn" => {
                let operation = |it: &Value| match (&it["Service"], &it["Check"]) {
                    (Value::Null, check) => json!({"Check": [check["Verb"], check["Check"]]}),
                    (row, _) => json!({"Service": [row["Verb"], row["Node"], row["Service"]]}),
                };
                json!({"Txn": body.as_array().unwrap().iter().map(operation).collect::<Vec<_>>()})
            }
            "/v1/session/create" => {
                let mut session = body.clone();
                session["ID"] = PEERING_ID.into();
                json!({"SessionCreate": session})
            }
            "import" => json!({"PatchImported": {
                "id": PEERING_ID, "epoch": self.preceding + 1, "sequence": 1, "staged_parts": 0,
                "services": [body],
            }}),
            _ => {
                let consumers = body["data"]["consumers"].as_array().unwrap().iter();
                let consumers: Vec<_> = consumers.map(|it| json!({"Peer": it["peer"]})).collect();
                json!({"ServiceExportPut": {"export": {
                    "Name": "shops", "Services": body["data"]["services"], "Consumers": consumers,
                }}})
            }
        }
    }
}

fn to_json(value: rmpv::Value) -> Value {
    use rmpv::Value::{Array, Binary, Map};
    match value {
        Binary(bytes) => json!({BYTES: bytes}),
        Array(items) => items.into_iter().map(to_json).collect(),
        Map(fields) => {
            let field =
                |(key, field): (rmpv::Value, _)| (key.as_str().unwrap().to_owned(), to_json(field));
            json!(fields.into_iter().map(field).collect::<BTreeMap<_, _>>())
        }
        rmpv::Value::String(text) => json!(text.as_str()),
        rmpv::Value::Integer(number) => {
            number.as_u64().map_or_else(|| json!(number.as_i64()), Value::from)
        }
        scalar => scalar.as_bool().map_or_else(|| json!(scalar.as_f64()), Value::from),
    }
}

fn from_json(value: &Value) -> rmpv::Value {
    match value {
        Value::Object(fields) if fields.contains_key(BYTES) => {
            rmpv::Value::Binary(serde_json::from_value(fields[BYTES].clone()).unwrap())
        }
        Value::Object(fields) => {
            let fields = fields.iter().map(|(key, field)| (key.as_str().into(), from_json(field)));
            rmpv::Value::Map(fields.collect())
        }
        Value::Array(items) => rmpv::Value::Array(items.iter().map(from_json).collect()),
        scalar => rmp_serde::to_vec(scalar)
            .map(|it| rmpv::decode::read_value(&mut it.as_slice()))
            .unwrap()
            .unwrap(),
    }
}
