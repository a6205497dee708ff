//! The upgrade guide's procedure and both of its rollbacks, as printed.
//!
//! Each command of the page ends with a comment that names its hosts. These hosts have no systemd,
//! so the page's replacements for that case apply.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use product_tests::binary::{self, Build};
use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host, Network};
use product_tests::project;

const PAGE: &str = "docs/operations/upgrade.md";
const SERVERS: usize = 3;
/// Paths under systemd, and their replacements.
const PATHS: [(&str, &str); 2] =
    [("/etc/consul.d", "~/.config/consul/consul.d"), ("/opt/consul", "~/.local/share/consul")];
const RELEASE_STEP: &str = "\n8. ";
const APPLY_VERSION: &str = "consul info | grep -w apply_version";

/// Returns the text from a heading to the next one.
fn section(heading: &str) -> String {
    let page = std::fs::read_to_string(project::path(PAGE)).unwrap();
    assert!(PATHS.iter().all(|(_, replacement)| page.contains(replacement)));
    let (_, rest) = page.split_once(&format!("# {heading}\n")).unwrap();
    rest.split("\n#").next().unwrap().to_owned()
}

/// Returns the procedure before the hold is released, and from there on.
fn procedure() -> (String, String) {
    let text = section("Procedure");
    let (held, released) = text.split_once(RELEASE_STEP).unwrap();
    (held.to_owned(), released.to_owned())
}

/// Three servers and a client, and the values that the reader of the page would note.
struct Cluster {
    hosts: [Host; 4],
    placeholders: BTreeMap<&'static str, String>,
}

impl Cluster {
    /// Sets up a cluster of the last release, in which the client runs `api`.
    fn start(network: &Network) -> Self {
        let hosts = network.hosts(["s1", "s2", "s3", "c1"]);
        hosts.iter().for_each(|host| host.use_binary(&binary::last_release()));
        let tokens = hosts[0].init("-servers 3 -service api").join_tokens();
        for (host, token) in hosts[1..].iter().zip([0, 0, 1]) {
            host.join(&tokens[token]);
        }
        let cluster = Self { hosts, placeholders: BTreeMap::new() };
        cluster.wait_until_healthy();
        cluster.hosts[3].serve(9001);
        cluster.run_api();
        cluster.first().ok("consul kv put before-upgrade yes");
        cluster
    }

    const fn first(&self) -> &Host {
        &self.hosts[0]
    }

    fn run_api(&self) {
        self.hosts[3].start("consul connect run api -port 9001").wait_ready();
    }

    fn wait_until_healthy(&self) {
        let state = "consul operator autopilot state | tr -s ' \\n' ' '";
        self.first().eventually(state, "Healthy: true Failure Tolerance: 1");
    }

    /// Runs the commands in `text`. `release` is the binary that they install.
    fn follow(&mut self, text: &str, release: &Path) {
        let blocks = text.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let lines: Vec<&str> = blocks.flat_map(|block| block.trim().lines()).collect();
        assert!(!lines.is_empty(), "no commands in {text}");
        for line in lines {
            let (commands, hosts) = line.rsplit_once(" # ").unwrap();
            let hosts = match hosts {
                "first server" => 0..1,
                "other servers" => 1..SERVERS,
                "every server" => 0..SERVERS,
                "every client" => SERVERS..self.hosts.len(),
                "every host" => 0..self.hosts.len(),
                other => panic!("unknown hosts: {other}"),
            };
            // The first server has led since `init`, and followers go first.
            for index in hosts.rev() {
                for command in commands.trim().split(" && ") {
                    self.run(index, &self.expand(command), release);
                }
            }
        }
    }

    fn expand(&self, command: &str) -> String {
        let line = command.replace("sudo -u consul ", "").replace("sudo ", "");
        let values = self.placeholders.iter().map(|(name, value)| (*name, value.as_str()));
        values.chain(PATHS).fold(line, |line, (from, to)| line.replace(from, to))
    }

    fn run(&mut self, index: usize, line: &str, release: &Path) {
        let host = &self.hosts[index];
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["install", "consul", target] => {
                let name =
                    target.rsplit('/').next().filter(|it| !it.is_empty()).unwrap_or("consul");
                // The first directory of `PATH` belongs to this host.
                host.ok(&format!("ln -sf {} ${{PATH%%:*}}/{name}", release.display()));
            }
            ["systemctl", "stop", "consul"] => stop(host),
            ["systemctl", "restart", "consul"] => {
                stop(host);
                host.join("");
                self.wait_until_healthy();
            }
            // Proxies in the foreground have no units, and agents no journal.
            ["systemctl", "reload", ..] | ["journalctl", ..] => {}
            ["consul", "cluster", "init" | "join", ..] => {
                let tokens = host.start(line).wait_ready().join_tokens();
                self.placeholders.extend(["SERVER_TOKEN", "CLIENT_TOKEN"].into_iter().zip(tokens));
            }
            ["consul", .., "doctor"] => drop(host.eventually(line, "")),
            ["find", ..] => {
                for path in host.ok(line).lines().map(Path::new) {
                    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
                    assert!(host.log().contains(path.to_str().unwrap()), "the path is not logged");
                    std::fs::copy(path, self.first().home.join("rollback.snap")).unwrap();
                }
            }
            _ if line == APPLY_VERSION => {
                let version = host.ok(line).split_whitespace().last().unwrap().to_owned();
                self.placeholders.insert("NUMBER", version);
            }
            _ => drop(host.ok(line)),
        }
    }

    /// Follows the procedure up to its last step, and writes with the new release.
    fn upgrade_with_hold(&mut self) {
        self.follow(&procedure().0, &this_build());
        self.assert_agents_run(&this_build());
        let version = &self.placeholders["NUMBER"];
        let summary =
            format!("raft_max_apply_version holds the apply version at {version} on s1, s2, s3");
        self.first().wait_for_finding(DOCTOR, 0, "version.held", &summary);
        self.first().ok("consul kv put while-held yes");
        self.first().ok("consul intention create -allow web api");
        assert_eq!(self.count_upgrade_backups(), 0);
    }

    fn count_upgrade_backups(&self) -> usize {
        let list = "find .local/share/consul -name 'before-upgrade-*'";
        self.hosts.iter().map(|host| host.ok(list).lines().count()).sum()
    }

    #[track_caller]
    fn assert_agents_run(&self, release: &Path) {
        for host in &self.hosts {
            let jobs = host.jobs();
            let agent = jobs.iter().rfind(|job| job.line().starts_with("consul cluster")).unwrap();
            let running = std::fs::read_link(format!("/proc/{}/exe", agent.process().id()));
            assert_eq!(running.unwrap(), release.canonicalize().unwrap(), "{}", host.name);
        }
    }

    /// Checks that the last release has the data from both releases, and works.
    fn assert_rolled_back(&self) {
        self.assert_agents_run(&binary::last_release());
        self.wait_until_healthy();
        let server = self.first();
        server.ok("consul kv put after-rollback yes");
        assert_eq!(
            server.ok("consul kv get -keys"),
            "after-rollback\nbefore-upgrade\nwhile-held\n"
        );
        assert_eq!(server.ok("consul intention check web api"), "Allowed\n");
        server.eventually("consul catalog nodes -service api", "c1");
        server.eventually("consul operator raft compare", "");
        server.eventually(DOCTOR, "");
    }
}

/// Stops a host's agent with Ctrl-C.
fn stop(host: &Host) {
    let jobs = host.jobs();
    jobs.iter().rfind(|job| job.line().starts_with("consul cluster")).unwrap().interrupt();
}

fn this_build() -> PathBuf {
    binary::path(Build::Plain).unwrap()
}

#[test]
#[ignore = "release: upgrade"]
fn rollback_with_the_version_held_loses_nothing() {
    hosts::test(|network| {
        let mut cluster = Cluster::start(network);
        cluster.upgrade_with_hold();
        cluster.follow(&section("While the version is held"), &binary::last_release());
        cluster.assert_rolled_back();
    });
}

#[test]
#[ignore = "release: upgrade"]
fn rollback_after_the_version_rose_restores_the_backup_of_the_leader() {
    hosts::test(|network| {
        let mut cluster = Cluster::start(network);
        cluster.upgrade_with_hold();
        cluster.follow(&procedure().1, &this_build());
        let held = &cluster.placeholders["NUMBER"];
        cluster.first().eventually(&format!("{APPLY_VERSION} | grep -vw {held}"), "");
        cluster.first().eventually(&format!("{DOCTOR} >report && ! grep version.held report"), "");
        assert_eq!(cluster.count_upgrade_backups(), 1);
        cluster.first().ok("consul kv put lost yes");

        cluster.follow(&section("After the version rose"), &binary::last_release());
        let client = &cluster.hosts[3];
        client.jobs().iter().find(|job| job.line().contains("connect run")).unwrap().interrupt();
        cluster.run_api();
        cluster.assert_rolled_back();
    });
}

#[test]
fn held_version_is_named_and_rises_although_its_backup_fails() {
    hosts::test(|network| {
        let [leader, follower] = network.hosts(["s1", "s2"]);
        let restart_with = |host: &Host, hcl: &str| {
            stop(host);
            host.extra_hcl(hcl);
            host.join("");
        };
        // The follower stays a non-voter, so that the leader never changes.
        let settings = "autopilot { server_stabilization_time = \"1h\" }\n";
        let hold = "raft_max_apply_version = 9\n";
        leader.extra_hcl(&format!("{settings}{hold}"));
        follower.extra_hcl(hold);
        follower.join(&leader.init("-servers 2").join_tokens()[0]);
        leader.eventually("consul operator raft list-peers", "s2");
        leader.wait_for_finding(DOCTOR, 0, "version.held", "at 9 on s1, s2");
        leader.fails("find .local -name 'before-upgrade-*' | grep .");

        leader.write("file", "");
        let directory = leader.home.join("file/backups");
        restart_with(&leader, &format!("{settings}backup {{ directory = {directory:?} }}"));
        let policy = r#"consul acl policy create -partition team -name wide -rules 'namespace_prefix "" { key_prefix "" { policy = "read" } }'"#;
        leader.ok("consul partition create -name team");
        leader.eventually_exits(
            &format!("{policy} 2>&1"),
            1,
            r#"remove raft_max_apply_version on "s2""#,
        );

        restart_with(&follower, "");
        leader.wait_for_finding(
            DOCTOR,
            0,
            "backup.before-upgrade",
            "file/backups: Not a directory",
        );
        leader.eventually(policy, "wide");
    });
}
