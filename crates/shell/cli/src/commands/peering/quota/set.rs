//! `consul peering quota set`.

use model::{
    Str,
    byte_size::ByteSize,
    import_quota::{ImportLimits, ImportQuotaConfig, PeerOverride},
};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::tenancy;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct Set {
    http: ClientFlags,
    name: String,
    default: bool,
    total: bool,
    max_instances: Option<String>,
    max_bytes: Option<String>,
    max_bytes_per_second: Option<String>,
}

impl Subcommand for Set {
    const PAGE: HelpPage = HelpPage {
        path: "peering quota set",
        synopsis: "Change an import quota",
        usage: &["[options] (-name <peer name> | -default | -total)"],
        about: &[
            "Change the limits of one peering, the default for each peering, or the limits of all \
             peerings together. Limits that you do not specify are unchanged. A limit of 0 rejects \
             all new instances. Lowering a limit does not remove instances that are already \
             imported. Without -partition, -name refers to the default partition on every agent. \
             Requires operator:write.",
            "$ consul peering quota set -total -max-bytes 2GiB",
            "The value unset removes a limit, so that a peering inherits the default again:",
            "$ consul peering quota set -name cluster-02 -max-instances unset",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.name, "name", "Override the default for the peering with this name.");
        set.switch(&mut self.default, "default", "Change the default for each peering.");
        set.switch(&mut self.total, "total", "Change the limits of all peerings together.");
        let instances = "Maximum number of imported instances, including sidecars and gateways.";
        set.optional_string(&mut self.max_instances, "max-instances", "count", instances);
        let bytes = "Maximum size of the imported data, such as 512MiB.";
        set.optional_string(&mut self.max_bytes, "max-bytes", "size", bytes);
        let rate = "Maximum rate at which one peering writes to the Raft log. At least 64KiB.";
        set.optional_string(&mut self.max_bytes_per_second, "max-bytes-per-second", "size", rate);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        self.check_flags()?;
        let client = call.client(&self.http)?;
        let mut config = super::fetch_overview(&client).await?.config;
        // The quotas belong to the whole cluster, so the agent's partition does not select one.
        let partition = tenancy(&self.http, call.environment).partition;
        self.apply(&mut config, partition.clone())?;
        let context = "Error setting import quota";
        config.validate().context(context)?;
        let body = serde_json::to_value(&config).context(context)?;
        let request = client.put(super::API_PATH).query("cas", config.modify_index.to_string());
        let response = request.json(&body).send_ok().await.context(context)?;
        if !response.json::<bool>().context(context)? {
            return Err(Failure::new(format!("{context}: it was changed concurrently; try again")));
        }
        let own = if self.name.is_empty() { None } else { client.partition().await.ok() };
        let hint = own.filter(|own| !own.eq_ignore_ascii_case(&partition)).map(|own| {
            format!("this is the override in partition {partition}; for that in {own}, add -partition {own}")
        });
        let report = Report::text("Import quota updated").warnings(response.warnings());
        Ok(report.warnings(hint.as_deref().into_iter()))
    }
}

impl Set {
    fn check_flags(&self) -> Result<(), Failure> {
        let scopes = [!self.name.is_empty(), self.default, self.total];
        let limits = [&self.max_instances, &self.max_bytes, &self.max_bytes_per_second];
        let problem = if scopes.into_iter().filter(|is_set| *is_set).count() != 1 {
            "Specify exactly one of -name, -default and -total"
        } else if limits.into_iter().all(Option::is_none) {
            "Specify at least one of -max-instances, -max-bytes and -max-bytes-per-second"
        } else if self.total && self.max_bytes_per_second.is_some() {
            "-max-bytes-per-second applies to each peering; use it with -name or -default"
        } else if self.name.is_empty() && self.http.partition.is_some() {
            "-default and -total apply to all partitions; use -partition only with -name"
        } else {
            return Ok(());
        };
        Err(Failure::new(problem))
    }

    fn apply(&self, config: &mut ImportQuotaConfig, partition: Str) -> Result<(), Failure> {
        if self.total {
            return self
                .update_amounts(&mut config.total.max_instances, &mut config.total.max_bytes);
        }
        if self.default {
            return self.update_limits(&mut config.default);
        }
        let overrides = &mut config.overrides;
        let position = overrides.iter().position(|own| own.applies_to(&partition, &self.name));
        let mut limits = position.map(|at| overrides.remove(at).limits).unwrap_or_default();
        self.update_limits(&mut limits)?;
        if limits != ImportLimits::default() {
            let own = PeerOverride { partition, peer: self.name.as_str().into(), limits };
            overrides.insert(position.unwrap_or(overrides.len()), own);
        } else if position.is_none() {
            let name = &self.name;
            let problem = format!("{name:?} has no override; see consul peering quota read");
            return Err(Failure::new(problem));
        }
        Ok(())
    }

    fn update_limits(&self, limits: &mut ImportLimits) -> Result<(), Failure> {
        self.update_amounts(&mut limits.max_instances, &mut limits.max_bytes)?;
        let rate = self.max_bytes_per_second.as_deref();
        update(&mut limits.max_bytes_per_second, "max-bytes-per-second", rate, parse_size)
    }

    fn update_amounts(
        &self,
        instances: &mut Option<u64>,
        bytes: &mut Option<u64>,
    ) -> Result<(), Failure> {
        update(instances, "max-instances", self.max_instances.as_deref(), parse_count)?;
        update(bytes, "max-bytes", self.max_bytes.as_deref(), parse_size)
    }
}

/// Applies the value of a flag to `limit`, if the flag was given.
fn update(
    limit: &mut Option<u64>,
    flag: &str,
    value: Option<&str>,
    parse: fn(&str) -> Result<u64, String>,
) -> Result<(), Failure> {
    let Some(text) = value else { return Ok(()) };
    let invalid = |cause| Failure::new(format!("Invalid -{flag} {text:?}: {cause}, or unset"));
    *limit = if text == "unset" { None } else { Some(parse(text).map_err(invalid)?) };
    Ok(())
}

fn parse_count(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a whole number".to_owned())
}

fn parse_size(text: &str) -> Result<u64, String> {
    text.parse::<ByteSize>().map(|size| size.0).map_err(|error| error.to_string())
}
