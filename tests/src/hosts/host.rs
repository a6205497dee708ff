//! One host: its namespaces, home directory, commands and packet filter.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::job::{Job, Output, TIMEOUT};
use crate::http::{self, HttpReply};
use crate::process::Process;
use crate::scratch::Scratch;
use crate::{log, namespace, poll, prerequisite, serve_http};

/// Script of the process that keeps a host's namespaces alive. It hides the directories through
/// which a command could reach the machine's systemd or an installed agent.
const BOOT_SCRIPT: &str = r#"
for dir in /run/systemd /run/dbus /etc/systemd /etc/consul.d /opt/consul; do
  [ ! -d $dir ] || mount -t tmpfs hidden $dir
done
hostname "$0"
ip link set lo up
echo booted
exec sleep infinity
"#;

/// A host. Dropping it kills its processes.
#[derive(Debug)]
pub struct Host {
    pub name: String,
    /// Address of the interface `eth0`.
    pub address: Ipv4Addr,
    /// Home and working directory of every command.
    pub home: PathBuf,
    scratch: Scratch,
    holder: Process,
    jobs: Mutex<Vec<Job>>,
}

impl Host {
    pub(super) fn create(scratch: &Scratch, name: &str, address: Ipv4Addr) -> Self {
        prerequisite::program("hostname");
        let number = address.octets()[3];
        let home = scratch.path(&format!("home{number}"));
        fs::create_dir(&home).unwrap();
        let mut command = Command::new("unshare");
        command.args(["--net", "--uts", "--mount", "sh", "-ec", BOOT_SCRIPT, name]);
        let mut holder = scratch.spawn(&format!("boot{number}"), command).unwrap();
        poll::repeat_while(|| holder.exit_status().is_none() && !holder.log().contains("booted"));
        assert!(holder.log().contains("booted"), "cannot create {name}: {}", holder.log());
        fs::remove_file(holder.log_path()).unwrap();
        let scratch = scratch.clone();
        let host =
            Self { name: name.to_owned(), address, home, scratch, holder, jobs: Mutex::default() };
        host.add_interface("eth0", &format!("{address}/24"));
        host
    }

    /// Connects another interface, with an address such as `192.168.0.1/24`, to the network.
    pub fn add_interface(&self, name: &str, cidr: &str) {
        let port = format!("h{}{name}", self.address.octets()[3]);
        let pid = self.holder.id();
        namespace::shell(&format!(
            "ip link add name {port} type veth peer name {name} netns {pid}
             ip link set dev {port} master lan up"
        ));
        self.ok(&format!("ip address add {cidr} dev {name} && ip link set dev {name} up"));
    }

    /// Returns the command that runs a shell line on this host.
    pub fn command(&self, line: &str) -> Command {
        prerequisite::programs_in(line);
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("nsenter");
        command.args(["--net", "--uts", "--mount", "--target", &self.holder.id().to_string()]);
        // Bash replaces itself with a simple command, so that signals reach the command.
        command.args(["env", "-C"]).arg(&self.home).args(["bash", "--norc", "-c", line]);
        command.env_clear().env("HOME", &self.home);
        let shared = self.scratch.path("bin");
        command.env("PATH", format!("{}:{}:{path}", self.bin_dir().display(), shared.display()));
        command
    }

    /// Makes `consul` another binary than the one under test, on this host only.
    pub fn use_binary(&self, consul: &Path) {
        fs::create_dir(self.bin_dir()).unwrap();
        std::os::unix::fs::symlink(consul, self.bin_dir().join("consul")).unwrap();
    }

    fn bin_dir(&self) -> PathBuf {
        self.home.with_extension("bin")
    }

    /// Starts a shell line and returns at once.
    pub fn start(&self, line: &str) -> Job {
        let job = self.spawn(line);
        self.jobs.lock().unwrap().push(job.clone());
        job
    }

    fn spawn(&self, line: &str) -> Job {
        static NEXT_JOB: AtomicUsize = AtomicUsize::new(0);
        prerequisite::programs_in(line);
        let name = format!("{}-{:04}", self.name, NEXT_JOB.fetch_add(1, Ordering::Relaxed));
        let stdout = self.scratch.path(&format!("{name}.out"));
        let mut command =
            self.command(&format!(r#"exec bash --norc -c "$0" >'{}'"#, stdout.display()));
        command.arg(line);
        let process = self.scratch.spawn(&name, command).unwrap();
        Job { line: line.to_owned(), stdout, process: Arc::new(Mutex::new(process)) }
    }

    /// Returns the commands that [`Host::start`] has started, oldest first.
    pub fn jobs(&self) -> Vec<Job> {
        self.jobs.lock().unwrap().clone()
    }

    /// Returns the standard error of all [`Host::jobs`], and the logs of their children.
    pub fn log(&self) -> String {
        let files = log_files(&self.home).map(|path| log::read(&path));
        self.jobs().iter().map(|job| job.output().stderr).chain(files).collect()
    }

    /// Runs a shell line until it exits.
    #[track_caller]
    pub fn run(&self, line: &str) -> Output {
        let job = self.spawn(line);
        let output = job.wait();
        drop(fs::remove_file(&job.stdout));
        drop(fs::remove_file(job.process().log_path()));
        output
    }

    /// Runs a line that must succeed, and returns its standard output.
    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(output.code, Some(0), "`{line}` on {}:\n{}", self.name, output.text());
        output.stdout
    }

    /// Runs a line that must fail, and returns both streams.
    #[track_caller]
    pub fn fails(&self, line: &str) -> String {
        let output = self.run(line);
        assert_ne!(output.code, Some(0), "`{line}` on {}:\n{}", self.name, output.text());
        output.text()
    }

    /// Repeats a line until it succeeds and its standard output contains `text`.
    #[track_caller]
    pub fn eventually(&self, line: &str, text: &str) -> String {
        self.eventually_exits(line, 0, text)
    }

    /// Repeats a line until it exits with `exit_code` and its standard output contains `text`.
    #[track_caller]
    pub fn eventually_exits(&self, line: &str, exit_code: i32, text: &str) -> String {
        self.eventually_inspecting(line, exit_code, text, |_| {})
    }

    /// Like [`Self::eventually_exits`], and passes the output of every attempt to `inspect`, which
    /// can check that something never appears.
    #[track_caller]
    pub fn eventually_inspecting(
        &self,
        line: &str,
        exit_code: i32,
        text: &str,
        mut inspect: impl FnMut(String),
    ) -> String {
        let outcome = poll::until(TIMEOUT, || {
            let output = self.run(line);
            inspect(output.text());
            let is_expected = output.code == Some(exit_code) && output.stdout.contains(text);
            if is_expected { Ok(output.stdout) } else { Err(output) }
        });
        match outcome {
            Ok(stdout) => stdout,
            Err(last) => panic!(
                "`{line}` on {} never printed {text:?} with exit code {exit_code}, found {:?}:\n{}",
                self.name,
                last.code,
                last.text()
            ),
        }
    }

    /// Starts `consul cluster init` and waits for its report.
    #[track_caller]
    pub fn init(&self, arguments: &str) -> Output {
        self.start(&format!("consul cluster init {arguments}")).wait_ready()
    }

    /// Starts `consul cluster join` and waits for its report.
    #[track_caller]
    pub fn join(&self, arguments: &str) -> Output {
        self.start(&format!("consul cluster join {arguments}")).wait_ready()
    }

    /// Kills every process with SIGKILL. The host keeps its files, and can start commands again.
    pub fn kill(&self) {
        let mut killed = Vec::new();
        poll::repeat_while(|| {
            let pids = self.process_ids();
            // Stop all of them first, so that none reacts to the end of another.
            for signal in [Signal::STOP, Signal::KILL] {
                for &pid in &pids {
                    let _ = kill_process(pid, signal);
                }
            }
            killed.extend(pids.iter().map(|pid| format!("/proc/{}/task", pid.as_raw_nonzero())));
            // Ports and file locks are released only when a process's last thread has ended.
            let has_threads = |dir: &String| fs::read_dir(dir).is_ok_and(|all| all.count() > 1);
            !pids.is_empty() || killed.iter().any(has_threads)
        });
    }

    /// Sends a signal, such as `STOP`, to the host's built-in sidecars and gateways.
    #[track_caller]
    pub fn signal_proxies(&self, signal: &str) {
        let is_proxy = |pid: &String| {
            let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            arguments.split('\0').nth(1) == Some("connect")
        };
        let pids = self.process_ids().into_iter().map(|pid| pid.as_raw_nonzero().to_string());
        let proxies: Vec<_> = pids.filter(is_proxy).collect();
        assert!(!proxies.is_empty(), "{} runs no proxy", self.name);
        namespace::shell(&format!("kill -{signal} {}", proxies.join(" ")));
    }

    /// Lists the host's processes, except the one that keeps its namespaces alive.
    fn process_ids(&self) -> Vec<Pid> {
        let namespace = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/uts")).ok();
        let Some(own) = namespace(self.holder.id()) else { return Vec::new() };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok())
            .filter(|&pid| pid != self.holder.id() && namespace(pid).as_ref() == Some(&own))
            .filter_map(|pid| Pid::from_raw(pid.try_into().ok()?))
            .collect()
    }

    /// Writes a file, relative to the home directory, and creates its parent directories.
    pub fn write(&self, path: impl AsRef<Path>, text: &str) -> PathBuf {
        let path = self.home.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    /// Returns the agent's configuration directory.
    pub fn config_dir(&self) -> PathBuf {
        self.home.join(".config/consul/consul.d")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.join(".local/share/consul")
    }

    /// Sets HCL that overrides the generated configuration from the agent's next start.
    pub fn extra_hcl(&self, hcl: &str) {
        self.write(self.config_dir().join("zz-extra.hcl"), hcl);
    }

    /// Drops TCP and UDP packets from other hosts to `port`.
    pub fn block_port(&self, port: u16) {
        for protocol in ["tcp", "udp"] {
            self.iptables(&format!("-A INPUT ! -i lo -p {protocol} --dport {port} -j DROP"));
        }
    }

    pub fn unblock_all(&self) {
        self.iptables("-F");
    }

    /// Replaces all rules of the packet filter at once. Each rule starts with `-A`.
    #[track_caller]
    pub fn replace_filter(&self, rules: &[String]) {
        // Skips the test if there is no packet filter.
        self.iptables("-S");
        self.write("filter.rules", &format!("*filter\n{}\nCOMMIT\n", rules.join("\n")));
        self.ok("XTABLES_LOCKFILE=.xtables.lock iptables-restore <filter.rules");
    }

    /// Runs `iptables`, and skips the test if the kernel does not offer it in this namespace.
    #[track_caller]
    pub fn iptables(&self, arguments: &str) -> String {
        const IPTABLES: &str = "XTABLES_LOCKFILE=.xtables.lock iptables";
        static FILTER: OnceLock<Output> = OnceLock::new();
        static NAT: OnceLock<Output> = OnceLock::new();
        let (probe, table) =
            if arguments.starts_with("-t nat") { (&NAT, "nat") } else { (&FILTER, "filter") };
        let probe = probe.get_or_init(|| self.run(&format!("{IPTABLES} -t {table} -S")));
        if probe.code != Some(0) {
            project::skip(&format!("iptables does not work in a namespace: {}", probe.stderr));
        }
        self.ok(&format!("{IPTABLES} {arguments}"))
    }

    /// Calls `body` on a thread in the host's network. Its sockets stay in that network.
    pub fn inside<T: Send>(&self, body: impl FnOnce() -> T + Send) -> T {
        let network = File::open(format!("/proc/{}/ns/net", self.holder.id())).unwrap();
        let enter = || {
            move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            body()
        };
        let outcome = std::thread::scope(|scope| scope.spawn(enter).join());
        outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }

    /// Opens a TCP connection from this host, with a timeout of two seconds.
    pub fn connect(&self, address: Ipv4Addr, port: u16) -> std::io::Result<TcpStream> {
        self.inside(|| TcpStream::connect_timeout(&(address, port).into(), Duration::from_secs(2)))
    }

    /// Sends a request to the HTTP API of the host's agent.
    pub fn api(
        &self,
        token: Option<&str>,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<HttpReply, String> {
        self.inside(|| http::request_with_token(token, 8500, method, path, body))
    }

    /// Sends a GET request to a loopback port.
    pub fn get(&self, port: u16, path: &str) -> Result<HttpReply, String> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        self.inside(|| http::request_at(address, Duration::from_secs(30), None, "GET", path, ""))
    }

    /// Runs [`serve_http`] on a loopback port until the test ends, also after [`Host::kill`].
    pub fn serve(&self, port: u16) {
        let listener = self.inside(|| TcpListener::bind((Ipv4Addr::LOCALHOST, port))).unwrap();
        std::thread::spawn(move || serve_http::serve(&listener));
    }
}

/// Lists the log files of the agent and the proxies under a home directory.
pub(super) fn log_files(home: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(home.join(".local/state/consul")).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|e| e == "log"))
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill();
    }
}
