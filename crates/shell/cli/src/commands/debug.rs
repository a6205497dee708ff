//! `consul debug`: captures an agent's state, logs, metrics and profiles into an archive for
//! troubleshooting.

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
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, Subcommand};
use crate::system::interrupt::Interrupt;

/// Targets that are captured once, as pairs of name and API path.
const STATIC_TARGETS: [(&str, &str); 4] = [
    ("agent", "/v1/agent/self"),
    ("host", "/v1/agent/host"),
    ("members", "/v1/agent/members"),
    ("peerings", "/v1/peering/doctor/"),
];
/// Minimum time allowed for the first metrics request, even if `-duration` is shorter.
const FIRST_METRICS_TIMEOUT: Duration = Duration::from_secs(10);
/// Name of the `metrics` capture target. Like logs and profiles, metrics are captured for the whole
/// `-duration`.
const METRICS_TARGET: &str = "metrics";
const LOGS_TARGET: &str = "logs";
const PROFILES_TARGET: &str = "pprof";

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

impl Subcommand for Debug {
    const PAGE: HelpPage = HelpPage {
        path: "debug",
        synopsis: "Capture a debug archive",
        usage: &["[options]"],
        about: &[
            "Capture an agent's configuration, host information, cluster members and peering \
             state, then record its logs, metrics and profiles for the given duration. The \
             results are saved in one archive for troubleshooting. The archive contains no \
             secrets, but it does contain node names, service names and network addresses.",
            "$ consul debug -duration=1m",
            "$ consul debug -capture=agent -capture=peerings -duration=0s",
        ],
    };

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.list(
            &mut self.capture,
            "capture",
            "Type of data to capture: agent, host, members, peerings, metrics, logs or pprof. \
             Can be repeated. Default: all types.",
        );
        set.duration(
            &mut self.interval,
            "interval",
            "Interval at which metrics and memory profiles are captured. Default: 30s.",
        );
        set.duration(
            &mut self.duration,
            "duration",
            "Length of time to record logs, metrics and profiles. Default: 5m.",
        );
        set.switch(
            &mut self.archive,
            "archive",
            "Compress the captured files into a .tar.gz archive. Use -archive=false to leave \
             them in a directory instead. Default: true.",
        );
        set.string(
            &mut self.output,
            "output",
            "Path of the output directory or archive, without the .tar.gz suffix. Default: \
             consul-debug-TIMESTAMP.",
        );
    }

    async fn run(mut self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let context = "Capture validation failed";
        self.validate_flags().context(context)?;
        let mut interrupt = Interrupt::listen().context(context)?;
        let client = call.client(&self.http)?;
        let agent_self =
            interrupt.run_until_interrupted(client.get("/v1/agent/self").fetch::<Value>()).await;
        let agent_self =
            agent_self.ok_or_else(|| Failure::new("Interrupted before the agent responded"))?;
        let agent_self = agent_self.context(context)?;
        if self.is_selected(PROFILES_TARGET)
            && let Some(reason) = profiles::unavailable_reason(&client).await
        {
            self.capture.retain(|target| target != PROFILES_TARGET);
            call.print_stderr(&format!("[WARN] Unable to capture pprof. {reason}"));
        }
        let name = match self.output.as_str() {
            "" => format!("consul-debug-{}", now_rfc3339().replace(':', "-")),
            output => output.to_owned(),
        };
        let dir = OutputDir::create(call.environment.resolve_path(&name))
            .context(&format!("{context}: could not create output directory {name}"))?;
        let version = agent_self["Config"]["Version"].as_str().unwrap_or_default().to_owned();
        let output_path = if self.archive { format!("{name}.tar.gz") } else { name };
        let archive = if self.archive {
            Some(
                dir.create_archive_file()
                    .context(&format!("{context}: could not create {output_path}"))?,
            )
        } else {
            None
        };
        call.print(&Report::text("==> Starting debugger and capturing static information..."));
        for (target, value) in [
            ("Agent Version", version.as_str()),
            ("Interval", &self.interval.to_string()),
            ("Duration", &self.duration.to_string()),
            ("Output", &output_path),
            ("Capture", &self.capture.join(", ")),
        ] {
            call.print(&Report::text(format!("    {target:>14}: '{value}'")));
        }
        // An interrupt ends the capture early but still saves what was collected.
        let capture = Box::pin(self.capture(call, &client, &dir));
        interrupt.run_until_interrupted(capture).await.transpose()?;
        let index = json!({
            "Version": 1, "AgentVersion": version, "Interval": self.interval.to_string(),
            "Duration": self.duration.to_string(), "Targets": self.capture,
        });
        dir.write_json("index", &index).context("Error creating index document")?;
        if let Some(archive) = archive {
            dir.pack(archive).context("Archive creation failed")?;
        }
        Ok(Report::text(format!("    Saved debug archive: {output_path}")))
    }
}

impl Debug {
    /// Validates the flags, and selects all targets if none was given.
    fn validate_flags(&mut self) -> Result<(), String> {
        let valid_targets: Vec<&str> = STATIC_TARGETS
            .iter()
            .map(|(target, _)| *target)
            .chain([METRICS_TARGET, LOGS_TARGET, PROFILES_TARGET])
            .collect();
        if let Some(other) =
            self.capture.iter().find(|target| !valid_targets.contains(&target.as_str()))
        {
            return Err(format!(
                "target not found: {other}; valid targets are {}",
                valid_targets.join(", ")
            ));
        }
        if self.capture.is_empty() {
            self.capture = valid_targets.into_iter().map(str::to_owned).collect();
        }
        if self.interval.0 <= 0 {
            return Err("interval must be longer than 0s".to_owned());
        }
        Ok(())
    }

    fn is_selected(&self, target: &str) -> bool {
        self.capture.iter().any(|selected| selected == target)
    }

    /// Captures debug data for the selected `-capture` targets and writes it to `dir`.
    async fn capture(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
        dir: &OutputDir,
    ) -> Result<(), Failure> {
        for (target, path) in
            STATIC_TARGETS.into_iter().filter(|(target, _)| self.is_selected(target))
        {
            // Continue if one capture fails, because that failure may be the problem being
            // debugged.
            match client.get(path).fetch::<Value>().await {
                Ok(response) => {
                    dir.write_json(target, &response).context("Static capture failed")?
                }
                Err(error) => call.print_stderr(&format!("==> Static capture failed: {error}")),
            }
        }
        let duration = self.duration.to_std().unwrap_or(Duration::ZERO);
        let end = Instant::now() + duration;
        let profiles = async {
            let period = self.interval.to_std().unwrap_or(Duration::MAX);
            if self.is_selected(PROFILES_TARGET) {
                profiles::capture(client, dir, period, duration).await
            } else {
                Ok(())
            }
        };
        let metrics = self.capture_metrics(client, dir, end);
        let (metrics, log, profiles) =
            tokio::join!(metrics, self.capture_log(client, dir, end), profiles);
        for failure in [metrics, log, profiles].into_iter().filter_map(Result::err) {
            call.print_stderr(&format!("==> Error encountered during collection: {failure}"));
        }
        Ok(())
    }

    /// Writes a metrics sample immediately, then one per interval until `end`.
    async fn capture_metrics(
        &self,
        client: &Client,
        dir: &OutputDir,
        end: Instant,
    ) -> Result<(), String> {
        if !self.is_selected(METRICS_TARGET) {
            return Ok(());
        }
        let mut file = dir.create_file("metrics.json").map_err(|error| error.to_string())?;
        let mut ticks = interval(self.interval.to_std().unwrap_or(Duration::MAX));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        let mut deadline = end.max(Instant::now() + FIRST_METRICS_TIMEOUT);
        loop {
            let request = client.get("/v1/agent/metrics").fetch::<Value>();
            let Ok(sample) = timeout_at(deadline, request).await else { return Ok(()) };
            let sample = sample.map_err(|error| error.to_string())?;
            writeln!(file, "{sample}").map_err(|error| error.to_string())?;
            // `timeout_at` succeeds for a tick that is already due, so check the deadline too.
            if timeout_at(end, ticks.tick()).await.is_err() || Instant::now() >= end {
                return Ok(());
            }
            deadline = end;
        }
    }

    /// Streams the agent's log to a file until `end`.
    async fn capture_log(
        &self,
        client: &Client,
        dir: &OutputDir,
        end: Instant,
    ) -> Result<(), String> {
        if !self.is_selected(LOGS_TARGET) {
            return Ok(());
        }
        let mut file = dir.create_file("consul.log").map_err(|error| error.to_string())?;
        let follow = async {
            let request = client.get("/v1/agent/monitor").query("loglevel", "DEBUG");
            let mut lines = request.send_lines().await.map_err(|error| error.to_string())?;
            while Instant::now() < end {
                let Some(line) = lines.next().await else {
                    return Err("the agent closed the log stream".to_owned());
                };
                writeln!(file, "{line}").map_err(|error| error.to_string())?;
            }
            Ok(())
        };
        timeout_at(end, follow).await.unwrap_or(Ok(()))
    }
}

/// Returns the current time in RFC 3339, with second precision.
fn now_rfc3339() -> String {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    gotime::format_rfc3339(i64::try_from(since_epoch.as_secs()).unwrap_or_default() * 1_000_000_000)
}

/// The output directory, readable only by its owner.
struct OutputDir(PathBuf);

impl OutputDir {
    fn create(path: PathBuf) -> io::Result<Self> {
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    fn create_file(&self, name: &str) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.0.join(name))
    }

    /// Creates a subdirectory.
    fn create_subdir(&self, name: &str) -> io::Result<Self> {
        Self::create(self.0.join(name))
    }

    fn write_json(&self, name: &str, value: &Value) -> io::Result<()> {
        writeln!(self.create_file(&format!("{name}.json"))?, "{value:#}")
    }

    /// Creates the archive file next to the output directory. Call this before capturing, so that a
    /// name conflict is detected early. On failure, the empty output directory is removed.
    fn create_archive_file(&self) -> io::Result<File> {
        let mut name = self.0.clone().into_os_string();
        name.push(".tar.gz");
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(name);
        file.inspect_err(|_| drop(fs::remove_dir(&self.0)))
    }

    /// Writes the directory's files to `archive`, then removes the directory.
    fn pack(self, archive: File) -> io::Result<()> {
        archive::write(&self.0, archive)?;
        fs::remove_dir_all(&self.0)
    }
}
