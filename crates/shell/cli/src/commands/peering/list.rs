//! `consul peering list`.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use model::{Peering, PeeringState, Timestamp, peering::TunnelSummary, tenancy::ALL_PARTITIONS};
use serde::Deserialize;
use serde_json::Value;
use troubleshoot::commands::tenancy_flag;

use super::read::PeerIdentity;
use super::terms::TermsDetails;
use super::{Format, parse_format};
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
    format: String,
    detailed: bool,
}

/// Maximum number of members that the notice about a group names.
const MAX_NAMED_MEMBERS: usize = 10;

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "peering list",
        synopsis: "List peerings",
        usage: &["[options]"],
        about: &[
            "List this cluster's peerings with their state and the number of imported and \
             exported services. The list includes only the peerings that your ACL token has \
             permission to read.",
            "$ consul peering list",
            "To list the peerings of all partitions:",
            "$ consul peering list -partition '*'",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", super::FORMAT_HELP);
        set.switch(&mut self.detailed, "detailed", "Add each peer's group and trust domain.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let client = call.client(&self.http)?;
        let context = "Error listing peerings";
        let request = client.get("/v1/peerings").query("details", "");
        let response = request.send_ok().await.context(context)?;
        if format == Format::Json {
            let mut rows: Vec<Value> = response.json().context(context)?;
            rows.sort_by(|a, b| a["Name"].as_str().cmp(&b["Name"].as_str()));
            return Ok(Report::json(&rows.into(), Layout::Compact));
        }
        let troubles: Vec<PeeringLastError> = response.json().context(context)?;
        let peerings: Vec<Peering> = response.json().context(context)?;
        if peerings.is_empty() {
            return Ok(Report::text("There are no peering connections."));
        }
        let identities: Vec<PeerIdentity> = response.json().context(context)?;
        let mut rows: Vec<_> = peerings.into_iter().zip(identities).collect();
        rows.sort_by(|(a, _), (b, _)| (&a.name, &a.partition).cmp(&(&b.name, &b.partition)));
        let groups = if self.detailed { Vec::new() } else { self.group_notices(&rows) };
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX));
        let terms = troubles.iter().flat_map(|it| it.terms.notices(&it.name, now));
        let notices = troubles.iter().filter_map(PeeringLastError::to_notice).chain(terms);
        Ok(notices.chain(groups).fold(Report::text(self.table(&rows)), Report::notice))
    }
}

impl List {
    /// Returns `true` if the output must name partitions, because the names of peerings and groups
    /// are unique only within one.
    fn spans_partitions(&self) -> bool {
        self.http.partition.as_deref() == Some(ALL_PARTITIONS)
    }

    /// Formats the table. Programs parse Consul's columns, so only a flag adds others.
    fn table(&self, rows: &[(Peering, PeerIdentity)]) -> String {
        let select = |cells: [String; 8]| {
            let [name, partition, state, imported, exported, group, trust_domain, meta] = cells;
            let mut row = vec![name];
            row.extend(self.spans_partitions().then_some(partition));
            row.extend([state, imported, exported]);
            if self.detailed {
                row.extend([group, trust_domain]);
            }
            row.push(meta);
            row
        };
        let heading = [
            "Name",
            "Partition",
            "State",
            "Imported Svcs",
            "Exported Svcs",
            "Group",
            "Trust Domain",
            "Meta",
        ];
        let cells = std::iter::once(heading.map(str::to_owned)).chain(rows.iter().map(cells));
        columns::table(cells.map(select).collect::<Vec<_>>())
    }

    /// Names the members of each group, which the default columns omit.
    fn group_notices(&self, rows: &[(Peering, PeerIdentity)]) -> Vec<String> {
        let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (peering, identity) in rows {
            let Some(group) = &identity.group else { continue };
            let mut label = format!("group:{group}");
            if self.spans_partitions() {
                label += &format!(" in partition {}", peering.partition);
            }
            groups.entry(label).or_default().push(&peering.name);
        }
        let describe = |(label, mut members): (String, Vec<&str>)| {
            let omitted = members.len().saturating_sub(MAX_NAMED_MEMBERS);
            members.truncate(MAX_NAMED_MEMBERS);
            let more = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
            format!("Members of {label}: {}{more}; see -detailed", members.join(", "))
        };
        groups.into_iter().map(describe).collect()
    }
}

/// A peering's last error (the `Trouble` field, a Proconsul extension), with its name, partition,
/// state and terms.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PeeringLastError {
    name: String,
    #[serde(default)]
    partition: String,
    #[serde(default)]
    state: PeeringState,
    #[serde(default)]
    trouble: Option<String>,
    #[serde(default)]
    tunnel: Option<TunnelSummary>,
    #[serde(flatten)]
    terms: TermsDetails,
}

impl PeeringLastError {
    /// Returns a notice about the peering's last error or its missing tunnel. That is not a table
    /// column, because the columns must match Consul's.
    fn to_notice(&self) -> Option<String> {
        let Self { name, partition, state, trouble, tunnel, .. } = self;
        let no_tunnel = || Some(tunnel.as_ref()?.problem?.to_string());
        let trouble = trouble.clone().or_else(no_tunnel)?;
        let trouble = trouble.split_whitespace().collect::<Vec<_>>().join(" ");
        let partition_flag = tenancy_flag("partition", partition);
        Some(format!(
            "{name} is {state}: {trouble}; see consul peering doctor{partition_flag} -name {name}"
        ))
    }
}

fn cells((peering, identity): &(Peering, PeerIdentity)) -> [String; 8] {
    let or_dash = |value: &Option<String>| value.clone().unwrap_or_else(|| "-".to_owned());
    let meta: Vec<String> =
        peering.meta.iter().map(|(key, value)| format!("{key}={value}")).collect();
    [
        peering.name.to_string(),
        peering.partition.to_string(),
        peering.state.to_string(),
        peering.stream_status.imported_services.len().to_string(),
        peering.stream_status.exported_services.len().to_string(),
        or_dash(&identity.group),
        or_dash(&identity.trust_domain),
        meta.join(","),
    ]
}
