//! The faults of a host's own set-up, which `consul doctor` finds without an agent.

use std::net::IpAddr;

use super::{list_names, one_line};
use crate::report::{Code, Finding};

/// The state of the files and interfaces of a host from `cluster init` or `join`.
#[derive(Clone, Debug, Default)]
pub struct HostFacts {
    pub node: String,
    /// `init` or `join`, whichever set up the host.
    pub verb: &'static str,
    pub log_command: String,
    pub agent: AgentState,
    pub is_removed: bool,
    pub config_error: Option<String>,
    /// The agent's bind address, if the host does not have it, and those that could replace it.
    pub lost_address: Option<(IpAddr, Vec<IpAddr>)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AgentState {
    #[default]
    Stopped,
    /// It holds its data directory, but its HTTP port is closed.
    Starting,
    /// It waits for the other servers, because of this damage to its Raft files.
    Damaged(String),
    Listening,
}

/// Returns the fault that must be repaired first.
pub fn finding(facts: &HostFacts) -> Option<Finding> {
    let HostFacts { node, verb, log_command, .. } = facts;
    // An agent that listens reports its own configuration and membership.
    let is_down = facts.agent != AgentState::Listening;
    let (code, summary, remedy) = if is_down && facts.is_removed {
        (
            Code::SetupRemoved,
            format!("this host, {node}, was removed from its cluster"),
            "Run `consul cluster leave`. It can then join with a new token.".to_owned(),
        )
    } else if is_down && let Some(error) = &facts.config_error {
        (
            Code::SetupInvalid,
            format!("the agent of {node} cannot start: {}", one_line(error)),
            format!("Correct that, and repeat `consul cluster {verb}`."),
        )
    } else if let Some((lost, others)) = &facts.lost_address {
        let others: Vec<String> = others.iter().map(ToString::to_string).collect();
        let new = match others.as_slice() {
            [] => "and another address".to_owned(),
            [only] => only.clone(),
            several => format!("and one of {}", list_names(several)),
        };
        (
            Code::SetupAddressLost,
            format!("{node} no longer has the address {lost}, which is its agent's bind_addr"),
            format!("Restore it, or repeat `consul cluster {verb}` with -bind {new}."),
        )
    } else {
        match &facts.agent {
            AgentState::Listening => return None,
            AgentState::Damaged(damage) => (
                Code::SetupDamaged,
                format!("server {node} waits with damaged Raft files: {}", one_line(damage)),
                format!("Start the other servers. Once they have a quorum, {node} repairs itself."),
            ),
            AgentState::Starting => (
                Code::SetupAgentDown,
                format!("the agent of {node} runs, but its HTTP port is not open"),
                format!("If this lasts, read its log: {log_command}"),
            ),
            AgentState::Stopped => (
                Code::SetupAgentDown,
                format!("the agent of {node} is not running"),
                format!("Repeat `consul cluster {verb}` to start it."),
            ),
        }
    };
    let host = if code == Code::SetupDamaged { "" } else { node.as_str() };
    Some(Finding::new(code, summary).fix(remedy).on_host(host))
}

#[test]
fn names_the_fault_that_blocks_the_other_remedies() {
    let code = |facts: &HostFacts| finding(facts).map(|it| it.code);
    let mut facts = HostFacts::default();
    assert_eq!(code(&facts), Some(Code::SetupAgentDown));
    facts.agent = AgentState::Damaged("raft.db".to_owned());
    assert_eq!(code(&facts), Some(Code::SetupDamaged));
    facts.lost_address = Some(([10, 0, 0, 1].into(), vec![[10, 0, 0, 7].into()]));
    assert!(format!("{:?}", finding(&facts)).contains("-bind 10.0.0.7"));
    facts.config_error = Some("unknown key".to_owned());
    assert_eq!(code(&facts), Some(Code::SetupInvalid));
    facts.is_removed = true;
    assert_eq!(code(&facts), Some(Code::SetupRemoved));
    facts.agent = AgentState::Listening;
    assert_eq!(code(&facts), Some(Code::SetupAddressLost));
    facts.lost_address = None;
    assert_eq!(code(&facts), None);
}
