//! `consul exec`: runs a command on many nodes. The job is stored in the KV store, and agents write
//! their results under the same prefix. All keys are deleted when the command ends.

mod results;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use syntax::duration::GoDuration;
use tokio::time::sleep;

use self::results::{Results, Summary};

use crate::client::flags::{ClientFlags, Groups};
use crate::client::{Client, ClientError};
use crate::commands::lock::Session;
use crate::flags::filters::Filters;
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::input;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::verb::{Arguments, Call, Verb, page_of};

const NO_AGENT: &str = "No agent acknowledged the job. Remote exec is disabled by default: an agent \
    runs jobs only with disable_remote_exec = false, and only if it matches -node, -service and -tag.";

pub(crate) struct Exec {
    http: ClientFlags,
    filters: Filters,
    prefix: String,
    shell: bool,
    wait: GoDuration,
    wait_for_replication: GoDuration,
    verbose: bool,
}

impl Default for Exec {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            filters: Filters::default(),
            prefix: "_rexec".to_owned(),
            shell: true,
            wait: GoDuration::from_secs(2),
            wait_for_replication: GoDuration::from_millis(200),
            verbose: false,
        }
    }
}

impl Verb for Exec {
    const PAGE: Page = Page {
        path: "exec",
        synopsis: "Run a command on multiple nodes",
        usage: &["[options] COMMAND...", "[options] -"],
        about: &[
            "Run a command on every node whose agent allows remote execution \
             (disable_remote_exec = false), and print the output from each. Pass - to read a \
             script from standard input.",
            "$ consul exec -service=web uptime",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        self.filters.bind(set);
        set.string(
            &mut self.prefix,
            "prefix",
            "KV prefix under which the job and its results are stored.",
        );
        let shell = "Run the command through a shell, chosen by each agent's SHELL variable.";
        set.switch(&mut self.shell, "shell", shell);
        let wait = "Time to wait for further responses before ending the job.";
        set.duration(&mut self.wait, "wait", wait);
        let replication =
            "Time to wait for the job to replicate to all servers before notifying the agents.";
        set.duration(&mut self.wait_for_replication, "wait-repl", replication);
        set.switch(&mut self.verbose, "verbose", "Print progress messages.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let job = self.job(call)?;
        self.filters.check()?;
        let mut interrupt = Interrupt::listen().doing("Error waiting for signals")?;
        let client = call.client(&ClientFlags { stale: false, ..self.http.clone() })?;
        let begun = interrupt.or(Session::begin(&client, "Remote Exec", "delete")).await;
        let Some(session) = begun else { return Ok(Report::silent().exit(1)) };
        let session = session.doing("Failed to create session")?;
        self.tell(call, &format!("Created remote execution session: {}", session.id));
        let place = format!("{}/{}", self.prefix.trim_matches('/'), session.id);
        let outcome = tokio::select! {
            biased;
            () = interrupt.wait() => Ok(Report::silent().exit(1)),
            outcome = self.carry_out(call, &client, &session, &place, job) => outcome,
            () = session.keep(&client) => Err(Failure::new("the session has ended")),
        };
        // Destroy the session first, so that no agent can write after the keys are deleted.
        session.end(&client).await;
        // The session's locked keys are already gone; this removes the rest.
        drop(client.delete(&format!("/v1/kv/{place}")).query("recurse", "").send().await);
        outcome
    }
}

impl Exec {
    /// Builds the job specification for the agents.
    fn job(&self, call: &mut Call<'_>) -> Result<Vec<u8>, Failure> {
        let mut job = Map::new();
        let words = std::mem::take(&mut call.args);
        let missing = match words.as_slice() {
            [only] if only == "-" => {
                if !self.shell {
                    let text = "Cannot configure -shell=false when reading from stdin";
                    return Err(Failure::new(text));
                }
                let script = input::stdin(call.environment).doing("Failed to read stdin")?;
                job.insert("Script".to_owned(), STANDARD.encode(&script).into());
                script.is_empty()
            }
            words if self.shell => {
                let command = words.join(" ");
                job.insert("Command".to_owned(), command.as_str().into());
                command.is_empty()
            }
            words => {
                job.insert("Args".to_owned(), words.into());
                words.is_empty()
            }
        };
        if missing {
            let page = page_of::<Self>();
            return Err(Failure::new(format!("Must specify a command to execute\n\n{page}")));
        }
        job.insert("Wait".to_owned(), self.wait.0.into());
        Ok(Value::Object(job).to_string().into_bytes())
    }

    fn tell(&self, call: &mut Call<'_>, what: &str) {
        if self.verbose {
            call.print(&Report::text(what));
        }
    }

    async fn carry_out(
        &self,
        call: &mut Call<'_>,
        client: &Client,
        session: &Session,
        place: &str,
        job: Vec<u8>,
    ) -> Result<Report, Failure> {
        let key = format!("/v1/kv/{place}/job");
        let put = client.put(&key).query("acquire", session.id.as_str()).bytes(job);
        let written: Result<bool, ClientError> = put.fetch().await;
        if !written.doing("Failed to create job file")? {
            let text = format!("Failed to create job file: failed to acquire key {place}/job");
            return Err(Failure::new(text));
        }
        self.tell(call, "Uploaded remote execution spec");
        sleep(self.wait_for_replication.to_std().unwrap_or_default()).await;
        let asked = json!({"Prefix": self.prefix, "Session": session.id});
        let fire = self.filters.apply(client.put("/v1/event/fire/_rexec")).json(&asked);
        let event: Value = fire.fetch().await.doing("Failed to fire event")?;
        let id = event["ID"].as_str().unwrap_or_default();
        self.tell(call, &format!("Fired remote execution event: {id}"));
        let wait = self.wait.to_std().unwrap_or_default();
        let mut results = Results::new(client, place, wait);
        while let Some(found) = results.next().await.doing("Failed to read results")? {
            let lines = found.lines(self.verbose);
            if !lines.is_empty() {
                call.print(&Report::raw_lines(lines));
            }
        }
        let Summary { acknowledged, completed, has_failed } = results.summary();
        let report =
            Report::text(format!("{completed} / {acknowledged} node(s) completed / acknowledged"));
        let report = if acknowledged == 0 { report.remark(NO_AGENT) } else { report };
        Ok(if has_failed { report.exit(2) } else { report })
    }
}
