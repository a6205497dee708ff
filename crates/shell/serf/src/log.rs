//! Log lines about the pool. Those that other hosts can cause at will are rate limited.

use std::fmt;

use gossip::Notice;
use model::{
    escaped,
    member::{Member, MemberStatus},
};
use throttle::LogThrottle;
use tokio::time::Instant;

const WINDOW_SECONDS: u64 = 10;
const MAX_WARNINGS_PER_WINDOW: u32 = 10;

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
}

impl Warnings {
    pub(crate) fn new(is_wan: bool) -> Self {
        Self { is_wan, throttle: LogThrottle::default() }
    }

    /// Logs a warning, or a debug line once the window's limit is reached.
    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        let text: String = text.to_string().chars().filter(|c| !c.is_control()).collect();
        let text = if self.is_wan { format!("(WAN) {}", reword_for_wan(&text)) } else { text };
        if self.throttle.admit(Instant::now()).is_some() {
            log!(warn, self.is_wan, "memberlist: {text}");
        } else {
            log!(debug, self.is_wan, "memberlist: {text}");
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
            Notice::UdpBlocked { name } => self.warn(format_args!(
                "{name} responds over TCP but not over UDP; allow UDP on the LAN gossip port"
            )),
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
