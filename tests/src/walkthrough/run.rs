//! Executes the walkthrough's steps with real processes.

use std::fmt;
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::expectation::Expectation;
use super::names::NameMap;
use super::page::{self, Action, Page, Step};
use super::shell::{Output, Shell};
use crate::process::Process;
use crate::scratch::Scratch;
use crate::{log, poll, prerequisite};

/// Parameters of a walkthrough run.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Markdown source of the walkthrough document.
    pub page: String,
    /// Binary to run as `consul`.
    pub consul: PathBuf,
    /// Shell command to run as `serve-http`.
    pub serve_http: String,
    /// Binary to run as `envoy`, if the page needs it.
    pub envoy: Option<PathBuf>,
    /// Seed for the randomized names.
    pub seed: u64,
    /// Additional environment variables for every command.
    pub env: Vec<(String, String)>,
    /// `true` to return the processes in [`Outcome::running`] instead of killing them.
    pub keep_running: bool,
}

/// Result of a successful run.
#[derive(Debug)]
pub struct Outcome {
    /// Number of commands executed.
    pub commands: usize,
    /// Present if [`Settings::keep_running`] is set.
    pub running: Option<Running>,
}

/// The processes and files of a finished run. They are removed on drop, and if this program is
/// interrupted or killed.
#[derive(Debug)]
pub struct Running {
    processes: Vec<Process>,
    scratch: Scratch,
}

impl Running {
    /// Returns the directory with the logs and data.
    pub fn dir(&self) -> &Path {
        self.scratch.dir()
    }

    /// Reports each process that exits, and returns when none is left. One exit does not end the
    /// run, because a user may stop a process to see its diagnosis.
    pub fn wait(mut self, out: &mut dyn Write) {
        poll::repeat_while(|| {
            self.processes.retain_mut(|process| {
                let Some(status) = process.exit_status() else { return true };
                let log = process.log_path().display();
                drop(writeln!(out, "{} exited ({status}); see {log}", process.name()));
                false
            });
            !self.processes.is_empty()
        });
    }
}

#[derive(Debug)]
pub struct Failure {
    /// Heading of the section that failed. Empty if the run failed before the first section.
    pub section: String,
    pub reason: String,
    /// Path of the preserved log directory, which the caller must remove.
    pub logs: Option<PathBuf>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { section, reason, .. } = self;
        if section.is_empty() {
            write!(f, "{reason}")
        } else {
            write!(f, "stopped at \"{section}\": {reason}")
        }
    }
}

impl std::error::Error for Failure {}

/// Runs the walkthrough and writes a transcript to `out`. All background processes are killed on
/// return, unless the run succeeds and `keep_running` is set. Skips the calling test if a command
/// needs a program that is not installed.
pub fn run(settings: &Settings, out: &mut dyn Write) -> Result<Outcome, Failure> {
    let setup_failure = |reason: String| Failure { section: String::new(), reason, logs: None };
    let page = page::parse(&settings.page).map_err(setup_failure)?;
    for step in &page.steps {
        if let Action::Process { text, .. } | Action::Command { text, .. } = &step.action {
            prerequisite::programs_in(text);
        }
    }
    let mut runner = Runner::prepare(settings, &page, out).map_err(setup_failure)?;
    let listing = runner.names.summary();
    runner.print(&listing);
    let mut section = "";
    for step in &page.steps {
        if step.section != section {
            section = &step.section;
            runner.print(&format!("\n### {section}"));
        }
        if let Err(reason) = runner.run_step(step) {
            let reason = format!("line {}: {reason}{}", step.line, runner.preserve_and_tail_logs());
            let logs = Some(runner.scratch.dir().to_path_buf());
            return Err(Failure { section: section.to_owned(), reason, logs });
        }
    }
    let commands = runner.commands;
    Ok(Outcome { commands, running: settings.keep_running.then(|| runner.leave_running()) })
}

struct Runner<'a> {
    settings: &'a Settings,
    page: &'a Page,
    names: NameMap,
    shell: Shell,
    processes: Vec<Process>,
    scratch: Scratch,
    commands: usize,
    out: &'a mut dyn Write,
}

impl<'a> Runner<'a> {
    fn prepare(
        settings: &'a Settings,
        page: &'a Page,
        out: &'a mut dyn Write,
    ) -> Result<Self, String> {
        let scratch = Scratch::new("walkthrough")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let programs = scratch.path("bin");
        create_bin_dir(&programs, settings).map_err(|e| format!("{}: {e}", programs.display()))?;
        let shell = Shell::new(scratch.dir(), &programs)?;
        let names = NameMap::generate(page, settings.seed);
        Ok(Self { settings, page, names, shell, processes: Vec::new(), scratch, commands: 0, out })
    }

    /// Writes a transcript line, ignoring errors such as a closed pipe.
    fn print(&mut self, text: &str) {
        drop(writeln!(self.out, "{text}"));
    }

    fn run_step(&mut self, step: &Step) -> Result<(), String> {
        match &step.action {
            Action::File { name, text } => {
                let text = self.names.replace(text);
                self.print(&format!("\n{name}:\n{}", indent(&text)));
                self.scratch.write(name, &text).map(drop).map_err(|e| format!("{name}: {e}"))
            }
            Action::Process { terminal, text, name } => self.start_process(terminal, text, name),
            Action::Command { terminal, text, expectation } => {
                self.run_command(terminal, text, expectation)
            }
        }
    }

    fn environment(&self, terminal: &str) -> Vec<(String, String)> {
        let mut env = self.names.environment(self.page, terminal);
        env.extend(self.settings.env.iter().cloned());
        env
    }

    fn start_process(&mut self, terminal: &str, text: &str, name: &str) -> Result<(), String> {
        let text = self.names.replace(text);
        self.print(&format!("\n{terminal}$ {text} &"));
        let command = self.shell.command(&format!("exec {text}"), &self.environment(terminal));
        let process = self
            .scratch
            .spawn(name, command)
            .map_err(|e| format!("cannot start the process: {e}"))?;
        self.processes.push(process);
        self.commands += 1;
        Ok(())
    }

    fn run_command(
        &mut self,
        terminal: &str,
        text: &str,
        expectation: &Expectation,
    ) -> Result<(), String> {
        let text = self.names.replace(text.trim());
        self.print(&format!("\n{terminal}$ {text}"));
        let env = self.environment(terminal);
        let mut last = Output::default();
        let retry_timeout = expectation.retry_timeout.unwrap_or_default();
        let verdict = poll::until(retry_timeout, || {
            if let Some(reason) = self.describe_exited_process() {
                // Retrying the command cannot help once a background process has exited.
                return Ok(Err(reason));
            }
            last = self.shell.run(&text, &env)?;
            expectation.check(&last, |text| self.names.replace(text)).map(Ok)
        });
        self.commands += 1;
        self.print(&truncate_lines(&last.stdout));
        if !last.stderr.trim().is_empty() {
            self.print(&truncate_lines(&last.stderr));
        }
        match (verdict, expectation.retry_timeout) {
            (Ok(outcome), _) => outcome,
            (Err(reason), None) => Err(reason),
            (Err(reason), Some(retry_timeout)) => {
                Err(format!("{reason} (within {} s)", retry_timeout.as_secs()))
            }
        }
    }

    fn describe_exited_process(&mut self) -> Option<String> {
        let exited = self
            .processes
            .iter_mut()
            .find_map(|process| Some((process.exit_status()?, process.name().to_owned())));
        exited.map(|(status, name)| format!("{name} exited ({status})"))
    }

    /// Preserves the run's directory and returns the last lines of each process log, for use in a
    /// failure message.
    fn preserve_and_tail_logs(&mut self) -> String {
        let mut text = String::new();
        for process in &self.processes {
            let log = process.log();
            if !log.trim().is_empty() {
                text.push_str(&format!(
                    "\n--- {}\n{}",
                    process.log_path().display(),
                    log::tail(&log, 12)
                ));
            }
        }
        drop(self.scratch.keep_dir());
        format!("{text}\n(all logs are kept in {})", self.scratch.dir().display())
    }

    fn leave_running(mut self) -> Running {
        let mut lines = vec!["\nThe clusters are still running.".to_owned()];
        for (terminal, name, value) in &self.page.env {
            let value = self.names.replace(value);
            lines.push(format!("{terminal}: export {name}={value}"));
            if name == "CONSUL_HTTP_ADDR" {
                lines.push(format!("{terminal}: web UI at http://{value}/ui/"));
            }
        }
        lines.push(format!("the binary: export PATH={}:$PATH", self.scratch.path("bin").display()));
        lines.push(format!("logs and data: {}", self.scratch.dir().display()));
        self.print(&lines.join("\n"));
        Running { processes: self.processes, scratch: self.scratch }
    }
}

/// Creates a directory with a `consul` symlink, and wrapper scripts for `serve-http` and `envoy`.
fn create_bin_dir(dir: &Path, settings: &Settings) -> std::io::Result<()> {
    std::fs::create_dir(dir)?;
    symlink(&settings.consul, dir.join("consul"))?;
    let wrap = |name: &str, command: &str| {
        std::fs::write(dir.join(name), format!("#!/bin/sh\nexec {command} \"$@\"\n"))?;
        std::fs::set_permissions(dir.join(name), std::fs::Permissions::from_mode(0o755))
    };
    if let Some(envoy) = &settings.envoy {
        let options = "--concurrency 1 --file-flush-interval-msec 100";
        wrap("envoy", &format!("'{}' {options}", envoy.display()))?;
    }
    wrap("serve-http", &settings.serve_http)
}

fn indent(text: &str) -> String {
    let lines: Vec<String> = text.trim_end().lines().map(|line| format!("    {line}")).collect();
    lines.join("\n")
}

/// Truncates each line of `text` to `MAX_LINE_WIDTH` characters.
fn truncate_lines(text: &str) -> String {
    const MAX_LINE_WIDTH: usize = 400;
    let truncate_line = |line: &str| match line.char_indices().nth(MAX_LINE_WIDTH) {
        Some((offset, _)) => format!("{} … ({} bytes more)", &line[..offset], line.len() - offset),
        None => line.to_owned(),
    };
    text.trim_end().lines().map(truncate_line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(page: &str) -> Settings {
        Settings {
            page: page.to_owned(),
            consul: PathBuf::from("/bin/echo"),
            serve_http: "true".to_owned(),
            envoy: None,
            seed: 1,
            env: Vec::new(),
            keep_running: false,
        }
    }

    fn run_page(page: &str) -> (Result<Outcome, Failure>, String) {
        let mut out = Vec::new();
        let outcome = run(&settings(page), &mut out);
        if let Err(Failure { logs: Some(logs), .. }) = &outcome {
            std::fs::remove_dir_all(logs).unwrap();
        }
        (outcome, String::from_utf8_lossy(&out).into_owned())
    }

    #[test]
    fn runs_commands_with_randomized_names_and_prints_output() {
        let page = "<!-- randomize: x -->\n## One\n**Terminal 1**\n```sh\nconsul hello x\n```\n```text\nhello x\n```\n\
            **`f`**\n```hcl\nname = \"x\"\n```\n**Terminal 2**\n```sh\ncat f; serve-http 1\n```\n```text\nname = \"x\"\n```\n";
        let (outcome, printed) = run_page(page);
        assert_eq!(outcome.unwrap().commands, 2, "{printed}");
        let name = NameMap::generate(&page::parse(page).unwrap(), 1).replace("x");
        assert!(
            printed.contains(&format!("Terminal 1$ consul hello {name}\nhello {name}\n")),
            "{printed}"
        );
        assert!(printed.contains("### One"));
    }

    #[test]
    fn unmet_expectation_fails_and_names_section() {
        let step = |section: &str, command: &str, output: &str| {
            format!("## {section}\n**Terminal 1**\n```sh\n{command}\n```\n```text\n{output}\n```\n")
        };
        let [good, never] = [step("Good", "consul x", "x"), step("Never", "touch never", "")];
        let (outcome, printed) =
            run_page(&(good.clone() + &step("Bad", "echo y; exit 3", "y") + &never));
        let failure = outcome.unwrap_err();
        assert_eq!(failure.section, "Bad");
        assert!(failure.to_string().contains("line 11: expected exit code 0, got 3"), "{failure}");
        assert!(printed.contains('y') && !printed.contains("Never"), "{printed}");
        let failure = run_page(&(good + &step("Bad", "echo y", "z"))).0.unwrap_err();
        assert!(
            failure.to_string().contains("line 11: the page shows different output:\nz"),
            "{failure}"
        );
    }

    #[test]
    fn exited_background_process_fails_the_run() {
        let page = "**Terminal 1**\n```sh\nsh -c 'echo last words' > a.log 2>&1 &\n```\n\
            **Terminal 1**\n```sh\nfalse\n```\n<!-- expect within 30s\nexit 0\n-->\n";
        let failure = run_page(page).0.unwrap_err();
        assert!(failure.reason.contains("a exited"), "{failure}");
        assert!(failure.reason.contains("last words"), "{failure}");
    }

    #[test]
    fn kills_background_processes_on_return() {
        let page = "**Terminal 1**\n```sh\nsh -c 'echo $$; cat /dev/zero > /dev/null' > a.log 2>&1 &\n```\n\
            **Terminal 1**\n```sh\ncat a.log\n```\n<!-- expect within 30s\nlacks x\nrow *\n-->\n";
        let (outcome, printed) = run_page(page);
        outcome.unwrap();
        let id: u32 = printed.lines().rev().find_map(|line| line.trim().parse().ok()).unwrap();
        assert!(!Path::new(&format!("/proc/{id}")).exists());
    }

    #[test]
    fn kept_run_reports_a_process_that_exits() {
        let page = "**Terminal 1**\n```sh\nfalse > a.log 2>&1 &\n```\n";
        let mut out = Vec::new();
        let outcome = run(&Settings { keep_running: true, ..settings(page) }, &mut out).unwrap();
        outcome.running.unwrap().wait(&mut out);
        assert!(String::from_utf8_lossy(&out).contains("a exited (exit status: 1)"));
    }

    #[test]
    fn long_lines_are_clipped() {
        let long = "x".repeat(1000);
        assert!(truncate_lines(&long).ends_with("… (600 bytes more)"));
        assert_eq!(truncate_lines("short\n"), "short");
    }
}
