//! `consul operator`: looking after the servers.

mod autopilot_config;
mod autopilot_get_config;
mod autopilot_set_config;
mod autopilot_state;
mod raft_list_peers;
mod raft_remove_peer;
mod raft_transfer_leader;
mod usage_instances;

pub(crate) use autopilot_get_config::AutopilotGetConfig;
pub(crate) use autopilot_set_config::AutopilotSetConfig;
pub(crate) use autopilot_state::AutopilotState;
pub(crate) use raft_list_peers::RaftListPeers;
pub(crate) use raft_remove_peer::RaftRemovePeer;
pub(crate) use raft_transfer_leader::RaftTransferLeader;
pub(crate) use usage_instances::UsageInstances;

use crate::help::Page;

pub(crate) const GROUP: Page = Page {
    path: "operator",
    synopsis: "Looks after the servers of the cluster",
    usage: &["<subcommand> [options] [args]"],
    about: &["Looks after the servers of the cluster. Most of it needs rights on `operator`."],
};

pub(crate) const RAFT: Page = Page {
    path: "operator raft",
    synopsis: "Looks after the servers' agreement",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Looks after Raft, with which the servers agree.",
        "$ consul operator raft list-peers",
    ],
};

pub(crate) const AUTOPILOT: Page = Page {
    path: "operator autopilot",
    synopsis: "Shows how the servers are, and when they count as healthy",
    usage: &["<subcommand> [options]"],
    about: &[
        "Shows how the servers are, and the settings by which they are judged.",
        "$ consul operator autopilot state",
    ],
};

pub(crate) const USAGE: Page = Page {
    path: "operator usage",
    synopsis: "Counts what there is",
    usage: &["<subcommand> [options]"],
    about: &["Counts what there is in the cluster.", "$ consul operator usage instances"],
};
