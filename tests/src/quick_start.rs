//! Runs the commands of the quick start as written, for its tests and its benchmark.
//!
//! Each line of an `sh` block ends with a comment that names its hosts. Placeholders such as
//! `SERVER_TOKEN` are replaced with the output of earlier commands, as the reader would do.

use std::collections::BTreeMap;

use crate::hosts::{Host, Network, Output, TIMEOUT};
use crate::{poll, project};

pub const PAGE: &str = "docs/start/quick-start.md";

/// Port of the example application.
const APPLICATION_PORT: u16 = 9001;

/// The command that starts the example application, and its replacement on a host without systemd.
const APPLICATION: [&str; 2] = [
    "systemctl enable --now consul-example",
    r#"python3 -m http.server 9001 -b 127.0.0.1 -d "$(mktemp -d)""#,
];

/// A command and the host that runs it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub host: String,
    /// The command without `sudo`, which only hosts with the package and systemd need.
    pub line: String,
    pub uses_sudo: bool,
}

/// Returns the commands under a second-level heading of a page.
pub fn steps(page: &str, heading: &str) -> Vec<Step> {
    let text = std::fs::read_to_string(project::path(page)).unwrap();
    let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
    let section = section.unwrap_or_else(|| panic!("{page} has no section {heading:?}"));
    let blocks = section.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let mut steps = Vec::new();
    for line in blocks.flat_map(str::lines) {
        let (line, hosts) = line.split_once(" # ").unwrap_or_else(|| panic!("no host: {line}"));
        // `sudo -E` follows the variables that it passes on.
        let without_sudo = line.replacen("sudo -E ", "", 1).replacen("sudo ", "", 1);
        let step = |host: &str| Step {
            host: host.to_owned(),
            line: without_sudo.trim().to_owned(),
            uses_sudo: without_sudo != line,
        };
        steps.extend(hosts.split(", ").map(step));
    }
    assert!(!steps.is_empty(), "{page} has no commands under {heading:?}");
    steps
}

/// Returns the commands from empty hosts to the first call.
pub fn main_steps() -> Vec<Step> {
    let headings = ["Create the clusters", "Start an application", "Connect the services"];
    headings.iter().flat_map(|heading| steps(PAGE, heading)).collect()
}

/// The hosts of the quick start, and the tokens that its commands have printed.
#[derive(Debug)]
pub struct QuickStart {
    pub hosts: Vec<Host>,
    /// Values by placeholder.
    pub tokens: BTreeMap<String, String>,
}

impl QuickStart {
    pub fn new(network: &Network) -> Self {
        let hosts = network.hosts(["east-1", "east-2", "east-3", "east-4", "west-1", "west-2"]);
        Self { hosts: hosts.into(), tokens: BTreeMap::new() }
    }

    pub fn host(&self, name: &str) -> &Host {
        let host = self.hosts.iter().find(|host| host.name == name);
        host.unwrap_or_else(|| panic!("the quick start has no host {name}"))
    }

    /// Runs each command once the previous one is ready. Only `curl` is retried.
    pub fn run(&mut self, steps: &[Step]) {
        for step in steps {
            let host = self.host(&step.host);
            let line = self.expand(&step.line);
            if line.starts_with("curl") {
                host.eventually(&line, "Directory listing");
                continue;
            }
            if line == APPLICATION[0] {
                let page = std::fs::read_to_string(project::path(PAGE)).unwrap();
                assert!(page.contains(APPLICATION[1]), "{PAGE} has another replacement");
                host.start(APPLICATION[1]);
                poll::until(TIMEOUT, || host.get(APPLICATION_PORT, "/")).unwrap();
                continue;
            }
            let job = host.start(&line);
            let foreground = ["cluster init", "cluster join", "connect install"];
            if !foreground.iter().any(|command| line.contains(command)) {
                job.wait();
            }
            self.record_tokens(step, &job.wait_ready());
        }
    }

    /// Replaces the placeholders in a command.
    pub fn expand(&self, line: &str) -> String {
        self.tokens.iter().fold(line.to_owned(), |line, (name, token)| line.replace(name, token))
    }

    fn record_tokens(&mut self, step: &Step, output: &Output) {
        if step.line.contains("generate-token") {
            self.tokens.insert("PEERING_TOKEN".to_owned(), output.stdout.trim().to_owned());
        }
        // The clients' token is printed last, after the servers' token if there is one.
        let cluster = step.host.split('-').next().unwrap_or_default().to_uppercase();
        let names = [format!("{cluster}_TOKEN"), "SERVER_TOKEN".to_owned()];
        self.tokens.extend(names.into_iter().zip(output.join_tokens().into_iter().rev()));
    }
}
