//! Creates the clusters with `consul cluster init` and `join`, and leaves all timers at their
//! defaults.

use crate::node::{Cluster, Node};
use crate::service::Service;
use crate::testbed::{Program, Release, Testbed};
use crate::{health, mesh, progress};

const GATEWAY_PORT: u16 = 8443;

/// Creates and connects `east` and `west` with the last release.
pub(crate) fn create_pair(testbed: &Testbed) -> Result<(), String> {
    Cluster::PAIR.into_iter().try_for_each(|cluster| create(testbed, cluster, Release::Last))?;
    peer_with_east(testbed, Cluster::West)?;
    connect_services(testbed, Cluster::PAIR, Release::Last)
}

pub(crate) fn add_site(testbed: &Testbed) -> Result<(), String> {
    create(testbed, Cluster::Site, Release::Current)?;
    peer_with_east(testbed, Cluster::Site)?;
    testbed.mark_site_as_added();
    connect_services(testbed, [Cluster::East, Cluster::Site], Release::Current)
}

fn create(testbed: &Testbed, cluster: Cluster, release: Release) -> Result<(), String> {
    for node in cluster.nodes() {
        if node == cluster.first_server() {
            let servers = cluster.servers().len();
            set_up(
                testbed,
                node,
                release,
                &format!("init -datacenter {cluster} -servers {servers}"),
            )?;
        } else {
            join(testbed, node, release)?;
        }
    }
    testbed
        .wait(&format!("healthy members in {cluster}"), || health::check_members(testbed, cluster))
}

/// Adds an empty host to its cluster, with a new join token.
pub(crate) fn join(testbed: &Testbed, node: Node, release: Release) -> Result<(), String> {
    let role = if node.is_server { "server" } else { "client" };
    let mut create = format!("cluster token create -role {role}");
    create.extend(Service::on(node).iter().map(|service| format!(" -service {service}")));
    let mut arguments = "join -token-file join.token".to_owned();
    if node.has_gateway() {
        create += " -gateway";
        arguments += &if node.cluster == Cluster::Site {
            " -gateway outbound".to_owned()
        } else {
            format!(" -gateway {}:{GATEWAY_PORT}", testbed.host(node).address)
        };
    }
    let goal = format!("a join token for {node}");
    let output = testbed.wait(&goal, || testbed.run_command(node.cluster, release, &create))?;
    let token =
        output.join_tokens().pop().ok_or("`consul cluster token create` printed no token")?;
    testbed.host(node).write("join.token", &token);
    set_up(testbed, node, release, &arguments)
}

/// Runs `init` or `join`, and then replaces the command's children with processes that the faults
/// can signal and restart one by one, as under systemd.
fn set_up(testbed: &Testbed, node: Node, release: Release, arguments: &str) -> Result<(), String> {
    progress::print(&format!("  {node}: consul cluster {arguments}"));
    let line = format!("'{}' cluster {arguments}", testbed.binary(release).display());
    let command = testbed.host(node).start(&line);
    command.wait_ready();
    command.interrupt();
    testbed.start(node, Program::Agent, release);
    testbed.wait(&format!("{node} to know a leader"), || health::leader(testbed, node))?;
    if node.has_gateway() {
        testbed.start(node, Program::Gateway, release);
    }
    Ok(())
}

fn peer_with_east(testbed: &Testbed, dialer: Cluster) -> Result<(), String> {
    let hub = Cluster::East;
    progress::print(&format!("  {dialer} dials {hub} through the gateways"));
    let [hub_name, dialer_name] = [hub, dialer].map(|cluster| cluster.to_string());
    let peer = || mesh::peer(testbed, (hub, hub_name.as_str()), (dialer, dialer_name.as_str()));
    testbed.wait(&format!("a peering of {dialer} and {hub}"), peer)
}

fn connect_services(
    testbed: &Testbed,
    clusters: [Cluster; 2],
    release: Release,
) -> Result<(), String> {
    progress::print("  starting the services and their sidecars");
    clusters.into_iter().try_for_each(|cluster| mesh::configure(testbed, cluster))?;
    let mut nodes = clusters.into_iter().flat_map(Cluster::nodes);
    nodes.try_for_each(|node| mesh::run_services(testbed, node, release))
}
