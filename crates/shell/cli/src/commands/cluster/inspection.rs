//! Reads this host's set-up for `consul doctor`. It needs no agent, and changes nothing.

use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};

use model::agent_ca::{DAMAGE_FILE, REMOVED_FILE};
use troubleshoot::cluster::host::{AgentState, HostFacts};

use super::{network, settings};
use crate::client::flags::ClientFlags;
use crate::environment::Environment;
use crate::host::Host;
use crate::host::record::Record;

/// The port that is assumed if the configuration is invalid.
const DEFAULT_HTTP_PORT: u16 = 8500;

/// Returns `None` unless `flags` address the agent of a set-up that this user may read.
/// `is_listening` is `false` if that address has refused the connection.
pub(crate) fn inspect_host(
    flags: &ClientFlags,
    environment: &Environment,
    is_listening: bool,
) -> Option<HostFacts> {
    let asked = flags.socket_address(environment).filter(|it| it.ip().is_loopback())?;
    Host::layouts(environment).into_iter().find_map(|host| {
        let record = Record::load(&host).ok()??;
        let identity = record.identity?;
        let loaded = settings::load(environment, &host, &record.pending);
        let port = match &loaded {
            Ok(loaded) => network::http_address(loaded).ok()?.port(),
            Err(_) => DEFAULT_HTTP_PORT,
        };
        let agent = match (is_listening, host.agent_is_running()) {
            _ if port != asked.port() => return None,
            // The port belongs to another agent, or to a tunnel to one.
            (true, false) => return None,
            (true, true) => AgentState::Listening,
            (false, false) => AgentState::Stopped,
            (false, true) => {
                let damage = host.data.read(DAMAGE_FILE).ok().flatten();
                damage.map_or(AgentState::Starting, AgentState::Damaged)
            }
        };
        let bound = loaded.as_ref().ok().map(|it| it.cluster.serf_lan_bind.ip());
        let others = |ip| config::suggest_addresses(ip, &(environment.list_interfaces)());
        Some(HostFacts {
            node: identity.node,
            verb: if identity.joined_with.is_some() { "join" } else { "init" },
            log_command: host.log_command(),
            agent,
            is_removed: record.has_left || host.data.path().join(REMOVED_FILE).exists(),
            config_error: loaded.err().map(|failure| failure.to_string()),
            lost_address: bound.filter(|ip| is_lost(*ip)).map(|ip| (ip, others(ip))),
        })
    })
}

/// Returns `true` if `flags` address the configured HTTP port of this host's agent, or the default
/// port if this user can read no configuration. The owner of a socket does not prove that, because
/// the agent's user may also run a tunnel or a sidecar that leads to another host.
pub(crate) fn addresses_agent_port(flags: &ClientFlags, environment: &Environment) -> bool {
    let configured = |host: &Host| {
        let record = Record::load(host).ok()??;
        let loaded = settings::load(environment, host, &record.pending).ok()?;
        Some(network::http_address(&loaded).ok()?.port())
    };
    let mut ports: Vec<u16> = Host::layouts(environment).iter().filter_map(configured).collect();
    if ports.is_empty() {
        ports.push(DEFAULT_HTTP_PORT);
    }
    flags.socket_address(environment).is_some_and(|it| ports.contains(&it.port()))
}

/// Binds a socket instead of listing the interfaces, because the OS may allow non-local binds.
fn is_lost(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}
