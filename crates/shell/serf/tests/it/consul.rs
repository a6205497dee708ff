//! A pool shared with agents of HashiCorp Consul.
//!
//! `CONSUL_ORACLE_SECONDS` sets the time for which the pool is watched for suspicions (20).

use std::{
    fs::{self, File},
    net::SocketAddr,
    process::{Output, Stdio},
    time::Duration,
};

use model::member::MemberStatus::{Alive, Failed, Left};
use serf::{KeyOperation, SerfOptions, Timing};
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::{interval, timeout},
};

use crate::member::{DEADLINE, TestMember, bind, encrypted, key};

struct Consul {
    process: Child,
    dir: TempDir,
    gossip: SocketAddr,
    http: SocketAddr,
}

fn command() -> Command {
    let oracle = project::path_in_variable("CONSUL_ORACLE").expect("CONSUL_ORACLE");
    let mut command = Command::new(oracle);
    command.kill_on_drop(true).stdin(Stdio::null());
    command
}

impl Consul {
    async fn start(name: &str, is_server: bool, is_encrypted: bool) -> Self {
        let sockets = [bind().await, bind().await, bind().await];
        let [gossip, http, rpc] = sockets.map(|(_, tcp)| tcp.local_addr().unwrap());
        let encrypt = if is_encrypted { key(1).expose() } else { String::new() };
        let settings = format!(
            "server = {is_server} bootstrap = {is_server} encrypt = \"{encrypt}\" \
             disable_update_check = true log_level = \"debug\" ports {{ serf_lan = {} http = {} \
             server = {} serf_wan = -1 dns = -1 grpc = -1 grpc_tls = -1 }}",
            gossip.port(),
            http.port(),
            rpc.port()
        );
        let dir = TempDir::new().unwrap();
        let mut agent = command();
        agent.args(["agent", "-bind=127.0.0.1", "-node", name, "-hcl", &settings, "-data-dir"]);
        agent.arg(dir.path()).stdout(File::create(dir.path().join("log")).unwrap());
        let consul = Self { process: agent.spawn().unwrap(), dir, gossip, http };
        consul.wait(&["members"], name).await;
        consul
    }

    async fn run(&self, args: &[&str]) -> Output {
        command().args(args).env("CONSUL_HTTP_ADDR", self.http.to_string()).output().await.unwrap()
    }

    /// Repeats a command until it succeeds and its output has the words of `expected`.
    async fn wait(&self, args: &[&str], expected: &str) {
        let mut attempts = interval(Duration::from_millis(300));
        let polling = async {
            loop {
                attempts.tick().await;
                let output = self.run(args).await;
                let text = String::from_utf8_lossy(&output.stdout);
                let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
                if output.status.success() && words.contains(expected) {
                    return;
                }
            }
        };
        assert!(timeout(DEADLINE, polling).await.is_ok(), "{args:?}: {expected}\n{}", self.log());
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    /// Returns the lines that report a suspicion, or a warning of the gossip libraries.
    fn complaints(&self) -> Vec<String> {
        let is_complaint = |line: &&str| {
            let is_gossip = line.contains("memberlist") || line.contains("serf:");
            let words = ["Suspect", "Failed UDP", "[WARN]", "[ERR"];
            is_gossip && words.iter().any(|word| line.contains(word))
        };
        self.log().lines().filter(is_complaint).map(str::to_owned).collect()
    }
}

async fn start_member(name: &str, digit: u8, is_encrypted: bool) -> TestMember {
    TestMember::start(name, |options: &mut SerfOptions| {
        let id = format!("00000000-0000-0000-0000-00000000000{digit}");
        let tags =
            [("role", "node"), ("id", &id), ("vsn", "2"), ("build", "1.22.0:"), ("segment", "")];
        options.config.tags.extend(tags.map(|(name, value)| (name.into(), value.into())));
        options.config.timing = Timing::default();
        if is_encrypted {
            encrypted(1)(options);
        }
    })
    .await
}

async fn shares_a_pool(is_encrypted: bool) {
    let server = Consul::start("server", true, is_encrypted).await;
    let mut client = Consul::start("client", false, is_encrypted).await;
    let a = start_member("a", 1, is_encrypted).await;
    let b = start_member("b", 2, is_encrypted).await;
    a.serf.join(server.gossip).await.unwrap();
    client.wait(&["join", &b.address.to_string()], "Successfully").await;
    b.join(&a).await;
    server.wait(&["members"], &format!("b {} alive", b.address)).await;
    a.wait_for("client", Alive).await;

    let mut events = b.serf.events();
    client.wait(&["event", "-name=deploy"], "Event ID").await;
    while &*timeout(DEADLINE, events.recv()).await.unwrap().unwrap().name != "consul:event:deploy" {
    }
    a.serf.user_event("consul:new-leader", b"announced").unwrap();
    if is_encrypted {
        server.wait(&["keyring", "-relay-factor=2", "-install", &key(2).expose()], "").await;
        for operation in [KeyOperation::Use(key(2)), KeyOperation::Remove(key(1))] {
            let report = a.serf.keyring(operation, 2).await.unwrap();
            assert_eq!((report.error(), report.members), (None, 4));
        }
        server.wait(&["keyring", "-list"], &format!("{} [4/4]", key(2).expose())).await;
    }

    let seconds = std::env::var("CONSUL_ORACLE_SECONDS").map_or(20, |text| text.parse().unwrap());
    let mut members = a.serf.members();
    let failure = members.wait_for(|all| all.values().any(|member| member.status != Alive));
    assert!(timeout(Duration::from_secs(seconds), failure).await.is_err());
    assert_eq!([server.complaints(), client.complaints()].concat(), [""; 0]);
    assert_eq!(a.count("memberlist.msg.suspect") + a.count("serf.coordinate.rejected"), 0);
    assert!(server.log().contains("announced"), "the event did not arrive");

    b.serf.leave().await;
    server.wait(&["members"], &format!("b {} left", b.address)).await;
    client.process.kill().await.unwrap();
    a.wait_for("client", Failed).await;
    a.serf.force_leave("client", false).unwrap();
    server.wait(&["members"], &format!("client {} left", client.gossip)).await;
    server.run(&["leave"]).await;
    a.wait_for("server", Left).await;
}

#[tokio::test]
#[ignore = "release: consul"]
async fn shares_a_plain_pool_with_consul() {
    shares_a_pool(false).await;
}

#[tokio::test]
#[ignore = "release: consul"]
async fn shares_an_encrypted_pool_with_consul() {
    shares_a_pool(true).await;
}
