//! `consul operator`: cluster-level tools for operators.

mod autopilot_config;
mod autopilot_get_config;
mod autopilot_set_config;
mod autopilot_state;
mod raft_approve_peer;
mod raft_compare;
mod raft_list_peers;
mod raft_recover;
mod raft_remove_peer;
mod raft_transfer_leader;
mod usage_instances;

pub(crate) use autopilot_get_config::AutopilotGetConfig;
pub(crate) use autopilot_set_config::AutopilotSetConfig;
pub(crate) use autopilot_state::AutopilotState;
pub(crate) use raft_approve_peer::RaftApprovePeer;
pub(crate) use raft_compare::RaftCompare;
pub(crate) use raft_list_peers::RaftListPeers;
pub(crate) use raft_recover::RaftRecover;
pub(crate) use raft_remove_peer::RaftRemovePeer;
pub(crate) use raft_transfer_leader::RaftTransferLeader;
pub(crate) use usage_instances::UsageInstances;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "operator",
    synopsis: "Manage Raft peers and Autopilot, and show cluster usage",
    usage: &["<subcommand> [options] [args]"],
    about: &["Inspect and manage the cluster's servers. When ACLs are enabled, most subcommands \
         require a token with the `operator:read` or `operator:write` permission."],
};

pub(crate) const RAFT: HelpPage = HelpPage {
    path: "operator raft",
    synopsis: "Inspect and change the Raft peer set",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "List or remove the servers that take part in Raft consensus, compare their state, or \
         transfer leadership:",
        "$ consul operator raft list-peers",
    ],
};

pub(crate) const AUTOPILOT: HelpPage = HelpPage {
    path: "operator autopilot",
    synopsis: "Show server health and configure Autopilot",
    usage: &["<subcommand> [options]"],
    about: &[
        "Autopilot monitors the health of the servers and removes failed servers from the \
         cluster. Use these subcommands to show its current state and to read or update its \
         configuration:",
        "$ consul operator autopilot state",
    ],
};

pub(crate) const USAGE: HelpPage = HelpPage {
    path: "operator usage",
    synopsis: "Show cluster usage statistics",
    usage: &["<subcommand> [options]"],
    about: &[
        "Show how many nodes, services and service instances are registered in the cluster:",
        "$ consul operator usage instances",
        "Show the rows and bytes that each partition stores:",
        "$ consul operator usage instances -by-partition",
    ],
};
