//! `consul connect expose`: adds a service to an ingress gateway, and allows the gateway to call
//! it.

use model::FullName;
use serde_json::{Map, Value, json};

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

pub(crate) struct Expose {
    http: ClientFlags,
    gateway: String,
    service: String,
    port: i64,
    protocol: String,
    hosts: Vec<String>,
}

impl Default for Expose {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            gateway: String::new(),
            service: String::new(),
            port: 0,
            protocol: "tcp".to_owned(),
            hosts: Vec::new(),
        }
    }
}

fn parse_local<'a>(input: &'a str, flag: &str) -> Result<FullName<'a>, Failure> {
    FullName::parse_lenient(input).ok().filter(|name| name.peer.is_empty()).ok_or_else(|| {
        Failure::new(format!("-{flag} is required, as [[PARTITION/]NAMESPACE/]NAME"))
    })
}

fn to_fields(service: FullName<'_>) -> Map<String, Value> {
    let FullName { partition, namespace, name, .. } = service;
    let fields = [("Name", name), ("Namespace", namespace), ("Partition", partition)];
    let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(field, value)| (field.to_owned(), json!(value))).collect()
}

fn is_listed_as(service: FullName<'_>, listed: &Value) -> bool {
    let is_same = |given: &str, field: &str| {
        let [given, stored] = [given, listed[field].as_str().unwrap_or_default()]
            .map(|name| if name.is_empty() { "default" } else { name });
        given.eq_ignore_ascii_case(stored)
    };
    listed["Name"] == service.name
        && is_same(service.namespace, "Namespace")
        && is_same(service.partition, "Partition")
}

impl Subcommand for Expose {
    const PAGE: HelpPage = HelpPage {
        path: "connect expose",
        synopsis: "Expose a service through an ingress gateway",
        usage: &["[options]"],
        about: &[
            "Add a service to a listener in the ingress-gateway config entry of a gateway, and \
             create an intention that allows the gateway to call the service:",
            "$ consul connect expose -service web -ingress-gateway ingress -port 8080",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.string(
            &mut self.gateway,
            "ingress-gateway",
            "Service name of the gateway, as [[PARTITION/]NAMESPACE/]NAME. Required.",
        );
        set.string(
            &mut self.service,
            "service",
            "Service to expose, as [[PARTITION/]NAMESPACE/]NAME. The partition and namespace \
             default to the gateway's. Required.",
        );
        set.int(&mut self.port, "port", "Port of the gateway's listener. Required.");
        set.string(&mut self.protocol, "protocol", "Protocol: tcp, http, http2 or grpc.");
        set.list(&mut self.hosts, "host", "Host name that selects the service. Can be repeated.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let service = parse_local(&self.service, "service")?;
        let gateway = parse_local(&self.gateway, "ingress-gateway")?;
        let service = service.or_tenancy(gateway.partition, gateway.namespace);
        if !(1..=i64::from(u16::MAX)).contains(&self.port) {
            return Err(Failure::new("-port is required, from 1 to 65535"));
        }
        let client = call.client(&self.http)?;
        let report = self.update_entry(&client, gateway, service).await?;
        call.print(&report);
        self.allow(&client, gateway, service).await
    }
}

impl Expose {
    async fn update_entry(
        &self,
        client: &Client,
        gateway: FullName<'_>,
        service: FullName<'_>,
    ) -> Result<Report, Failure> {
        let context = "Error fetching existing ingress gateway configuration";
        let [mut read, mut write] = [
            client.get(&format!("/v1/config/ingress-gateway/{}", gateway.name)),
            client.put("/v1/config"),
        ];
        for (name, value) in [("ns", gateway.namespace), ("partition", gateway.partition)] {
            if !value.is_empty() {
                (read, write) =
                    (read.override_query(name, value), write.override_query(name, value));
            }
        }
        let mut entry: Map<String, Value> = match read.send_optional().await.context(context)? {
            Some(response) => response.json().context(context)?,
            None => to_fields(gateway),
        };
        entry.insert("Kind".to_owned(), json!("ingress-gateway"));
        let index = entry.get("ModifyIndex").and_then(Value::as_u64).unwrap_or_default();
        let mut lines = Vec::new();
        if self.add_service(&mut entry, service)? {
            lines.push(format!(
                "Updating service definition for {:?} on listener with port {}",
                self.service, self.port
            ));
        }
        let context = "Error writing ingress config entry";
        let write = write.query("cas", index.to_string()).json(&entry.into());
        let response = write.send_ok().await.context(context)?;
        if !response.json::<bool>().context(context)? {
            return Err(Failure::new("Config entry was changed during update. Please try again"));
        }
        let name = gateway.name;
        lines.push(format!("Successfully updated config entry for ingress service {name:?}"));
        Ok(Report::lines(lines).warnings(response.warnings()))
    }

    /// Returns `true` if the listener already had the service, which keeps its other settings.
    fn add_service(
        &self,
        entry: &mut Map<String, Value>,
        service: FullName<'_>,
    ) -> Result<bool, Failure> {
        let [partition, namespace] = ["Partition", "Namespace"]
            .map(|field| entry.get(field).and_then(Value::as_str).unwrap_or_default().to_owned());
        let new_listener = json!({"Port": self.port, "Protocol": self.protocol});
        let has_port = |listener: &Value| listener["Port"] == self.port;
        let (listener, _) = find_or_add(entry, "Listeners", has_port, new_listener)?;
        let protocol = listener.get("Protocol").and_then(Value::as_str).unwrap_or("tcp");
        if !protocol.eq_ignore_ascii_case(&self.protocol) {
            return Err(Failure::new(format!(
                "Listener on port {} already configured with conflicting protocol {protocol:?}; \
                 change -protocol or -port",
                self.port
            )));
        }
        let is_service =
            |listed: &Value| is_listed_as(service.or_tenancy(&partition, &namespace), listed);
        let (listed, existed) =
            find_or_add(listener, "Services", is_service, to_fields(service).into())?;
        listed.insert("Hosts".to_owned(), json!(self.hosts));
        Ok(existed)
    }

    async fn allow(
        &self,
        client: &Client,
        gateway: FullName<'_>,
        service: FullName<'_>,
    ) -> Result<Report, Failure> {
        let path = "/v1/connect/intentions/exact";
        let [read, write] = [client.get(path), client.put(path)].map(|request| {
            request.query("source", gateway.to_string()).query("destination", service.to_string())
        });
        let context = "Error looking up existing intention";
        let existing = read.send_optional().await.context(context)?;
        let existing = existing.map(|response| response.value()).transpose().context(context)?;
        let existing = existing.unwrap_or_default();
        let pair = format!("{:?} -> {:?}", gateway.to_string(), service.to_string());
        // Replacing HTTP permissions with an allow would open the paths that they deny.
        let has_permissions = existing["Permissions"].get(0).is_some();
        if existing["Action"] == "allow" || has_permissions {
            return Ok(Report::line(format!("Intention already exists for {pair}")));
        }
        let intention = json!({
            "SourcePartition": gateway.partition, "SourceNS": gateway.namespace,
            "SourceName": gateway.name,
            "DestinationPartition": service.partition, "DestinationNS": service.namespace,
            "DestinationName": service.name,
            "SourceType": "consul", "Action": "allow",
        });
        write.json(&intention).send_ok().await.context("Error upserting intention")?;
        Ok(Report::line(format!("Successfully set up intention for {pair}")))
    }
}

/// Returns the matching object of the list `field`, and `true` unless `new` had to be added.
fn find_or_add<'a>(
    parent: &'a mut Map<String, Value>,
    field: &str,
    matches: impl Fn(&Value) -> bool,
    new: Value,
) -> Result<(&'a mut Map<String, Value>, bool), Failure> {
    let unexpected = || Failure::new(format!("The config entry has unexpected {field}"));
    let list = parent.entry(field).or_insert(Value::Null);
    if list.is_null() {
        *list = json!([]);
    }
    let list = list.as_array_mut().ok_or_else(unexpected)?;
    let found = list.iter().position(matches);
    let end = list.len();
    list.extend(found.is_none().then_some(new));
    let object = list.get_mut(found.unwrap_or(end)).and_then(Value::as_object_mut);
    Ok((object.ok_or_else(unexpected)?, found.is_some()))
}
