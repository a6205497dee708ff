//! `consul services unexport`.

use model::{
    ConfigEntry, Str,
    config_entry::{Consumer, EntryKind, ExportedService, ExportedServices, SamenessGroup},
    peering::referenced_group,
    tenancy::{ALL_NAMESPACES, DEFAULT},
};
use serde_json::json;
use syntax::strconv::quote;

use super::export::{LITERAL_NAME, WRITE_CONTEXT, parse_consumers};
use crate::{
    client::{
        Client, flag_or_env,
        flags::{ClientFlags, FlagGroups},
    },
    commands::{
        peering::group,
        preview::{EntryId, PreviewFlags},
    },
    goflag::FlagSet,
    help::HelpPage,
    report::{Failure, Report, ResultExt},
    subcommand::{Invocation, Subcommand},
};

#[derive(Default)]
pub(crate) struct Unexport {
    http: ClientFlags,
    name: String,
    peers: String,
    partitions: String,
    preview: PreviewFlags,
}

impl Subcommand for Unexport {
    const PAGE: HelpPage = HelpPage {
        path: "services unexport",
        synopsis: "Stop exporting a service to peers or partitions",
        usage: &["[options] -name <service name> -consumer-peers <other cluster name>"],
        about: &[
            "Remove consumers of a service from the exported-services config entry. Other exports \
             and intentions are not affected. The command changes nothing, and fails, if a \
             wildcard, a sameness group or an ExportedServices resource would still export the \
             service to one of them.",
            "$ consul services unexport -name=web -consumer-peers=cluster-02",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_TENANCY);
        set.string(&mut self.name, "name", "(Required) Name of the service, as it is exported.");
        set.string(
            &mut self.peers,
            "consumer-peers",
            "Comma-separated names of the peers that lose the service. Required unless \
             -consumer-partitions is set.",
        );
        set.string(
            &mut self.partitions,
            "consumer-partitions",
            "Comma-separated names of the admin partitions that lose the service.",
        );
        self.preview.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let previewer = self.preview.start(call, &self.http)?;
        let consumers = parse_consumers(&self.name, &self.peers, &self.partitions)?;
        let client = call.client(&self.http)?;
        let namespace = flag_or_env(&self.http.namespace, call.environment, "CONSUL_NAMESPACE");
        let namespace = namespace.unwrap_or_else(|| DEFAULT.to_owned());
        // A partition has at most one entry, so a list finds it without the partition's name.
        let request = client.get("/v1/config/exported-services");
        let request =
            if namespace == DEFAULT { request } else { request.override_query("ns", DEFAULT) };
        let entries = request.fetch::<Vec<ConfigEntry>>().await;
        let entries = entries.context("Error reading the exported-services config entry")?;
        let stored = entries.first().and_then(ExportedServices::of).ok_or_else(|| {
            Failure::new(
                "The exported-services config entry does not exist, or the token lacks mesh:read; \
                 if the service is in another partition, add -partition",
            )
        })?;
        let mut entry = stored.clone();
        for service in entry.services.iter_mut().filter(|it| is_named(it, &namespace, &self.name)) {
            service.consumers.retain(|it| !includes(&consumers, &it.peer, &it.partition));
        }
        entry.services.retain(|service| !service.consumers.is_empty());

        if let Some(export) =
            find_export(&client, &entry, &namespace, &self.name, &consumers).await?
        {
            return Err(Failure::new(format!(
                "Nothing was changed, because {export} would still apply; replace it in the \
                 exported-services entry with `consul config write`"
            )));
        }
        let names: Vec<String> = consumers.iter().map(describe).collect();
        let subject = format!("service {} to {}", quote(&self.name), names.join(", "));
        let is_unchanged = entry == *stored;
        // Write an empty entry instead of deleting it, which would activate any v2 resources.
        let request = client.put("/v1/config").query("cas", stored.modify_index.to_string());
        let request = request.json(&json!(ConfigEntry::ExportedServices(entry)));
        let writes = [request.planned()];
        if is_unchanged {
            // A service's own name may contain a slash, so `-name` cannot be a full name.
            let mut parts = self.name.rsplit('/');
            if let (Some(name), Some(namespace)) = (parts.next(), parts.next())
                && let Some(export) =
                    find_export(&client, stored, namespace, name, &consumers).await?
            {
                return Err(Failure::new(format!(
                    "Nothing was changed, and {export} still applies: {LITERAL_NAME}"
                )));
            }
            let report = if previewer.is_dry_run() {
                let report = previewer.dry_run(&client, &writes, WRITE_CONTEXT).await?;
                report.notice(format!("There is no export of {subject}"))
            } else {
                Report::line(format!("Nothing was changed: there is no export of {subject}"))
            };
            return Ok(report.warnings(self.name.contains('/').then_some(LITERAL_NAME).into_iter()));
        }
        if previewer.is_dry_run() {
            return previewer.dry_run(&client, &writes, WRITE_CONTEXT).await;
        }
        let effects = previewer.effects(&client, &writes).await;
        let response = request.send_ok().await.context(WRITE_CONTEXT)?;
        if !response.json::<bool>().context(WRITE_CONTEXT)? {
            return Err(Failure::new("Config entry was changed during update. Please try again"));
        }
        let report = Report::line(format!("Stopped exporting {subject}"));
        let id = EntryId {
            partition: stored.tenancy.partition().to_string(),
            namespace: DEFAULT.to_owned(),
            ..EntryId::new(ExportedServices::KIND, &stored.name)
        };
        let way_back = previewer.way_back.entries(&effects, &[id]);
        Ok(effects.add_to(report.warnings(response.warnings()), &way_back))
    }
}

async fn read(client: &Client, kind: &str, name: &str) -> Result<Option<ConfigEntry>, Failure> {
    let context = &*format!("Error reading config entry {kind}/{name}");
    let request = client.get(&format!("/v1/config/{kind}/{name}"));
    let response = request.send_optional().await.context(context)?;
    response.map(|response| response.json().context(context)).transpose()
}

fn includes(consumers: &[Consumer], peer: &str, partition: &Str) -> bool {
    consumers.iter().any(|it| &*it.peer == peer && it.partition.eq_ignore_ascii_case(partition))
}

fn describe(consumer: &Consumer) -> String {
    if consumer.partition.is_empty() {
        format!("peer {}", quote(&consumer.peer))
    } else {
        format!("partition {}", quote(&consumer.partition))
    }
}

fn is_named(service: &ExportedService, namespace: &str, name: &str) -> bool {
    service.namespace.eq_ignore_ascii_case(namespace) && service.name.matches_ascii(name)
}

/// Describes an export in `entry` by which a service reaches one of the `withdrawn` consumers.
async fn find_export(
    client: &Client,
    entry: &ExportedServices,
    namespace: &str,
    name: &str,
    withdrawn: &[Consumer],
) -> Result<Option<String>, Failure> {
    let covers = |service: &&ExportedService| {
        is_named(service, namespace, name)
            || is_named(service, namespace, "*")
            || is_named(service, ALL_NAMESPACES, "*")
    };
    for service in entry.services.iter().filter(covers) {
        if let Some(route) = find_route(client, service, withdrawn).await? {
            return Ok(Some(format!("the export of {} to {route}", quote(&service.name))));
        }
    }
    Ok(None)
}

/// Describes a consumer of `service` that is, or contains, one of the `withdrawn` consumers.
async fn find_route(
    client: &Client,
    service: &ExportedService,
    withdrawn: &[Consumer],
) -> Result<Option<String>, Failure> {
    for consumer in &service.consumers {
        let route = if consumer.sameness_group.is_empty() {
            let mut peers = vec![consumer.peer.clone()];
            if referenced_group(&consumer.peer).is_some() {
                let status = group::fetch(client, &consumer.peer).await?;
                peers.extend(status.and_then(|it| it.members).unwrap_or_default());
            }
            let is_reached = peers.iter().any(|it| includes(withdrawn, it, &consumer.partition));
            is_reached.then(|| describe(consumer))
        } else {
            let group = read(client, SamenessGroup::KIND, &consumer.sameness_group).await?;
            let members = group.as_ref().and_then(SamenessGroup::of).map(|it| it.all_members());
            let mut members = members.iter().flatten();
            members
                .any(|it| includes(withdrawn, &it.peer, &it.partition))
                .then(|| format!("sameness group {}", quote(&consumer.sameness_group)))
        };
        if route.is_some() {
            return Ok(route);
        }
    }
    Ok(None)
}
