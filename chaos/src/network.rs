//! One network namespace per node, each linked to this process's namespace, which routes.
//!
//! A partition is a `blackhole` routing rule for one source and destination: packets vanish
//! without a reset or an ICMP error. The load originates in the router and reaches every node.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use product_tests::agent::consul_command;
use product_tests::poll;
use product_tests::process::Process;
use product_tests::scratch::Scratch;

use crate::node::Node;

/// Without these settings, reverse path filtering would make a one-way partition symmetric.
const ROUTER_SETTINGS: [(&str, &str); 3] =
    [("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")];

#[derive(Debug)]
pub(crate) struct Network {
    /// Idle processes that keep each namespace alive while its agent is down.
    holders: BTreeMap<Node, Process>,
}

impl Network {
    pub(crate) fn create(scratch: &Scratch) -> Result<Self, String> {
        if !ip("route show")?.is_empty() {
            return Err("the network namespace is in use; run `cargo xtask chaos`".to_owned());
        }
        for (name, value) in ROUTER_SETTINGS {
            let path = format!("/proc/sys/net/ipv4/{name}");
            std::fs::write(&path, value).map_err(|e| format!("cannot write {path}: {e}"))?;
        }
        ip("link set lo up")?;
        let mut network = Self { holders: BTreeMap::new() };
        Node::all().try_for_each(|node| network.attach(scratch, node))?;
        Ok(network)
    }

    fn attach(&mut self, scratch: &Scratch, node: Node) -> Result<(), String> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sleep", "infinity"]);
        let holder = scratch.spawn("namespaces", command).map_err(|e| format!("unshare: {e}"))?;
        let pid = holder.id();
        let namespace = |pid: u32| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        poll::until(Duration::from_secs(30), || {
            let is_separate = namespace(pid).is_some_and(|own| Some(own) != namespace(1));
            is_separate.then_some(()).ok_or_else(|| format!("{node}: {}", holder.log()))
        })?;
        self.holders.insert(node, holder);
        let (address, gateway) = (node.address(), node.gateway());
        ip(&format!("link add {node} type veth peer name eth0 netns {pid}"))?;
        ip(&format!("address add {gateway}/24 dev {node}"))?;
        ip(&format!("link set {node} up"))?;
        for line in [
            "link set lo up",
            &format!("address add {address}/24 dev eth0"),
            "link set eth0 up",
            &format!("route add default via {gateway}"),
        ] {
            output(self.command(node, Path::new("ip")).args(line.split(' ')))?;
        }
        Ok(())
    }

    /// Returns a command that runs `program` in the namespace of `node`, without a fork.
    pub(crate) fn command(&self, node: Node, program: &Path) -> Command {
        let mut command = consul_command(Path::new("nsenter"));
        command.args(["--net", "--target", &self.holders[&node].id().to_string()]).arg(program);
        command
    }
}

/// Drops the packets from `from` to `to`, and confirms that the kernel no longer routes them.
pub(crate) fn block(from: Node, to: Node) -> Result<(), String> {
    let (source, destination) = (from.address(), to.address());
    let lookup = format!("route get {destination} from {source} iif {from}");
    ip(&lookup)?;
    ip(&format!("rule add priority 100 from {source} to {destination} blackhole"))?;
    ip(&lookup).map_or(Ok(()), |route| Err(format!("a partition has no effect: {route}")))
}

pub(crate) fn unblock(from: Node, to: Node) -> Result<(), String> {
    ip(&format!("rule delete from {} to {} blackhole", from.address(), to.address())).map(drop)
}

fn ip(line: &str) -> Result<String, String> {
    output(Command::new("ip").args(line.split(' ')))
}

fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|e| format!("{command:?}: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
