//! Log lines about the pool. Those that other hosts can cause at will are rate limited.

use std::{collections::VecDeque, fmt, net::SocketAddr, time::Duration};

use failures::{Failure, raise};
use gossip::{Notice, Rejection, codec::Alive};
use model::{
    escaped,
    member::{Member, MemberStatus},
};
use parking_lot::Mutex;
use throttle::LogThrottle;
use tokio::time::Instant;

const WINDOW_SECONDS: u64 = 10;
const MAX_WARNINGS_PER_WINDOW: u32 = 10;
/// Number of probe intervals for which a failure of UDP is listed.
const UDP_FAILURE_PROBES: u32 = 8;

/// Logs under the name of the pool. A `tracing` target must be a constant, hence the two calls.
macro_rules! log {
    ($level:ident, $is_wan:expr, $($message:tt)+) => {
        if $is_wan {
            tracing::$level!(target: "serf::wan", $($message)+);
        } else {
            tracing::$level!($($message)+);
        }
    };
}

/// Logs a change under the names that Consul uses, for which operators search.
pub(crate) fn member_changed(is_wan: bool, old: Option<&Member>, new: &Member) {
    if new.status == MemberStatus::Alive {
        Failure::JoinRefused.clear(new.address);
    }
    let event = match (old.map(|old| old.status), new.status) {
        (_, MemberStatus::Failed) => "EventMemberFailed",
        (_, MemberStatus::Left) => "EventMemberLeave",
        (None | Some(MemberStatus::Failed | MemberStatus::Left), _) => "EventMemberJoin",
        (Some(status), _) if status == new.status => "EventMemberUpdate",
        _ => return,
    };
    log!(info, is_wan, "serf: {event}: {} {}", escaped(&new.name), new.address.ip());
}

pub(crate) fn member_forgotten(is_wan: bool, name: &str) {
    log!(info, is_wan, "serf: EventMemberReap: {}", escaped(name));
}

/// Adapts a message of the protocol, which names the LAN pool's settings, to the WAN pool.
pub fn reword_for_wan(text: &str) -> String {
    text.replace("serf_lan_allowed", "serf_wan_allowed").replace("LAN gossip", "WAN gossip")
}

#[derive(Debug)]
pub(crate) struct Warnings {
    is_wan: bool,
    throttle: LogThrottle<WINDOW_SECONDS, MAX_WARNINGS_PER_WINDOW>,
    udp_failures: Mutex<VecDeque<(Instant, String)>>,
}

impl Warnings {
    pub(crate) fn new(is_wan: bool) -> Self {
        Self { is_wan, throttle: LogThrottle::default(), udp_failures: Mutex::default() }
    }

    pub(crate) fn udp_failures(&self, probe_interval: Duration) -> Vec<String> {
        let max_age = probe_interval.saturating_mul(UDP_FAILURE_PROBES);
        let failures = self.udp_failures.lock();
        let now = Instant::now();
        failures.iter().filter(|(at, _)| now - *at < max_age).map(|it| it.1.clone()).collect()
    }

    pub(crate) fn refused_join(&self, source: SocketAddr, joiner: &Alive, reason: &Rejection) {
        let Alive { name, address, .. } = joiner;
        let source = source.ip();
        let fix = match reason {
            Rejection::WrongDatacenter { .. } => "; correct its datacenter or its retry_join",
            Rejection::IdInUse { .. } => " Delete node-id in the data_dir of the copy",
            _ => "",
        };
        let joiner = format!("the joining agent is {name:?} at {address}");
        let text = format_args!("rejected a request from {source}: {reason}{fix} ({joiner})");
        self.log(Some(Failure::JoinRefused), &address.to_string(), text);
    }

    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        self.log(Some(Failure::Gossip), "", text);
    }

    /// Logs a warning, or a debug line once the window's limit is reached.
    fn log(&self, failure: Option<Failure>, subject: &str, text: fmt::Arguments<'_>) {
        let text: String = text.to_string().chars().filter(|c| !c.is_control()).collect();
        let text = if self.is_wan { format!("(WAN) {}", reword_for_wan(&text)) } else { text };
        if self.throttle.admit(Instant::now()).is_none() {
            log!(debug, self.is_wan, "memberlist: {text}");
        } else if self.is_wan {
            raise!(warn, target: "serf::wan", failure, subject, "memberlist: {text}");
        } else {
            raise!(warn, failure, subject, "memberlist: {text}");
        }
    }

    pub(crate) fn notice(&self, notice: &Notice) {
        match notice {
            Notice::Suspected { name } => {
                let text = format!("suspecting that {} has failed: no ack received", escaped(name));
                log!(info, self.is_wan, "memberlist: {text}");
            }
            Notice::Refuted { accuser } => self.warn(format_args!(
                "refuting a report by {accuser} that this agent has failed; this is normal after a \
                 restart, otherwise check the network and the CPU load"
            )),
            Notice::UdpBlocked { name } => {
                let mut failures = self.udp_failures.lock();
                failures.push_front((Instant::now(), name.to_string()));
                failures.truncate(UDP_FAILURE_PROBES as usize);
                let fix = "allow UDP on the LAN gossip port";
                self.log(
                    None,
                    "",
                    format_args!("{name} responds over TCP but not over UDP; {fix}"),
                );
            }
            Notice::NameConflict { name, known, other } => self.warn(format_args!(
                "both {known} and {other} claim the node name \"{name}\"; stop one of them or give \
                 it another node_name"
            )),
            Notice::NameVote { in_favor, responses } => self.warn(format_args!(
                "{in_favor} of {responses} members know this agent's name at this agent's address"
            )),
            Notice::Ignored { name, reason } => {
                self.warn(format_args!("ignoring member \"{name}\": {reason}"));
            }
        }
    }
}
