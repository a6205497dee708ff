//! The registry of all commands.

use crate::commands::acl;
use crate::commands::catalog::{self, Datacenters, Nodes};
use crate::commands::config_entry;
use crate::commands::connect::{self, CaGetConfig, CaSetConfig};
use crate::commands::debug::Debug;
use crate::commands::event::Event;
use crate::commands::exec::Exec;
use crate::commands::info::Info;
use crate::commands::intention;
use crate::commands::keygen::Keygen;
use crate::commands::keyring::Keyring;
use crate::commands::kv;
use crate::commands::leave::Leave;
use crate::commands::lock::Lock;
use crate::commands::login::Login;
use crate::commands::logout::Logout;
use crate::commands::maint::Maint;
use crate::commands::members::Members;
use crate::commands::membership::{ForceLeave, Join};
use crate::commands::monitor::Monitor;
use crate::commands::operator;
use crate::commands::peering;
use crate::commands::reload::Reload;
use crate::commands::rtt::Rtt;
use crate::commands::services;
use crate::commands::snapshot;
use crate::commands::tenancy::{self, Namespace, Noun, Partition};
use crate::commands::tls;
use crate::commands::validate::Validate;
use crate::commands::version::Version;
use crate::commands::watch::Watch;
use crate::goflag::{FlagDoc, Section};
use crate::help::Page;
use crate::verb::{Action, Entry};

/// All commands and groups, sorted by path.
pub(crate) static ENTRIES: &[Entry] = &[
    Entry::group(acl::GROUP),
    Entry::group(acl::AUTH_METHOD),
    Entry::verb::<acl::AuthMethodCreate>(),
    Entry::verb::<acl::AuthMethodDelete>(),
    Entry::verb::<acl::AuthMethodList>(),
    Entry::verb::<acl::AuthMethodRead>(),
    Entry::verb::<acl::AuthMethodUpdate>(),
    Entry::group(acl::BINDING_RULE),
    Entry::verb::<acl::BindingRuleCreate>(),
    Entry::verb::<acl::BindingRuleDelete>(),
    Entry::verb::<acl::BindingRuleList>(),
    Entry::verb::<acl::BindingRuleRead>(),
    Entry::verb::<acl::BindingRuleUpdate>(),
    Entry::verb::<acl::Bootstrap>(),
    Entry::group(acl::POLICY),
    Entry::verb::<acl::PolicyCreate>(),
    Entry::verb::<acl::PolicyDelete>(),
    Entry::verb::<acl::PolicyList>(),
    Entry::verb::<acl::PolicyRead>(),
    Entry::verb::<acl::PolicyUpdate>(),
    Entry::group(acl::ROLE),
    Entry::verb::<acl::RoleCreate>(),
    Entry::verb::<acl::RoleDelete>(),
    Entry::verb::<acl::RoleList>(),
    Entry::verb::<acl::RoleRead>(),
    Entry::verb::<acl::RoleUpdate>(),
    Entry::verb::<acl::SetAgentToken>(),
    Entry::group(acl::TEMPLATED_POLICY),
    Entry::verb::<acl::TemplatedPolicyList>(),
    Entry::verb::<acl::TemplatedPolicyPreview>(),
    Entry::verb::<acl::TemplatedPolicyRead>(),
    Entry::group(acl::TOKEN),
    Entry::verb::<acl::TokenClone>(),
    Entry::verb::<acl::TokenCreate>(),
    Entry::verb::<acl::TokenDelete>(),
    Entry::verb::<acl::TokenList>(),
    Entry::verb::<acl::TokenRead>(),
    Entry::verb::<acl::TokenUpdate>(),
    Entry::elsewhere(AGENT, config::usage, agent_flags),
    Entry::group(catalog::GROUP),
    Entry::verb::<Datacenters>(),
    Entry::verb::<Nodes>(),
    Entry::verb::<catalog::Services>(),
    Entry::group(config_entry::GROUP),
    Entry::verb::<config_entry::Delete>(),
    Entry::verb::<config_entry::List>(),
    Entry::verb::<config_entry::Read>(),
    Entry::verb::<config_entry::Write>(),
    Entry::group(connect::GROUP),
    Entry::group(connect::CA),
    Entry::verb::<CaGetConfig>(),
    Entry::verb::<CaSetConfig>(),
    Entry::verb::<connect::Proxy>(),
    Entry::verb::<Debug>(),
    Entry::verb::<Event>(),
    Entry::verb::<Exec>(),
    Entry::verb::<ForceLeave>(),
    Entry::verb::<Info>(),
    Entry::group(intention::GROUP),
    Entry::verb::<intention::Check>(),
    Entry::verb::<intention::Create>(),
    Entry::verb::<intention::Delete>(),
    Entry::verb::<intention::Explain>(),
    Entry::verb::<intention::Get>(),
    Entry::verb::<intention::List>(),
    Entry::verb::<intention::Match>(),
    Entry::verb::<Join>(),
    Entry::verb::<Keygen>(),
    Entry::verb::<Keyring>(),
    Entry::group(kv::GROUP),
    Entry::verb::<kv::Delete>(),
    Entry::verb::<kv::Export>(),
    Entry::verb::<kv::Get>(),
    Entry::verb::<kv::Import>(),
    Entry::verb::<kv::Put>(),
    Entry::verb::<Leave>(),
    Entry::verb::<Lock>(),
    Entry::verb::<Login>(),
    Entry::verb::<Logout>(),
    Entry::verb::<Maint>(),
    Entry::verb::<Members>(),
    Entry::verb::<Monitor>(),
    Entry::group(Namespace::GROUP),
    Entry::verb::<tenancy::Create<Namespace>>(),
    Entry::verb::<tenancy::Delete<Namespace>>(),
    Entry::verb::<tenancy::List<Namespace>>(),
    Entry::verb::<tenancy::Read<Namespace>>(),
    Entry::verb::<tenancy::Update<Namespace>>(),
    Entry::verb::<tenancy::Write<Namespace>>(),
    Entry::group(operator::GROUP),
    Entry::group(operator::AUTOPILOT),
    Entry::verb::<operator::AutopilotGetConfig>(),
    Entry::verb::<operator::AutopilotSetConfig>(),
    Entry::verb::<operator::AutopilotState>(),
    Entry::group(operator::RAFT),
    Entry::verb::<operator::RaftListPeers>(),
    Entry::verb::<operator::RaftRemovePeer>(),
    Entry::verb::<operator::RaftTransferLeader>(),
    Entry::group(operator::USAGE),
    Entry::verb::<operator::UsageInstances>(),
    Entry::group(Partition::GROUP),
    Entry::verb::<tenancy::Create<Partition>>(),
    Entry::verb::<tenancy::Delete<Partition>>(),
    Entry::verb::<tenancy::List<Partition>>(),
    Entry::verb::<tenancy::Read<Partition>>(),
    Entry::verb::<tenancy::Update<Partition>>(),
    Entry::verb::<tenancy::Write<Partition>>(),
    Entry::group(peering::GROUP),
    Entry::verb::<peering::Delete>(),
    Entry::verb::<peering::Doctor>(),
    Entry::verb::<peering::Establish>(),
    Entry::verb::<peering::ExportedServices>(),
    Entry::verb::<peering::GenerateToken>(),
    Entry::verb::<peering::List>(),
    Entry::verb::<peering::Read>(),
    Entry::verb::<peering::Retry>(),
    Entry::verb::<Reload>(),
    Entry::verb::<Rtt>(),
    Entry::group(services::GROUP),
    Entry::verb::<services::Deregister>(),
    Entry::verb::<services::Export>(),
    Entry::verb::<services::ExportedServices>(),
    Entry::verb::<services::ImportedServices>(),
    Entry::verb::<services::Register>(),
    Entry::group(snapshot::GROUP),
    Entry::verb::<snapshot::Decode>(),
    Entry::verb::<snapshot::Inspect>(),
    Entry::verb::<snapshot::Restore>(),
    Entry::verb::<snapshot::Save>(),
    Entry::group(tls::GROUP),
    Entry::group(tls::CA),
    Entry::verb::<tls::CaCreate>(),
    Entry::group(tls::CERT),
    Entry::verb::<tls::CertCreate>(),
    Entry::verb::<Validate>(),
    Entry::verb::<Version>(),
    Entry::verb::<Watch>(),
];

const AGENT: Page = Page {
    path: "agent",
    synopsis: "Run an agent",
    usage: &["[options]"],
    about: &["Start an agent and run it until it is interrupted."],
};

fn agent_flags() -> Vec<FlagDoc> {
    let shown = |flag: config::AgentFlag| FlagDoc {
        name: flag.name,
        hint: flag.hint,
        doc: flag.text.into(),
        section: Section::Command,
        default: None,
    };
    config::flags().into_iter().map(shown).collect()
}

/// The action for `consul -v`.
pub(crate) const VERSION: Action = Entry::action_of::<Version>();

/// Consul commands that are not implemented yet, listed so that they are not reported as typos.
const LATER: &[&str] =
    &["connect envoy", "connect expose", "connect redirect-traffic", "resource", "troubleshoot"];

/// Returns the entry whose path is the longest prefix of `words`.
pub(crate) fn longest(words: &[String]) -> Option<&'static Entry> {
    ENTRIES
        .iter()
        .filter(|entry| begins(words, entry.page.path))
        .max_by_key(|entry| entry.page.path.len())
}

/// Returns the unimplemented command that `words` starts with, if any.
pub(crate) fn later(words: &[String]) -> Option<&'static str> {
    LATER.iter().copied().find(|path| begins(words, path))
}

/// Returns the top-level commands and groups.
pub(crate) fn top_level() -> impl Iterator<Item = &'static Entry> {
    ENTRIES.iter().filter(|entry| !entry.page.path.contains(' '))
}

/// Returns the direct children of the group at `path`.
pub(crate) fn children(path: &'static str) -> impl Iterator<Item = &'static Entry> {
    ENTRIES.iter().filter(move |entry| {
        entry
            .page
            .path
            .strip_prefix(path)
            .and_then(|rest| rest.strip_prefix(' '))
            .is_some_and(|rest| !rest.contains(' '))
    })
}

fn begins(words: &[String], path: &str) -> bool {
    let mut words = words.iter();
    path.split(' ').all(|part| words.next().is_some_and(|word| word == part))
}

#[cfg(test)]
mod tests {
    use super::{ENTRIES, LATER, children, later, longest};
    use crate::verb::{Entry, Kind};

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    fn path(line: &str) -> Option<&'static str> {
        longest(&words(line)).map(|entry: &Entry| entry.page.path)
    }

    #[test]
    fn paths_are_sorted_and_unique() {
        let paths: Vec<&str> = ENTRIES.iter().map(|entry| entry.page.path).collect();
        assert!(paths.is_sorted_by(|a, b| a < b), "{paths:?}");
        assert!(LATER.is_sorted());
        assert!(LATER.iter().all(|path| !paths.contains(path)));
    }

    #[test]
    fn only_groups_have_children() {
        for entry in ENTRIES {
            let is_group = matches!(entry.kind, Kind::Group);
            assert_eq!(children(entry.page.path).count() > 0, is_group, "{}", entry.page.path);
            assert!(!entry.page.usage.is_empty() && !entry.page.about.is_empty());
        }
    }

    #[test]
    fn matches_longest_path_by_whole_words() {
        assert_eq!(path("operator raft list-peers x"), Some("operator raft list-peers"));
        assert_eq!(path("operator raft nosuch"), Some("operator raft"));
        assert_eq!(path("kvx"), None);
        assert_eq!(later(&words("troubleshoot proxy")), Some("troubleshoot"));
        assert_eq!(later(&words("operator raft list-peers")), None);
    }
}
