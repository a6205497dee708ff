//! `consul exec`: runs a command on many nodes. The job is stored in the KV store, and agents write
//! their results under the same prefix. All keys are deleted when the command ends.

mod results;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use syntax::duration::GoDuration;
use tokio::time::sleep;

use self::results::{JobResults, Summary};

use crate::client::flags::{ClientFlags, FlagGroups};
use crate::client::{Client, ClientError};
use crate::commands::lock::Session;
use crate::flags::filters::EventFilters;
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::input;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand, help_page};
use crate::system::interrupt::Interrupt;

const NO_AGENT_HINT: &str = "No agent acknowledged the job. Remote exec is disabled by default: \
    an agent runs jobs only with disable_remote_exec = false, and only if it matches -node, \
    -service and -tag.";

pub(crate) struct Exec {
    http: ClientFlags,
    filters: EventFilters,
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
            filters: EventFilters::default(),
            prefix: "_rexec".to_owned(),
            shell: true,
            wait: GoDuration::from_secs(2),
            wait_for_replication: GoDuration::from_millis(200),
            verbose: false,
        }
    }
}

impl Subcommand for Exec {
    const PAGE: HelpPage = HelpPage {
        path: "exec",
        synopsis: "Run a command on multiple nodes",
        usage: &["[options] COMMAND...", "[options] -"],
        about: &[
            "Run a command on every node whose agent allows remote execution \
             (disable_remote_exec = false), and print each node's output. To read a script from \
             standard input, specify - instead of a command.",
            "$ consul exec -service=web uptime",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        self.filters.bind(set);
        set.string(
            &mut self.prefix,
            "prefix",
            "KV prefix under which the job and its results are stored. Default: _rexec.",
        );
        let shell = "Run the command in a shell. Each agent uses the shell named by its SHELL \
             environment variable. Default: true.";
        set.switch(&mut self.shell, "shell", shell);
        let wait =
            "Time to wait for further responses from agents before ending the job. Default: 2s.";
        set.duration(&mut self.wait, "wait", wait);
        let replication = "Time to wait for the job to replicate to all servers before notifying \
            the agents. Default: 200ms.";
        set.duration(&mut self.wait_for_replication, "wait-repl", replication);
        set.switch(&mut self.verbose, "verbose", "Print progress messages.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let job = self.build_job_spec(call)?;
        self.filters.validate()?;
        let mut interrupt = Interrupt::listen().context("Error installing signal handlers")?;
        let client = call.client(&ClientFlags { stale: false, ..self.http.clone() })?;
        let created = interrupt
            .run_until_interrupted(Session::create(&client, "Remote Exec", "delete"))
            .await;
        let Some(session) = created else { return Ok(Report::silent().exit(1)) };
        let session = session.context("Failed to create session")?;
        self.print_verbose(call, &format!("Created remote execution session: {}", session.id));
        let job_prefix = format!("{}/{}", self.prefix.trim_matches('/'), session.id);
        let outcome = tokio::select! {
            biased;
            () = interrupt.wait() => Ok(Report::silent().exit(1)),
            outcome = self.run_job(call, &client, &session, &job_prefix, job) => outcome,
            () = session.renew_until_lost(&client) => Err(Failure::new("the session was invalidated")),
        };
        // Destroy the session first, so that no agent can write after the keys are deleted.
        session.destroy(&client).await;
        // Destroying the session deleted the keys that it locked. Delete the job's remaining keys
        // too.
        drop(client.delete(&format!("/v1/kv/{job_prefix}")).query("recurse", "").send().await);
        outcome
    }
}

impl Exec {
    /// Builds the job specification for the agents.
    fn build_job_spec(&self, call: &mut Invocation<'_>) -> Result<Vec<u8>, Failure> {
        let mut job = Map::new();
        let args = std::mem::take(&mut call.args);
        let missing = match args.as_slice() {
            [arg] if arg == "-" => {
                if !self.shell {
                    let text = "Cannot configure -shell=false when reading from stdin";
                    return Err(Failure::new(text));
                }
                let script = input::read_stdin(call.environment).context("Failed to read stdin")?;
                job.insert("Script".to_owned(), STANDARD.encode(&script).into());
                script.is_empty()
            }
            args if self.shell => {
                let command = args.join(" ");
                job.insert("Command".to_owned(), command.as_str().into());
                command.is_empty()
            }
            args => {
                job.insert("Args".to_owned(), args.into());
                args.is_empty()
            }
        };
        if missing {
            let page = help_page::<Self>();
            return Err(Failure::new(format!("Must specify a command to execute\n\n{page}")));
        }
        job.insert("Wait".to_owned(), self.wait.0.into());
        Ok(Value::Object(job).to_string().into_bytes())
    }

    fn print_verbose(&self, call: &mut Invocation<'_>, message: &str) {
        if self.verbose {
            call.print(&Report::text(message));
        }
    }

    async fn run_job(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
        session: &Session,
        job_prefix: &str,
        job: Vec<u8>,
    ) -> Result<Report, Failure> {
        let key = format!("/v1/kv/{job_prefix}/job");
        let put = client.put(&key).query("acquire", session.id.as_str()).bytes(job);
        let written: Result<bool, ClientError> = put.fetch().await;
        if !written.context("Failed to create job file")? {
            let text = format!("Failed to create job file: failed to acquire key {job_prefix}/job");
            return Err(Failure::new(text));
        }
        self.print_verbose(call, "Uploaded remote execution spec");
        sleep(self.wait_for_replication.to_std().unwrap_or_default()).await;
        let payload = json!({"Prefix": self.prefix, "Session": session.id});
        let fire = self.filters.apply(client.put("/v1/event/fire/_rexec")).json(&payload);
        let event: Value = fire.fetch().await.context("Failed to fire event")?;
        let id = event["ID"].as_str().unwrap_or_default();
        self.print_verbose(call, &format!("Fired remote execution event: {id}"));
        let wait = self.wait.to_std().unwrap_or_default();
        let mut results = JobResults::new(client, job_prefix, wait);
        while let Some(update) = results.next().await.context("Failed to read results")? {
            let lines = update.to_lines(self.verbose);
            if !lines.is_empty() {
                call.print(&Report::raw_lines(lines));
            }
        }
        let Summary { acknowledged, completed, has_failed } = results.summary();
        let report =
            Report::text(format!("{completed} / {acknowledged} node(s) completed / acknowledged"));
        let report = if acknowledged == 0 { report.notice(NO_AGENT_HINT) } else { report };
        Ok(if has_failed { report.exit(2) } else { report })
    }
}
