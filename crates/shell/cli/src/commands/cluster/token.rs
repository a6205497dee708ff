//! `consul cluster token`: creates, lists and revokes join tokens.

use model::Timestamp;
use model::join::{CreatedJoinToken, JoinRole, JoinToken, JoinTokenInfo, JoinTokenSpec};
use serde::{Deserialize, Serialize};
use serde_json::json;
use syntax::duration::GoDuration;
use troubleshoot::cluster::list_names;

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::commands::peering::{FORMAT_HELP, Format, parse_format};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::host::has_packaged_units;
use crate::outcome::OutcomeFlags;
use crate::output::columns;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "cluster token",
    synopsis: "Create, list and revoke join tokens",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "A join token lets a limited number of hosts join the cluster for a limited time.",
        "$ consul cluster token create -service web -uses 3",
        "$ consul cluster token list",
    ],
};

#[derive(Default)]
pub(crate) struct Create {
    http: ClientFlags,
    output: OutcomeFlags,
    role: Option<String>,
    description: String,
    ttl: Option<GoDuration>,
    uses: Option<u64>,
    services: Vec<String>,
    gateway: bool,
}

impl Subcommand for Create {
    const PAGE: HelpPage = HelpPage {
        path: "cluster token create",
        synopsis: "Create a join token",
        usage: &["[options]"],
        about: &[
            "Create a join token, and print the command that uses it. The token is shown only \
             once. Requires acl:write and keyring:read. A server's token gives full control of \
             the cluster, and also requires operator:write.",
            "$ consul cluster token create -service web -uses 3 -ttl 30m",
            "$ consul cluster token create -role server",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        self.output.bind(set);
        set.optional_string(
            &mut self.role,
            "role",
            "string",
            "Either client or server. Default: client.",
        );
        set.string(&mut self.description, "description", "Note to show in the list of tokens.");
        set.duration_with_days(&mut self.ttl, "ttl", "Lifetime, up to 30d. Default: 1h.");
        set.optional_uint(&mut self.uses, "uses", "Number of hosts that may join. Default: 1.");
        set.list(
            &mut self.services,
            "service",
            "Service that the hosts may run, as NAME or NAMESPACE/NAME. May be repeated.",
        );
        set.switch(
            &mut self.gateway,
            "gateway",
            "Allow the hosts to run a mesh gateway, which gives them mesh:write.",
        );
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut outcome = self.output.start()?;
        let role = match self.role.as_deref() {
            None | Some("client") => JoinRole::Client,
            Some("server") => JoinRole::Server,
            Some(_) => return Err(Failure::new("Invalid -role; give client or server")),
        };
        let spec = JoinTokenSpec {
            role,
            description: self.description.into(),
            ttl: self.ttl.map(|ttl| ttl.to_string()),
            uses: self.uses.map(|uses| u32::try_from(uses).unwrap_or(u32::MAX)),
            services: self.services.into_iter().map(Into::into).collect(),
            gateway: self.gateway,
        };
        let client = call.client(&self.http)?;
        let request = client.put("/v1/cluster/join-token").json(&json!(spec));
        let request = request.query("dry-run", outcome.is_dry_run().to_string());
        let created: CreatedJoinToken =
            request.fetch().await.context("Error creating the join token")?;
        let JoinTokenInfo { id, uses, expiration_time, services, gateway, .. } = &created.info;
        let name = if outcome.is_dry_run() {
            "a join token".to_owned()
        } else {
            format!("join token {id}")
        };
        let plural = if *uses == 1 { "" } else { "s" };
        let expiry = whole_seconds(*expiration_time);
        let mut workloads: Vec<&str> = services.iter().map(|service| &**service).collect();
        workloads.extend(gateway.then_some("a mesh gateway"));
        let scope = match (workloads.is_empty(), role) {
            (true, JoinRole::Server) => String::new(),
            (true, JoinRole::Client) => " that may run no service (see -service)".to_owned(),
            (false, _) => format!(" that may run {}", workloads.join(", ")),
        };
        let step = format!("Create {name} for {uses} {role}{plural}{scope}, valid until {expiry}");
        if outcome.step(true, step) {
            for (field, value) in json!(created).as_object().into_iter().flatten() {
                outcome.field(field, value.clone());
            }
            let sudo = if has_packaged_units() { "sudo " } else { "" };
            outcome.next(
                format!("On each new {role}, run"),
                format!("{sudo}consul cluster join {}", created.token),
            );
        }
        Ok(outcome.report())
    }
}

pub(super) const fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp(time.0 - time.0 % 1_000_000_000)
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListedToken {
    #[serde(flatten)]
    info: JoinTokenInfo,
    status: String,
    /// The current hosts that joined with the token. `None` if the servers cannot tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hosts: Option<Vec<String>>,
}

async fn fetch_tokens(client: &Client) -> Result<Vec<ListedToken>, Failure> {
    client.get("/v1/cluster/join-tokens").fetch().await.context("Error listing the join tokens")
}

#[derive(Default)]
pub(crate) struct List {
    http: ClientFlags,
    format: String,
}

impl Subcommand for List {
    const PAGE: HelpPage = HelpPage {
        path: "cluster token list",
        synopsis: "List the join tokens",
        usage: &["[options]"],
        about: &[
            "List a partition's join tokens, without their secrets. Requires acl:read.",
            "$ consul cluster token list",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Rejected;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        set.string(&mut self.format, "format", FORMAT_HELP);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let format = parse_format(&self.format)?;
        let tokens = fetch_tokens(&call.client(&self.http)?).await?;
        if format == Format::Json {
            return Ok(Report::json(&json!(tokens), Layout::Compact));
        }
        if tokens.is_empty() {
            return Ok(Report::text(
                "There are no join tokens. Create one with `consul cluster token create`.",
            ));
        }
        let header = [
            "ID",
            "Role",
            "Status",
            "Used",
            "Expires",
            "Services",
            "Gateway",
            "Hosts",
            "Description",
        ];
        let mut table = vec![header.map(str::to_owned).to_vec()];
        table.extend(tokens.into_iter().map(|ListedToken { info, status, hosts }| {
            vec![
                info.id.to_string(),
                info.role.to_string(),
                status,
                format!("{}/{}", info.used, info.uses),
                whole_seconds(info.expiration_time).to_string(),
                if info.services.is_empty() { "-".to_owned() } else { info.services.join(",") },
                if info.gateway { "yes" } else { "no" }.to_owned(),
                hosts
                    .filter(|it| !it.is_empty())
                    .map_or_else(|| "-".to_owned(), |it| list_names(&it)),
                info.description.to_string(),
            ]
        }));
        Ok(Report::text(columns::table(table)))
    }
}

#[derive(Default)]
pub(crate) struct Revoke {
    http: ClientFlags,
    output: OutcomeFlags,
}

impl Subcommand for Revoke {
    const PAGE: HelpPage = HelpPage {
        path: "cluster token revoke",
        synopsis: "Revoke a join token",
        usage: &["[options] ID"],
        about: &[
            "Revoke a join token, given its ID or its whole text. Hosts that have already joined \
             keep their credentials until `consul cluster remove`. Requires acl:write.",
            "$ consul cluster token revoke 3f9c1a7be204",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT_PARTITION);
        self.output.bind(set);
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let mut outcome = self.output.start()?;
        let [argument] = call.args.as_slice() else {
            return Err(Failure::new("Give one join token's ID, after the options"));
        };
        let id =
            argument.parse::<JoinToken>().map_or_else(|_| argument.as_str().into(), |it| it.id);
        let client = call.client(&self.http)?;
        let tokens = fetch_tokens(&client).await?;
        // Look the ID up in the list first. An argument that is not listed may be a damaged token
        // with its secret, so it must be neither sent nor printed.
        let Some(ListedToken { info, hosts, .. }) = tokens.iter().find(|token| token.info.id == id)
        else {
            return Err(Failure::new(
                "The partition has no such join token; see `consul cluster token list`, or give \
                 -partition",
            ));
        };
        if outcome.step(!info.revoked, format!("Revoke join token {id}")) {
            let request = client.delete(&format!("/v1/cluster/join-token/{id}"));
            request.send_ok().await.context("Error revoking the join token")?;
        }
        outcome.field("ID", &*id);
        outcome.field("Used", info.used);
        outcome.field("Hosts", json!(hosts));
        let joined = match hosts {
            Some(hosts) => (!hosts.is_empty()).then(|| hosts.join(", ")),
            None => (info.used > 0).then(|| info.used.to_string()),
        };
        if let Some(joined) = joined {
            let summary = format!(
                "Hosts that joined with it ({joined}) keep their access. To remove one, run"
            );
            outcome.next(summary, "consul cluster remove -partition PARTITION NODE");
        }
        Ok(outcome.report())
    }
}
