//! `consul members`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Deserialize;
use syntax::pattern::Pattern;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError, Response};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::columns;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};

/// The `-segment` value that selects all segments.
const ALL_SEGMENTS: &str = "_all";
const STANDBY_NOTICE: &str = "The standby servers take no part in the cluster of HashiCorp \
    Consul's servers. `consul migrate status` shows the next step.";

pub(crate) struct Members {
    http: ClientFlags,
    detailed: bool,
    wan: bool,
    status: String,
    segment: String,
    filter: String,
}

impl Default for Members {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            detailed: false,
            wan: false,
            status: ".*".to_owned(),
            segment: ALL_SEGMENTS.to_owned(),
            filter: String::new(),
        }
    }
}

impl Subcommand for Members {
    const PAGE: HelpPage = HelpPage {
        path: "members",
        synopsis: "List the members of the cluster",
        usage: &["[options]"],
        about: &[
            "List the cluster members known to the agent, including the agent itself, and show \
             the status of each. The exit code is 2 if no members match the filters.",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.switch(&mut self.detailed, "detailed", "Show all tags of each member.");
        set.switch(
            &mut self.wan,
            "wan",
            "List the members of the WAN gossip pool, which contains the servers of all \
             datacenters.",
        );
        set.string(
            &mut self.status,
            "status",
            "Regular expression that filters members by status. The possible statuses are alive, \
             leaving, left and failed.",
        );
        set.string(&mut self.segment, "segment", "List only the members of this network segment.");
        set.string(&mut self.filter, "filter", "Filter expression that members must match.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let status = Pattern::new(&self.status).context("Failed to compile status regexp")?;
        let client = call.client(&self.http)?;
        let context = "Error retrieving members";
        let response = self.fetch(&client).await.context(context)?;
        let mut members: Vec<Member> = response.json().context(context)?;
        if let Some(notice) = client.acl_notice(&response).filter(|_| members.is_empty()) {
            return Ok(Report::silent().notice(notice).exit(2));
        }
        for member in &mut members {
            member.fill_default_tags(self.segment == ALL_SEGMENTS);
        }
        members.retain(|member| status.is_match(member.status()));
        if members.is_empty() {
            return Ok(Report::silent().exit(2));
        }
        members.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
        let table = if self.detailed { detailed_table(&members) } else { standard_table(&members) };
        Ok(if members.iter().any(|member| member.is_standby() && member.status() == "alive") {
            Report::text(table).notice(STANDBY_NOTICE)
        } else {
            Report::text(table)
        })
    }
}

impl Members {
    async fn fetch(&self, client: &Client) -> Result<Response, ClientError> {
        let mut request = client.get("/v1/agent/members").query("segment", &self.segment);
        if self.wan {
            request = request.query("wan", "1");
        }
        request.query_if_set("filter", &self.filter).send_ok().await
    }
}

/// An entry of `/v1/agent/members`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    #[serde(default)]
    addr: String,
    #[serde(default)]
    port: u16,
    #[serde(default)]
    tags: BTreeMap<String, String>,
    #[serde(default)]
    status: u8,
}

impl Member {
    fn tag(&self, name: &str) -> &str {
        self.tags.get(name).map_or("", String::as_str)
    }

    /// Returns `true` for a server, also for a Proconsul server that advertises `role=node`.
    fn is_server(&self) -> bool {
        self.tag("role") == "consul"
            || !(self.tag("impl").is_empty() || self.tag("port").is_empty())
    }

    fn is_standby(&self) -> bool {
        self.tag("standby") == "1"
    }

    fn is_in_default_partition(&self) -> bool {
        matches!(self.tag("ap"), "" | "default")
    }

    /// Fills in the implicit partition and segment tags for display.
    fn fill_default_tags(&mut self, all_segments: bool) {
        if self.tag("ap").is_empty() {
            self.tags.insert("ap".to_owned(), "default".to_owned());
        }
        let segment = if !self.is_in_default_partition() {
            ""
        } else if all_segments && self.is_server() {
            "<all>"
        } else if self.tag("segment").is_empty() {
            "<default>"
        } else {
            return;
        };
        self.tags.insert("segment".to_owned(), segment.to_owned());
    }

    const fn status(&self) -> &'static str {
        match self.status {
            0 => "none",
            1 => "alive",
            2 => "leaving",
            3 => "left",
            4 => "failed",
            _ => "unknown",
        }
    }

    fn address(&self) -> String {
        let port = self.port;
        if self.addr.contains(':') {
            format!("[{}]:{port}", self.addr)
        } else {
            format!("{}:{port}", self.addr)
        }
    }

    /// Returns a key that sorts servers before clients and the default partition before other
    /// partitions. Ties are ordered by segment, partition and name.
    fn sort_key(&self) -> impl Ord + '_ {
        (
            Reverse(self.is_server()),
            Reverse(self.is_in_default_partition()),
            self.tag("segment"),
            self.tag("ap"),
            &self.name,
        )
    }
}

fn standard_table(members: &[Member]) -> String {
    let heading =
        ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"];
    let rows = members.iter().map(|member| {
        let kind = match member.tag("role") {
            _ if member.is_standby() => "standby",
            _ if member.is_server() => "server",
            "node" => "client",
            _ => "unknown",
        };
        let build = match member.tag("build") {
            "" => "< 0.3",
            build => build.split(':').next().unwrap_or_default(),
        };
        let mut row =
            [member.name.clone(), member.address(), member.status().to_owned(), kind.to_owned()]
                .to_vec();
        let rest =
            [build, member.tag("vsn"), member.tag("dc"), member.tag("ap"), member.tag("segment")];
        row.extend(rest.map(|cell| if kind == "unknown" { "" } else { cell }.to_owned()));
        row
    });
    columns::table(std::iter::once(heading.map(str::to_owned).to_vec()).chain(rows))
}

fn detailed_table(members: &[Member]) -> String {
    let heading = ["Node", "Address", "Status", "Tags"].map(str::to_owned);
    let rows = members.iter().map(|member| {
        let tags: Vec<String> =
            member.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
        [member.name.clone(), member.address(), member.status().to_owned(), tags.join(",")]
    });
    columns::table(std::iter::once(heading).chain(rows))
}

#[cfg(test)]
mod tests {
    use super::{Member, standard_table};
    use serde_json::json;

    fn member(name: &str, tags: serde_json::Value) -> Member {
        let member = json!({ "Name": name, "Addr": "::1", "Port": 1, "Status": 1, "Tags": tags });
        let mut member: Member = serde_json::from_value(member).unwrap();
        member.fill_default_tags(true);
        member
    }

    #[test]
    fn sorts_servers_first_then_default_partition() {
        let mut members = [
            member("a", json!({ "role": "node", "ap": "team" })),
            member("c", json!({ "role": "node" })),
            member("d", json!({ "role": "consul" })),
            member("b", json!({ "role": "node" })),
        ];
        members.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        assert_eq!(names, ["d", "b", "c", "a"]);
    }

    #[test]
    fn derives_type_from_role_and_brackets_ipv6() {
        let text = standard_table(&[
            member("s", json!({ "role": "consul", "build": "1.2.3:abc", "vsn": "2", "dc": "d" })),
            member("x", json!({ "build": "1.2.3" })),
        ]);
        assert_eq!(
            text,
            "Node  Address  Status  Type     Build  Protocol  DC  Partition  Segment\n\
             s     [::1]:1  alive   server   1.2.3  2         d   default    <all>\n\
             x     [::1]:1  alive   unknown                                  "
        );
    }
}
