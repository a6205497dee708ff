//! `consul debug`: puts into one file what somebody needs who looks for a fault from afar.

mod archive;
mod profiles;

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::PathBuf,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde_json::{Value, json};
use syntax::{duration::GoDuration, gotime};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::verb::{Call, Verb};

/// What is read once: its name, and where it is.
const ONCE: [(&str, &str); 4] = [
    ("agent", "/v1/agent/self"),
    ("host", "/v1/agent/host"),
    ("members", "/v1/agent/members"),
    ("peerings", "/v1/peering/doctor/"),
];
/// How long one look at the metrics may take when there is no time to follow them.
const PATIENCE: Duration = Duration::from_secs(10);
/// What is followed for a while.
const METRICS: &str = "metrics";
const LOGS: &str = "logs";
const PROFILES: &str = "pprof";

pub(crate) struct Debug {
    http: ClientFlags,
    capture: Vec<String>,
    interval: GoDuration,
    duration: GoDuration,
    archive: bool,
    output: String,
}

impl Default for Debug {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            capture: Vec::new(),
            interval: GoDuration::from_secs(30),
            duration: GoDuration::from_secs(5 * 60),
            archive: true,
            output: String::new(),
        }
    }
}

impl Verb for Debug {
    const PAGE: Page = Page {
        path: "debug",
        synopsis: "Puts what helps to find a fault into one file",
        usage: &["[options]"],
        about: &[
            "Asks the agent for its configuration, its machine, the members of the cluster and the \
             state of its peerings, and follows its log, its metrics and what it does with its time for \
             a while. All of it goes into one archive for whoever looks for the fault. Secrets are not \
             in it; names and addresses are.",
            "$ consul debug -duration=1m",
            "$ consul debug -capture=agent -capture=peerings -duration=0s",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::C);
        set.list(
            &mut self.capture,
            "capture",
            "One thing to capture instead of all: agent, host, members, peerings, metrics, logs or \
             pprof. May be given several times.",
        );
        set.duration(
            &mut self.interval,
            "interval",
            "Time between two looks at metrics and memory.",
        );
        set.duration(
            &mut self.duration,
            "duration",
            "How long to follow log, metrics and profiles.",
        );
        set.switch(&mut self.archive, "archive", "Make one .tar.gz of the files.");
        set.string(
            &mut self.output,
            "output",
            "Name of the archive, without .tar.gz, or of the directory. Default: \
             consul-debug-TIME.",
        );
    }

    async fn run(mut self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let invalid = "Capture validation failed";
        self.check().doing(invalid)?;
        let mut interrupt = Interrupt::listen().doing(invalid)?;
        let client = call.client(&self.http)?;
        let own = interrupt.or(client.get("/v1/agent/self").fetch::<Value>()).await;
        let own = own.ok_or_else(|| Failure::new("Interrupted before the agent answered"))?;
        let own = own.doing(invalid)?;
        if self.captures(PROFILES)
            && let Some(why) = profiles::refusal(&client).await
        {
            self.capture.retain(|what| what != PROFILES);
            call.say(&format!("[WARN] Unable to capture pprof. {why}"));
        }
        let name = match self.output.as_str() {
            "" => format!("consul-debug-{}", now().replace(':', "-")),
            given => given.to_owned(),
        };
        let folder = Folder::create(call.environment.path(&name))
            .doing(&format!("{invalid}: could not create output directory {name}"))?;
        let version = own["Config"]["Version"].as_str().unwrap_or_default().to_owned();
        let saved = if self.archive { format!("{name}.tar.gz") } else { name };
        let archive = match self.archive {
            true => Some(folder.archive().doing(&format!("{invalid}: could not create {saved}"))?),
            false => None,
        };
        call.print(&Report::text("==> Starting debugger and capturing static information..."));
        for (what, value) in [
            ("Agent Version", version.as_str()),
            ("Interval", &self.interval.to_string()),
            ("Duration", &self.duration.to_string()),
            ("Output", &saved),
            ("Capture", &self.capture.join(", ")),
        ] {
            call.print(&Report::text(format!("    {what:>14}: '{value}'")));
        }
        // Whoever interrupts has seen enough, and gets what there is.
        let capture = Box::pin(self.capture(call, &client, &folder));
        interrupt.or(capture).await.transpose()?;
        let index = json!({
            "Version": 1, "AgentVersion": version, "Interval": self.interval.to_string(),
            "Duration": self.duration.to_string(), "Targets": self.capture,
        });
        folder.write("index", &index).doing("Error creating index document")?;
        if let Some(archive) = archive {
            folder.pack(archive).doing("Archive creation failed")?;
        }
        Ok(Report::text(format!("    Saved debug archive: {saved}")))
    }
}

impl Debug {
    /// Names all that is captured.
    fn check(&mut self) -> Result<(), String> {
        let known: Vec<&str> =
            ONCE.iter().map(|(what, _)| *what).chain([METRICS, LOGS, PROFILES]).collect();
        if let Some(other) = self.capture.iter().find(|what| !known.contains(&what.as_str())) {
            return Err(format!("target not found: {other}; there are {}", known.join(", ")));
        }
        if self.capture.is_empty() {
            self.capture = known.into_iter().map(str::to_owned).collect();
        }
        if self.interval.0 <= 0 {
            return Err("interval must be longer than 0s".to_owned());
        }
        Ok(())
    }

    fn captures(&self, what: &str) -> bool {
        self.capture.iter().any(|one| one == what)
    }

    /// Writes what there is to know into the folder.
    async fn capture(
        &self,
        call: &mut Call<'_>,
        client: &Client,
        folder: &Folder,
    ) -> Result<(), Failure> {
        for (what, path) in ONCE.into_iter().filter(|(what, _)| self.captures(what)) {
            // Part of it is better than nothing: what is wrong may be why somebody asks.
            match client.get(path).fetch::<Value>().await {
                Ok(answer) => folder.write(what, &answer).doing("Static capture failed")?,
                Err(error) => call.say(&format!("==> Static capture failed: {error}")),
            }
        }
        let span = self.duration.to_std().unwrap_or(Duration::ZERO);
        let end = Instant::now() + span;
        let profiles = async {
            let every = self.interval.to_std().unwrap_or(Duration::MAX);
            match self.captures(PROFILES) {
                true => profiles::follow(client, folder, every, span).await,
                false => Ok(()),
            }
        };
        let metrics = self.follow_metrics(client, folder, end);
        let (metrics, log, profiles) =
            tokio::join!(metrics, self.follow_log(client, folder, end), profiles);
        for failure in [metrics, log, profiles].into_iter().filter_map(Result::err) {
            call.say(&format!("==> Error encountered during collection: {failure}"));
        }
        Ok(())
    }

    /// Writes metrics once, and again until the time is up.
    async fn follow_metrics(
        &self,
        client: &Client,
        folder: &Folder,
        end: Instant,
    ) -> Result<(), String> {
        if !self.captures(METRICS) {
            return Ok(());
        }
        let mut file = folder.file("metrics.json").map_err(|error| error.to_string())?;
        let mut ticks = interval(self.interval.to_std().unwrap_or(Duration::MAX));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut limit = end.max(Instant::now() + PATIENCE);
        loop {
            let look = client.get("/v1/agent/metrics").fetch::<Value>();
            let Ok(now) = timeout_at(limit, look).await else { return Ok(()) };
            let now = now.map_err(|error| error.to_string())?;
            writeln!(file, "{now}").map_err(|error| error.to_string())?;
            // A tick that is due counts as in time, however late it is.
            if timeout_at(end, ticks.tick()).await.is_err() || Instant::now() >= end {
                return Ok(());
            }
            limit = end;
        }
    }

    /// Writes the lines of the log until the time is up.
    async fn follow_log(
        &self,
        client: &Client,
        folder: &Folder,
        end: Instant,
    ) -> Result<(), String> {
        if !self.captures(LOGS) {
            return Ok(());
        }
        let mut file = folder.file("consul.log").map_err(|error| error.to_string())?;
        let follow = async {
            let request = client.get("/v1/agent/monitor").query("loglevel", "DEBUG");
            let mut lines = request.send_lines().await.map_err(|error| error.to_string())?;
            while Instant::now() < end {
                let Some(line) = lines.next().await else {
                    return Err("the agent ended its log".to_owned());
                };
                writeln!(file, "{line}").map_err(|error| error.to_string())?;
            }
            Ok(())
        };
        timeout_at(end, follow).await.unwrap_or(Ok(()))
    }
}

/// Now, in RFC 3339, to the second.
fn now() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    gotime::format_rfc3339(i64::try_from(since.as_secs()).unwrap_or_default() * 1_000_000_000)
}

/// Where the files are collected. Only their owner may read them.
struct Folder(PathBuf);

impl Folder {
    fn create(path: PathBuf) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    fn file(&self, name: &str) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.0.join(name))
    }

    /// Another folder inside.
    fn below(&self, name: &str) -> io::Result<Self> {
        Self::create(self.0.join(name))
    }

    fn write(&self, name: &str, value: &Value) -> io::Result<()> {
        writeln!(self.file(&format!("{name}.json"))?, "{value:#}")
    }

    /// Makes the file of the archive beside the folder, which goes if there is such a file already:
    /// better now than when all has been collected.
    fn archive(&self) -> io::Result<File> {
        let mut name = self.0.clone().into_os_string();
        name.push(".tar.gz");
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(name);
        file.inspect_err(|_| drop(fs::remove_dir(&self.0)))
    }

    /// Puts the files into the archive, and removes them.
    fn pack(self, archive: File) -> io::Result<()> {
        archive::write(&self.0, archive)?;
        fs::remove_dir_all(&self.0)
    }
}
