//! `consul watch`.

mod handler;

use config::watch::{Parameters, Question, Seen, WatchError, pause};
use serde_json::Value;
use syntax::strconv::{parse_bool, quote};

use self::handler::Handler;

use crate::client::flags::{ClientFlags, Groups};
use crate::client::{Client, ClientError};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::output::go_json::Layout;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::verb::{Arguments, Call, Verb, page_of};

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

impl Verb for Watch {
    const PAGE: Page = Page {
        path: "watch",
        synopsis: "Run a handler whenever watched data changes",
        usage: &["[options] [child...]"],
        about: &[
            "Watch data such as a key or a service, and run a handler once at the start and \
             again after every change. The handler receives the data as JSON on standard input, \
             and its index in CONSUL_INDEX. Without a handler, print the current data and exit.",
            "$ consul watch -type=service -service=web ./reconfigure",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.string(
            &mut self.kind,
            "type",
            "(Required) Type of watch: key, keyprefix, services, nodes, service, checks or \
             event.",
        );
        set.string(&mut self.key, "key", "Key to watch, for type key.");
        set.string(&mut self.prefix, "prefix", "Key prefix to watch, for type keyprefix.");
        set.string(&mut self.service, "service", "Service to watch, for types service and checks.");
        set.list(
            &mut self.tags,
            "tag",
            "Include only instances with this tag, for type service. Can be repeated.",
        );
        set.string(
            &mut self.passing_only,
            "passingonly",
            "Set to true to include only instances whose checks all pass, for type service.",
        );
        set.switch(
            &mut self.shell,
            "shell",
            "Run the handler through a shell: $SHELL, or /bin/sh if that is unset.",
        );
        set.string(&mut self.state, "state", "Include only checks in this state, for type checks.");
        set.string(&mut self.name, "name", "Include only events with this name, for type event.");
        set.string(&mut self.filter, "filter", "Filter expression that results must match.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        if self.kind.is_empty() {
            let page = page_of::<Self>();
            return Err(Failure::new(format!("Watch type must be specified\n\n{page}")));
        }
        let question = self.question()?;
        let mut interrupt = Interrupt::listen().doing("Error waiting for signals")?;
        let client = call.client(&self.http)?;
        tokio::select! {
            () = interrupt.wait() => Ok(Report::silent()),
            outcome = self.follow(call, &client, &question) => outcome,
        }
    }
}

impl Watch {
    fn question(&self) -> Result<Question, Failure> {
        let passing_only = match self.passing_only.as_str() {
            "" => None,
            word => Some(parse_bool(word).ok_or_else(|| {
                let text = format!("{} is not a boolean", quote(word));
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
        Question::new(&self.kind, &parameters).map_err(|error| match error {
            WatchError::Reserved(kind) => {
                Failure::new(format!("Type {kind} is not supported in the CLI tool"))
            }
            other => Failure::new(other.to_string()),
        })
    }

    /// Runs blocking queries indefinitely, or one query if there is no handler.
    async fn follow(
        &self,
        call: &mut Call<'_>,
        client: &Client,
        question: &Question,
    ) -> Result<Report, Failure> {
        let querying = "Error querying Consul agent";
        // This endpoint needs no ACL permissions, so it tests only that the agent is reachable.
        client.get("/v1/status/leader").send_ok().await.doing(querying)?;
        let handler = Handler::new(self.shell, &call.args, call.environment);
        let mut seen = Seen::default();
        let mut failures = 0_u32;
        loop {
            match ask(client, question, seen.index()).await {
                Ok((index, answer)) => {
                    failures = 0;
                    let Some(news) = seen.news(question, index, answer) else { continue };
                    let Some(handler) = &handler else {
                        return Ok(Report::json(&news, Layout::Indented("    ")));
                    };
                    handler.run(index, &news).await?;
                }
                Err(error) if handler.is_none() => {
                    return Err(Failure::new(format!("{querying}: {error}")));
                }
                Err(error) => {
                    failures = failures.saturating_add(1);
                    seen.has_failed();
                    let pause = pause(failures);
                    call.say(&format!("{querying}: {error}; trying again in {pause:?}"));
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }
}

async fn ask(
    client: &Client,
    question: &Question,
    after: Option<u64>,
) -> Result<(u64, Value), ClientError> {
    let mut request = client.get(&format!("{}{}", question.endpoint, question.name));
    for (name, value) in &question.parameters {
        request = request.query(name, value);
    }
    if let Some(index) = after {
        request = request.query("index", index.to_string());
    }
    let answer = request.send().await?;
    let index = answer.index();
    let found = if question.may_find_nothing() { answer.found()? } else { Some(answer.ok()?) };
    let found = found.map(|answer| answer.value()).transpose()?;
    let index =
        index.ok_or_else(|| ClientError::Decode("missing X-Consul-Index header".to_owned()))?;
    Ok((index, question.value(found)))
}
