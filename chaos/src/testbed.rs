//! The agent processes, and the application of faults to them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use product_tests::log;
use product_tests::process::Process;
use product_tests::scratch::Scratch;

use crate::faults::Fault;
use crate::network::{self, Network};
use crate::node::Node;

#[derive(Debug)]
pub(crate) struct Testbed {
    agents: BTreeMap<Node, Process>,
    network: Network,
    binary: PathBuf,
    scratch: Scratch,
}

impl Testbed {
    pub(crate) fn start(scratch: &Scratch, binary: &Path) -> Result<Self, String> {
        // Restarts must run the same version even if the original is rebuilt during the run.
        let copy = scratch.path("consul");
        std::fs::copy(binary, &copy).map_err(|e| format!("{}: {e}", binary.display()))?;
        let network = Network::create(scratch)?;
        let mut testbed =
            Self { agents: BTreeMap::new(), network, binary: copy, scratch: scratch.clone() };
        Node::all().try_for_each(|node| testbed.launch(node))?;
        Ok(testbed)
    }

    fn launch(&mut self, node: Node) -> Result<(), String> {
        let failed = |e| format!("cannot start {node}: {e}");
        let config = render_config(node, &self.scratch.path(&format!("{node}-data")));
        let file = self.scratch.write(&format!("{node}.hcl"), &config).map_err(failed)?;
        let mut command = self.network.command(node, &self.binary);
        command.args(["agent", "-config-file"]).arg(file);
        let process = self.scratch.spawn(&node.to_string(), command).map_err(failed)?;
        self.agents.insert(node, process);
        Ok(())
    }

    pub(crate) fn long_lived_pids(&self) -> Vec<(Node, u32)> {
        let agents = self.agents.iter().filter(|(node, _)| node.is_long_lived());
        agents.map(|(node, process)| (*node, process.id())).collect()
    }

    pub(crate) fn inject(&mut self, faults: &[Fault]) -> Result<(), String> {
        self.check_running()?;
        for fault in faults {
            match fault {
                Fault::Kill(node) => drop(self.agents.remove(node)),
                Fault::Pause(node) => self.signal(*node, "STOP")?,
                _ => {}
            }
        }
        blocked_pairs(faults).try_for_each(|(from, to)| network::block(from, to))
    }

    pub(crate) fn heal(&mut self, faults: &[Fault]) -> Result<(), String> {
        blocked_pairs(faults).try_for_each(|(from, to)| network::unblock(from, to))?;
        faults.iter().try_for_each(|fault| match fault {
            Fault::Kill(node) => self.launch(*node),
            Fault::Pause(node) => self.signal(*node, "CONT"),
            _ => Ok(()),
        })
    }

    fn signal(&self, node: Node, name: &str) -> Result<(), String> {
        self.agents[&node].send_signal(name).map_err(|e| format!("cannot signal {node}: {e}"))
    }

    /// Fails if an agent has exited by itself.
    pub(crate) fn check_running(&mut self) -> Result<(), String> {
        self.agents.iter_mut().try_for_each(|(node, process)| match process.exit_status() {
            Some(status) => {
                Err(format!("{node} exited ({status}):\n{}", log::tail(&process.log(), 10)))
            }
            None => Ok(()),
        })
    }

    /// Fails if an agent has logged a panic, also before a restart.
    pub(crate) fn check_logs(&self) -> Result<(), String> {
        self.agents.iter().try_for_each(|(node, process)| {
            log::find_panic_line(&process.log()).map_or(Ok(()), |l| Err(format!("{node}: {l}")))
        })
    }
}

fn blocked_pairs(faults: &[Fault]) -> impl Iterator<Item = (Node, Node)> {
    let pairs = Node::all().flat_map(|from| Node::all().map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to && faults.iter().any(|fault| fault.drops(*from, *to)))
}

/// Leaves all timers at their defaults.
fn render_config(node: Node, data_dir: &Path) -> String {
    let (cluster, address, data_dir) = (node.cluster, node.address(), data_dir.display());
    let servers = cluster.servers().map(|server| server.address().to_string());
    let role = if node.is_server() {
        "server = true\nbootstrap_expect = 3\nports { grpc_tls = 8503 }"
    } else {
        "server = false"
    };
    format!(
        r#"{role}
node_name = "{node}"
datacenter = "{cluster}"
data_dir = "{data_dir}"
bind_addr = "{address}"
client_addr = "{address}"
retry_join = {servers:?}
retry_interval = "1s"
peering {{ enabled = true }}
"#
    )
}
