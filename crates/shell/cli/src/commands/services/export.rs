//! `consul services export`.

use model::{FullName, config_entry::Consumer};
use serde_json::{Map, Value, json};
use syntax::strconv::quote;

use crate::{
    client::{
        ApiErrorKind, Client, ClientError, flag_or_env,
        flags::{ClientFlags, FlagGroups},
    },
    commands::connect::named_ports,
    commands::preview::{self, PreviewError, PreviewFlags, Previewer},
    goflag::FlagSet,
    help::HelpPage,
    report::{Failure, Report, ResultExt},
    subcommand::{Invocation, Subcommand},
};

/// Name of the default partition and namespace.
const DEFAULT_NAME: &str = "default";
pub(super) const WRITE_CONTEXT: &str = "Error writing config entry";
pub(super) const LITERAL_NAME: &str = "a slash in -name is part of the service's own name; for a \
    service in a namespace, use -namespace NAMESPACE -name SERVICE";

#[derive(Default)]
pub(crate) struct Export {
    http: ClientFlags,
    name: String,
    peers: String,
    partitions: String,
    preview: PreviewFlags,
}

impl Subcommand for Export {
    const PAGE: HelpPage = HelpPage {
        path: "services export",
        synopsis: "Export a service to peers or partitions",
        usage: &["[options] -name <service name> -consumer-peers <other cluster name>"],
        about: &[
            "Make a service available to other clusters or partitions by adding it to the \
             exported-services config entry. Existing exports are not affected.",
            "$ consul services export -name=web -consumer-peers=cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.string(&mut self.name, "name", "(Required) Name of the service to export.");
        set.string(
            &mut self.peers,
            "consumer-peers",
            "Comma-separated names of the peers to export the service to, with group:NAME for a \
             peer group. Required unless -consumer-partitions is set.",
        );
        set.string(
            &mut self.partitions,
            "consumer-partitions",
            "Comma-separated names of the admin partitions to export the service to.",
        );
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let consumers = self.consumers()?;
        let client = call.client(&self.http)?;
        let resolve = |flag, variable| flag_or_env(flag, call.environment, variable);
        let entry_name = resolve(&self.http.partition, "CONSUL_PARTITION");
        let entry_name =
            entry_name.map_or_else(|| DEFAULT_NAME.to_owned(), |name| name.to_lowercase());
        let namespace = resolve(&self.http.namespace, "CONSUL_NAMESPACE").unwrap_or_default();
        let mut result =
            self.write(&client, &previewer, &entry_name, &namespace, &consumers).await?;
        // The entry is named after its partition. If the agent chose another one than `default`,
        // it rejects the name and gives the right one.
        let kind = result.as_ref().err().and_then(ClientError::api_error_kind);
        if let Some(ApiErrorKind::WrongExportsName { partition }) = kind {
            let partition = partition.to_owned();
            result = self.write(&client, &previewer, &partition, &namespace, &consumers).await?;
        }
        let mut report = result.context(WRITE_CONTEXT)?;
        let ports = named_ports::fetch(&client, FullName::in_namespace(&namespace, &self.name));
        if !previewer.is_dry_run()
            && let Some(text) = ports.await.and_then(|it| named_ports::coverage(&self.name, &it))
        {
            report = report.notice(format!("Note: {text}"));
        }
        Ok(report.warnings(self.name.contains('/').then_some(LITERAL_NAME).into_iter()))
    }
}

impl Export {
    /// Reads and extends the entry, and returns the result of writing it, or of a dry run.
    async fn write(
        &self,
        client: &Client,
        previewer: &Previewer,
        entry_name: &str,
        namespace: &str,
        consumers: &[Value],
    ) -> Result<Result<Report, ClientError>, Failure> {
        let read_context = &*format!("Error reading config entry exported-services/{entry_name}");
        let response = client
            .get(&format!("/v1/config/exported-services/{entry_name}"))
            .send_optional()
            .await
            .context(read_context)?;
        let mut entry = match response {
            Some(response) => response.json().context(read_context)?,
            None => Map::from_iter([
                ("Kind".to_owned(), json!("exported-services")),
                ("Name".to_owned(), json!(entry_name)),
            ]),
        };
        let index = entry.get("ModifyIndex").and_then(Value::as_u64).unwrap_or(0);
        if self.add_to_entry(&mut entry, namespace, consumers).is_none() {
            return Err(Failure::new(format!("{read_context}: unexpected structure")));
        }
        let request = client.put("/v1/config").query("cas", index.to_string());
        let request = request.json(&entry.into());
        if previewer.is_dry_run() {
            return match preview::fetch(client, &[request.planned()]).await {
                Ok(previewed) => Ok(Ok(previewer.report(&previewed))),
                Err(PreviewError::Rejected { error, .. }) => Ok(Err(error)),
                Err(error) => Err(error.failure(WRITE_CONTEXT)),
            };
        }
        // The write only adds consumers, so it has no removal to preview.
        let response = match request.send_ok().await {
            Ok(response) => response,
            Err(error) => return Ok(Err(error)),
        };
        if !response.json::<bool>().context(WRITE_CONTEXT)? {
            return Err(Failure::new("Config entry was changed during update. Please try again"));
        }
        Ok(Ok(Report::line(self.success_message()).warnings(response.warnings())))
    }

    /// Returns the consumers to add, in the config entry's format.
    fn consumers(&self) -> Result<Vec<Value>, Failure> {
        let consumers = parse_consumers(&self.name, &self.peers, &self.partitions)?;
        Ok(consumers.iter().map(|consumer| json!(consumer)).collect())
    }

    /// Adds the service to the `exported-services` entry, along with any of `consumers` that are
    /// not yet listed. Returns `None` if the entry has an unexpected structure.
    fn add_to_entry(
        &self,
        entry: &mut Map<String, Value>,
        namespace: &str,
        consumers: &[Value],
    ) -> Option<()> {
        entry.shift_remove("Hash");
        let services = array_or_insert(entry, "Services")?;
        let is_target = |service: &Value| {
            let service_namespace = service["Namespace"].as_str().unwrap_or_default();
            service["Name"] == *self.name && or_default(service_namespace) == or_default(namespace)
        };
        if let Some(service) = services.iter_mut().find(|service| is_target(service)) {
            let present = array_or_insert(service.as_object_mut()?, "Consumers")?;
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

    fn success_message(&self) -> String {
        let quoted = |names: &String| quote(names);
        let recipients = match (self.peers.is_empty(), self.partitions.is_empty()) {
            (false, false) => format!(
                "cluster peers {} and to partitions {}",
                quoted(&self.peers),
                quoted(&self.partitions)
            ),
            (false, true) => format!("cluster peers {}", quoted(&self.peers)),
            (true, _) => format!("partitions {}", quoted(&self.partitions)),
        };
        format!("Successfully exported service {} to {recipients}", quoted(&self.name))
    }
}

/// Validates the flags that `export` and `unexport` share, and returns the consumers.
pub(super) fn parse_consumers(
    service: &str,
    peers: &str,
    partitions: &str,
) -> Result<Vec<Consumer>, Failure> {
    if service.is_empty() {
        return Err(Failure::new("Missing the required -name flag"));
    }
    if peers.is_empty() && partitions.is_empty() {
        let text = "Missing the required -consumer-peers or -consumer-partitions flag";
        return Err(Failure::new(text));
    }
    let mut consumers = Vec::new();
    for (label, list) in [("peer", peers), ("partition", partitions)] {
        for name in list.split(',').filter(|_| !list.is_empty()) {
            if name.is_empty() {
                return Err(Failure::new(format!("Invalid {label} \"\"")));
            }
            consumers.push(if label == "peer" {
                Consumer { peer: name.into(), ..Consumer::default() }
            } else {
                Consumer { partition: name.into(), ..Consumer::default() }
            });
        }
    }
    Ok(consumers)
}

fn or_default(namespace: &str) -> &str {
    if namespace.is_empty() { DEFAULT_NAME } else { namespace }
}

/// Returns the array at `key`, creating it if absent. Returns `None` if the value is not an array.
fn array_or_insert<'a>(
    object: &'a mut Map<String, Value>,
    key: &str,
) -> Option<&'a mut Vec<Value>> {
    let slot = object.entry(key).or_insert(Value::Null);
    if slot.is_null() {
        *slot = Value::Array(Vec::new());
    }
    slot.as_array_mut()
}

#[cfg(test)]
mod tests {
    use super::Export;
    use serde_json::{Value, json};

    fn export(name: &str, peers: &str, partitions: &str) -> Export {
        Export {
            name: name.into(),
            peers: peers.into(),
            partitions: partitions.into(),
            ..Export::default()
        }
    }

    fn services_after_export(export: &Export, entry: Value) -> Value {
        let mut entry = entry.as_object().cloned().unwrap();
        let consumers = export.consumers().ok().unwrap();
        export
            .add_to_entry(&mut entry, "", &consumers)
            .map_or(Value::Null, |()| entry["Services"].take())
    }

    #[test]
    fn adds_consumers_once_and_keeps_others() {
        let entry = json!({ "Services": [
            { "Name": "web", "Consumers": [{ "Peer": "a" }] },
            { "Name": "db", "Consumers": [{ "Peer": "x" }] },
        ] });
        assert_eq!(
            services_after_export(&export("web", "a,b", "p"), entry),
            json!([
                { "Name": "web", "Consumers": [{ "Peer": "a" }, { "Peer": "b" }, { "Partition": "p" }] },
                { "Name": "db", "Consumers": [{ "Peer": "x" }] },
            ])
        );
    }

    #[test]
    fn adds_service_to_empty_entry() {
        let expected = json!([{ "Name": "web", "Consumers": [{ "Peer": "a" }] }]);
        assert_eq!(
            services_after_export(&export("web", "a", ""), json!({ "Services": null })),
            expected
        );
        assert_eq!(services_after_export(&export("web", "a", ""), json!({})), expected);
    }

    #[test]
    fn rejects_entry_with_unexpected_structure() {
        for entry in
            [json!({ "Services": 1 }), json!({ "Services": [{ "Name": "web", "Consumers": {} }] })]
        {
            assert_eq!(services_after_export(&export("web", "a", ""), entry), Value::Null);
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
    fn success_names_peers_and_partitions() {
        let both = "Successfully exported service \"web\" to cluster peers \"a,b\" and to \
            partitions \"p\"";
        assert_eq!(export("web", "a,b", "p").success_message(), both);
        let partitions = "Successfully exported service \"web\" to partitions \"p\"";
        assert_eq!(export("web", "", "p").success_message(), partitions);
    }
}
