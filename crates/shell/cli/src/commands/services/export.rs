//! `consul services export`.

use serde_json::{Map, Value, json};
use syntax::strconv::quote;

use crate::{
    client::{
        ApiErrorKind, ClientError,
        flags::{ClientFlags, Groups},
        pick,
    },
    goflag::FlagSet,
    help::Page,
    report::{Doing, Failure, Report},
    verb::{Call, Verb},
};

/// Name of the default partition and namespace.
const DEFAULT: &str = "default";

#[derive(Default)]
pub(crate) struct Export {
    http: ClientFlags,
    name: String,
    peers: String,
    partitions: String,
}

impl Verb for Export {
    const PAGE: Page = Page {
        path: "services export",
        synopsis: "Export a service to peers or partitions",
        usage: &["[options] -name <service name> -consumer-peers <other cluster name>"],
        about: &[
            "Make a service available to other clusters or partitions by adding it to the \
             exported-services config entry. Existing exports are kept.",
            "$ consul services export -name=web -consumer-peers=cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CM);
        set.string(&mut self.name, "name", "(Required) Name of the service to export.");
        set.string(
            &mut self.peers,
            "consumer-peers",
            "Comma-separated names of the peers to export the service to. Required unless \
             -consumer-partitions is set.",
        );
        set.string(
            &mut self.partitions,
            "consumer-partitions",
            "Comma-separated names of the admin partitions to export the service to.",
        );
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let consumers = self.consumers()?;
        let client = call.client(&self.http)?;
        let chosen = |flag, variable| pick(flag, call.environment, variable);
        let entry_name = chosen(&self.http.partition, "CONSUL_PARTITION");
        let entry_name = entry_name.map_or_else(|| DEFAULT.to_owned(), |name| name.to_lowercase());
        let namespace = chosen(&self.http.namespace, "CONSUL_NAMESPACE").unwrap_or_default();
        let reading = &*format!("Error reading config entry exported-services/{entry_name}");
        let answer = client
            .get(&format!("/v1/config/exported-services/{entry_name}"))
            .find()
            .await
            .doing(reading)?;
        let mut entry = match answer {
            Some(answer) => answer.json().doing(reading)?,
            None => Map::from_iter([
                ("Kind".to_owned(), json!("exported-services")),
                ("Name".to_owned(), json!(entry_name)),
            ]),
        };
        let index = entry.get("ModifyIndex").and_then(Value::as_u64).unwrap_or(0);
        if self.add(&mut entry, &namespace, &consumers).is_none() {
            return Err(Failure::new(format!("{reading}: unexpected structure")));
        }
        let writing = "Error writing config entry";
        let request = client.put("/v1/config").query("cas", index.to_string());
        let answer = request.json(&entry.into()).send_ok().await;
        let answer = answer.map_err(|error| explained(&error)).doing(writing)?;
        let written: bool = answer.json().doing(writing)?;
        if !written {
            let text = "Config entry was changed during update. Please try again";
            return Err(Failure::new(text));
        }
        Ok(Report::line(self.success()).warnings(answer.warnings()))
    }
}

impl Export {
    /// Returns the consumers to add, in the config entry's format.
    fn consumers(&self) -> Result<Vec<Value>, Failure> {
        if self.name.is_empty() {
            return Err(Failure::new("Missing the required -name flag"));
        }
        if self.peers.is_empty() && self.partitions.is_empty() {
            let text = "Missing the required -consumer-peers or -consumer-partitions flag";
            return Err(Failure::new(text));
        }
        let mut consumers = Vec::new();
        for (key, what, list) in
            [("Peer", "peer", &self.peers), ("Partition", "partition", &self.partitions)]
        {
            for name in list.split(',').filter(|_| !list.is_empty()) {
                if name.is_empty() {
                    return Err(Failure::new(format!("Invalid {what} \"\"")));
                }
                consumers.push(json!({ key: name }));
            }
        }
        Ok(consumers)
    }

    /// Adds the service and any consumers that it lacks. Returns `None` if the entry has an
    /// unexpected structure.
    fn add(
        &self,
        entry: &mut Map<String, Value>,
        namespace: &str,
        consumers: &[Value],
    ) -> Option<()> {
        entry.shift_remove("Hash");
        let services = array(entry, "Services")?;
        let is_ours = |service: &Value| {
            let theirs = service["Namespace"].as_str().unwrap_or_default();
            service["Name"] == *self.name && or_default(theirs) == or_default(namespace)
        };
        if let Some(service) = services.iter_mut().find(|service| is_ours(service)) {
            let present = array(service.as_object_mut()?, "Consumers")?;
            for consumer in consumers {
                if !present.contains(consumer) {
                    present.push(consumer.clone());
                }
            }
            return Some(());
        }
        let mut service = json!({ "Name": self.name });
        if !namespace.is_empty() {
            service["Namespace"] = json!(namespace);
        }
        service["Consumers"] = json!(consumers);
        services.push(service);
        Some(())
    }

    fn success(&self) -> String {
        let quoted = |names: &String| quote(names);
        let whom = match (self.peers.is_empty(), self.partitions.is_empty()) {
            (false, false) => format!(
                "cluster peers {} and to partitions {}",
                quoted(&self.peers),
                quoted(&self.partitions)
            ),
            (false, true) => format!("cluster peers {}", quoted(&self.peers)),
            (true, _) => format!("partitions {}", quoted(&self.partitions)),
        };
        format!("Successfully exported service {} to {whom}", quoted(&self.name))
    }
}

/// Adds a `-partition` hint to a name mismatch: an agent in a non-default partition writes there by
/// default, where the entry must be named after the partition.
fn explained(error: &ClientError) -> String {
    match error.api_error_kind() {
        Some(ApiErrorKind::WrongExportsName { partition }) => {
            format!("{error}: add -partition {partition}")
        }
        _ => error.to_string(),
    }
}

fn or_default(namespace: &str) -> &str {
    if namespace.is_empty() { DEFAULT } else { namespace }
}

/// Returns the array at `key`, creating it if absent. Returns `None` if the value is not an array.
fn array<'a>(object: &'a mut Map<String, Value>, key: &str) -> Option<&'a mut Vec<Value>> {
    let slot = object.entry(key).or_insert(Value::Null);
    if slot.is_null() {
        *slot = Value::Array(Vec::new());
    }
    slot.as_array_mut()
}

#[cfg(test)]
mod tests {
    use super::{ClientError, Export, explained};
    use serde_json::{Value, json};

    fn export(name: &str, peers: &str, partitions: &str) -> Export {
        Export {
            name: name.into(),
            peers: peers.into(),
            partitions: partitions.into(),
            ..Export::default()
        }
    }

    fn added(export: &Export, entry: Value) -> Value {
        let mut entry = entry.as_object().cloned().unwrap();
        let consumers = export.consumers().ok().unwrap();
        export.add(&mut entry, "", &consumers).map_or(Value::Null, |()| entry["Services"].take())
    }

    #[test]
    fn adds_consumers_once_and_keeps_others() {
        let entry = json!({ "Services": [
            { "Name": "web", "Consumers": [{ "Peer": "a" }] },
            { "Name": "db", "Consumers": [{ "Peer": "x" }] },
        ] });
        assert_eq!(
            added(&export("web", "a,b", "p"), entry),
            json!([
                { "Name": "web", "Consumers": [{ "Peer": "a" }, { "Peer": "b" }, { "Partition": "p" }] },
                { "Name": "db", "Consumers": [{ "Peer": "x" }] },
            ])
        );
    }

    #[test]
    fn adds_service_to_empty_entry() {
        let expected = json!([{ "Name": "web", "Consumers": [{ "Peer": "a" }] }]);
        assert_eq!(added(&export("web", "a", ""), json!({ "Services": null })), expected);
        assert_eq!(added(&export("web", "a", ""), json!({})), expected);
    }

    #[test]
    fn rejects_entry_with_unexpected_structure() {
        for entry in
            [json!({ "Services": 1 }), json!({ "Services": [{ "Name": "web", "Consumers": {} }] })]
        {
            assert_eq!(added(&export("web", "a", ""), entry), Value::Null);
        }
    }

    #[test]
    fn reports_missing_or_empty_flags() {
        let text = |export: Export| export.consumers().unwrap_err().to_string();
        assert_eq!(text(export("", "a", "")), "Missing the required -name flag");
        assert_eq!(
            text(export("web", "", "")),
            "Missing the required -consumer-peers or -consumer-partitions flag"
        );
        assert_eq!(text(export("web", "a,,b", "")), "Invalid peer \"\"");
    }

    #[test]
    fn name_mismatch_suggests_partition_flag() {
        let error = |body: &str| ClientError::Status { code: 500, body: body.to_owned() };
        let refusal = error("exported-services Name must be \"team\"");
        assert_eq!(explained(&refusal), format!("{refusal}: add -partition team"));
        assert_eq!(explained(&error("other")), error("other").to_string());
    }

    #[test]
    fn success_names_peers_and_partitions() {
        let both = "Successfully exported service \"web\" to cluster peers \"a,b\" and to partitions \"p\"";
        assert_eq!(export("web", "a,b", "p").success(), both);
        let partitions = "Successfully exported service \"web\" to partitions \"p\"";
        assert_eq!(export("web", "", "p").success(), partitions);
    }
}
