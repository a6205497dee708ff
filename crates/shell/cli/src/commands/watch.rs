//! `consul watch`.

mod handler;

use config::watch::{ChangeTracker, Parameters, WatchError, WatchQuery, backoff};
use serde_json::Value;
use syntax::strconv::{parse_bool, quote};

use self::handler::Handler;

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::output::go_json::Layout;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand, help_page};
use crate::system::interrupt::Interrupt;

pub(crate) struct Watch {
    http: ClientFlags,
    kind: String,
    key: String,
    prefix: String,
    service: String,
    tags: Vec<String>,
    passing_only: String,
    shell: bool,
    state: String,
    name: String,
    filter: String,
}

impl Default for Watch {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            kind: String::new(),
            key: String::new(),
            prefix: String::new(),
            service: String::new(),
            tags: Vec::new(),
            passing_only: String::new(),
            shell: true,
            state: String::new(),
            name: String::new(),
            filter: String::new(),
        }
    }
}

impl Subcommand for Watch {
    const PAGE: HelpPage = HelpPage {
        path: "watch",
        synopsis: "Run a handler whenever watched data changes",
        usage: &["[options] [HANDLER...]"],
        about: &[
            "Watch data such as a key or a service, and run a handler command once at startup \
             and again whenever the data changes. The handler receives the data as JSON on \
             standard input, and the Raft index of the data in the CONSUL_INDEX environment \
             variable. If you do not specify a handler, the command prints the current data and \
             exits.",
            "$ consul watch -type=service -service=web ./reconfigure",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER_TENANCY);
        set.string(
            &mut self.kind,
            "type",
            "(Required) Type of watch: key, keyprefix, services, nodes, service, checks or \
             event.",
        );
        set.string(&mut self.key, "key", "Key to watch. Used with -type=key.");
        set.string(&mut self.prefix, "prefix", "Key prefix to watch. Used with -type=keyprefix.");
        set.string(
            &mut self.service,
            "service",
            "Name of the service to watch. Used with -type=service or -type=checks.",
        );
        set.list(
            &mut self.tags,
            "tag",
            "Include only service instances with this tag. Used with -type=service. Can be \
             repeated.",
        );
        set.string(
            &mut self.passing_only,
            "passingonly",
            "Set to true to include only service instances whose health checks are all passing. \
             Used with -type=service.",
        );
        set.switch(
            &mut self.shell,
            "shell",
            "Run the handler in the shell named by the SHELL environment variable, or in /bin/sh \
             if SHELL is unset. Default: true.",
        );
        set.string(
            &mut self.state,
            "state",
            "Include only health checks in this state. Used with -type=checks.",
        );
        set.string(
            &mut self.name,
            "name",
            "Include only events with this name. Used with -type=event.",
        );
        set.string(&mut self.filter, "filter", "Expression used to filter the results.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        if self.kind.is_empty() {
            let page = help_page::<Self>();
            return Err(Failure::new(format!("Watch type must be specified\n\n{page}")));
        }
        let query = self.build_query()?;
        let mut interrupt = Interrupt::listen().context("Error installing signal handlers")?;
        let client = call.client(&self.http)?;
        tokio::select! {
            () = interrupt.wait() => Ok(Report::silent()),
            outcome = self.run_watch(call, &client, &query) => outcome,
        }
    }
}

impl Watch {
    fn build_query(&self) -> Result<WatchQuery, Failure> {
        let passing_only = match self.passing_only.as_str() {
            "" => None,
            value => Some(parse_bool(value).ok_or_else(|| {
                let text = format!("{} is not a boolean", quote(value));
                Failure::new(format!("Failed to parse passingonly flag: {text}"))
            })?),
        };
        let parameters = Parameters {
            key: &self.key,
            prefix: &self.prefix,
            service: &self.service,
            tags: &self.tags,
            passing_only,
            state: &self.state,
            name: &self.name,
            filter: &self.filter,
            stale: self.http.stale,
        };
        WatchQuery::new(&self.kind, &parameters).map_err(|error| match error {
            WatchError::ReservedType(kind) => {
                Failure::new(format!("Type {kind} is not supported in the CLI tool"))
            }
            other => Failure::new(other.to_string()),
        })
    }

    /// Runs blocking queries indefinitely, or one query if there is no handler.
    async fn run_watch(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
        query: &WatchQuery,
    ) -> Result<Report, Failure> {
        let context = "Error querying Consul agent";
        // This endpoint needs no ACL permissions, so it tests only that the agent is reachable.
        client.get("/v1/status/leader").send_ok().await.context(context)?;
        let handler = Handler::new(self.shell, &call.args, call.environment);
        let mut tracker = ChangeTracker::default();
        let mut failures = 0_u32;
        loop {
            match fetch(client, query, tracker.index()).await {
                Ok((index, response)) => {
                    failures = 0;
                    let Some(update) = tracker.observe(query, index, response) else { continue };
                    let Some(handler) = &handler else {
                        return Ok(Report::json(&update, Layout::Indented("    ")));
                    };
                    handler.run(index, &update).await?;
                }
                Err(error) if handler.is_none() => {
                    return Err(Failure::new(format!("{context}: {error}")));
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    tracker.reset_index();
                    let delay = backoff(failures);
                    call.print_stderr(&format!("{context}: {error}; retrying in {delay:?}"));
                    tokio::time::sleep(delay).await;
                }
            }
        }
    }
}

async fn fetch(
    client: &Client,
    query: &WatchQuery,
    wait_index: Option<u64>,
) -> Result<(u64, Value), ClientError> {
    let mut request = client.get(&format!("{}{}", query.endpoint, query.name));
    for (name, value) in &query.parameters {
        request = request.query(name, value);
    }
    if let Some(index) = wait_index {
        request = request.query("index", index.to_string());
    }
    let response = request.send().await?;
    let index = response.index();
    let found = if query.allows_not_found() {
        response.ok_or_not_found()?
    } else {
        Some(response.require_ok()?)
    };
    let found = found.map(|response| response.value()).transpose()?;
    let index =
        index.ok_or_else(|| ClientError::Decode("missing X-Consul-Index header".to_owned()))?;
    Ok((index, query.to_payload(found)))
}
