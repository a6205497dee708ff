//! The registry of all commands.

use crate::commands::acl;
use crate::commands::catalog::{self, Datacenters, Nodes};
use crate::commands::cluster;
use crate::commands::config_entry;
use crate::commands::connect::{self, CaGetConfig, CaSetConfig};
use crate::commands::debug::Debug;
use crate::commands::doctor::Doctor;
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
use crate::commands::migrate;
use crate::commands::monitor::Monitor;
use crate::commands::operator;
use crate::commands::peering;
use crate::commands::reload::Reload;
use crate::commands::rtt::Rtt;
use crate::commands::services;
use crate::commands::snapshot;
use crate::commands::status::Status;
use crate::commands::tenancy::{self, Namespace, Partition, TenancyLevel};
use crate::commands::tls;
use crate::commands::troubleshoot;
use crate::commands::validate::Validate;
use crate::commands::version::Version;
use crate::commands::watch::Watch;
use crate::goflag::{FlagDoc, Section};
use crate::help::HelpPage;
use crate::subcommand::{Action, CommandEntry};

/// All commands and groups, sorted by path.
pub(crate) static ENTRIES: &[CommandEntry] = &[
    CommandEntry::group(acl::GROUP),
    CommandEntry::group(acl::AUTH_METHOD),
    CommandEntry::command::<acl::AuthMethodCreate>(),
    CommandEntry::command::<acl::AuthMethodDelete>(),
    CommandEntry::command::<acl::AuthMethodList>(),
    CommandEntry::command::<acl::AuthMethodRead>(),
    CommandEntry::command::<acl::AuthMethodUpdate>(),
    CommandEntry::group(acl::BINDING_RULE),
    CommandEntry::command::<acl::BindingRuleCreate>(),
    CommandEntry::command::<acl::BindingRuleDelete>(),
    CommandEntry::command::<acl::BindingRuleList>(),
    CommandEntry::command::<acl::BindingRuleRead>(),
    CommandEntry::command::<acl::BindingRuleUpdate>(),
    CommandEntry::command::<acl::Bootstrap>(),
    CommandEntry::group(acl::POLICY),
    CommandEntry::command::<acl::PolicyCreate>(),
    CommandEntry::command::<acl::PolicyDelete>(),
    CommandEntry::command::<acl::PolicyList>(),
    CommandEntry::command::<acl::PolicyRead>(),
    CommandEntry::command::<acl::PolicyUpdate>(),
    CommandEntry::group(acl::ROLE),
    CommandEntry::command::<acl::RoleCreate>(),
    CommandEntry::command::<acl::RoleDelete>(),
    CommandEntry::command::<acl::RoleList>(),
    CommandEntry::command::<acl::RoleRead>(),
    CommandEntry::command::<acl::RoleUpdate>(),
    CommandEntry::command::<acl::SetAgentToken>(),
    CommandEntry::group(acl::TEMPLATED_POLICY),
    CommandEntry::command::<acl::TemplatedPolicyList>(),
    CommandEntry::command::<acl::TemplatedPolicyPreview>(),
    CommandEntry::command::<acl::TemplatedPolicyRead>(),
    CommandEntry::group(acl::TOKEN),
    CommandEntry::command::<acl::TokenClone>(),
    CommandEntry::command::<acl::TokenCreate>(),
    CommandEntry::command::<acl::TokenDelete>(),
    CommandEntry::command::<acl::TokenList>(),
    CommandEntry::command::<acl::TokenRead>(),
    CommandEntry::command::<acl::TokenUpdate>(),
    CommandEntry::external(AGENT_PAGE, config::usage, agent_flags),
    CommandEntry::group(catalog::GROUP),
    CommandEntry::command::<Datacenters>(),
    CommandEntry::command::<Nodes>(),
    CommandEntry::command::<catalog::Services>(),
    CommandEntry::group(cluster::GROUP),
    CommandEntry::command::<cluster::hosts::Hosts>(),
    CommandEntry::command::<cluster::Init>(),
    CommandEntry::command::<cluster::Join>(),
    CommandEntry::command::<cluster::Leave>(),
    CommandEntry::command::<cluster::login::Login>(),
    CommandEntry::command::<cluster::remove::Remove>(),
    CommandEntry::command::<cluster::RotateCa>(),
    CommandEntry::command::<cluster::RotateTokens>(),
    CommandEntry::command::<Status<true>>(),
    CommandEntry::group(cluster::token::GROUP),
    CommandEntry::command::<cluster::token::Create>(),
    CommandEntry::command::<cluster::token::List>(),
    CommandEntry::command::<cluster::token::Revoke>(),
    CommandEntry::group(config_entry::GROUP),
    CommandEntry::command::<config_entry::Delete>(),
    CommandEntry::command::<config_entry::History>(),
    CommandEntry::command::<config_entry::List>(),
    CommandEntry::command::<config_entry::Read>(),
    CommandEntry::command::<config_entry::Rollback>(),
    CommandEntry::command::<config_entry::Write>(),
    CommandEntry::group(connect::GROUP),
    CommandEntry::group(connect::CA),
    CommandEntry::command::<CaGetConfig>(),
    CommandEntry::command::<CaSetConfig>(),
    CommandEntry::command::<connect::Envoy>(),
    CommandEntry::command::<connect::Expose>(),
    CommandEntry::command::<connect::Install>(),
    CommandEntry::command::<connect::List>(),
    CommandEntry::command::<connect::Proxy>(),
    CommandEntry::command::<connect::RedirectTraffic>(),
    CommandEntry::command::<connect::Reload>(),
    CommandEntry::command::<connect::Run>(),
    CommandEntry::command::<connect::Uninstall>(),
    CommandEntry::command::<Debug>(),
    CommandEntry::command::<Doctor>(),
    CommandEntry::command::<Event>(),
    CommandEntry::command::<Exec>(),
    CommandEntry::command::<ForceLeave>(),
    CommandEntry::command::<Info>(),
    CommandEntry::group(intention::GROUP),
    CommandEntry::command::<intention::Check>(),
    CommandEntry::command::<intention::Create>(),
    CommandEntry::command::<intention::Delete>(),
    CommandEntry::command::<intention::Explain>(),
    CommandEntry::command::<intention::Get>(),
    CommandEntry::command::<intention::List>(),
    CommandEntry::command::<intention::Match>(),
    CommandEntry::command::<Join>(),
    CommandEntry::command::<Keygen>(),
    CommandEntry::command::<Keyring>(),
    CommandEntry::group(kv::GROUP),
    CommandEntry::command::<kv::Delete>(),
    CommandEntry::command::<kv::Export>(),
    CommandEntry::command::<kv::Get>(),
    CommandEntry::command::<kv::Import>(),
    CommandEntry::command::<kv::Put>(),
    CommandEntry::command::<Leave>(),
    CommandEntry::command::<Lock>(),
    CommandEntry::command::<Login>(),
    CommandEntry::command::<Logout>(),
    CommandEntry::command::<Maint>(),
    CommandEntry::command::<Members>(),
    CommandEntry::group(migrate::GROUP),
    CommandEntry::command::<migrate::Check>(),
    CommandEntry::command::<migrate::import::Import>(),
    CommandEntry::command::<migrate::Rollback>(),
    CommandEntry::command::<migrate::Run>(),
    CommandEntry::command::<migrate::Status>(),
    CommandEntry::command::<Monitor>(),
    CommandEntry::group(Namespace::GROUP),
    CommandEntry::command::<tenancy::Create<Namespace>>(),
    CommandEntry::command::<tenancy::Delete<Namespace>>(),
    CommandEntry::command::<tenancy::List<Namespace>>(),
    CommandEntry::command::<tenancy::Read<Namespace>>(),
    CommandEntry::command::<tenancy::Update<Namespace>>(),
    CommandEntry::command::<tenancy::Write<Namespace>>(),
    CommandEntry::group(operator::GROUP),
    CommandEntry::group(operator::AUTOPILOT),
    CommandEntry::command::<operator::AutopilotGetConfig>(),
    CommandEntry::command::<operator::AutopilotSetConfig>(),
    CommandEntry::command::<operator::AutopilotState>(),
    CommandEntry::group(operator::RAFT),
    CommandEntry::command::<operator::RaftApprovePeer>(),
    CommandEntry::command::<operator::RaftCompare>(),
    CommandEntry::command::<operator::RaftListPeers>(),
    CommandEntry::command::<operator::RaftRecover>(),
    CommandEntry::command::<operator::RaftRemovePeer>(),
    CommandEntry::command::<operator::RaftTransferLeader>(),
    CommandEntry::group(operator::USAGE),
    CommandEntry::command::<operator::UsageInstances>(),
    CommandEntry::group(Partition::GROUP),
    CommandEntry::command::<acl::PartitionBootstrap>(),
    CommandEntry::command::<tenancy::Create<Partition>>(),
    CommandEntry::command::<tenancy::Delete<Partition>>(),
    CommandEntry::command::<tenancy::List<Partition>>(),
    CommandEntry::command::<tenancy::Read<Partition>>(),
    CommandEntry::command::<tenancy::Update<Partition>>(),
    CommandEntry::command::<tenancy::Write<Partition>>(),
    CommandEntry::group(peering::GROUP),
    CommandEntry::command::<peering::Addresses>(),
    CommandEntry::command::<peering::Delete>(),
    CommandEntry::command::<peering::Doctor>(),
    CommandEntry::command::<peering::Establish>(),
    CommandEntry::command::<peering::ExportedServices>(),
    CommandEntry::command::<peering::GenerateToken>(),
    CommandEntry::command::<peering::List>(),
    CommandEntry::group(peering::quota::GROUP),
    CommandEntry::command::<peering::quota::List>(),
    CommandEntry::command::<peering::quota::Read>(),
    CommandEntry::command::<peering::quota::Set>(),
    CommandEntry::command::<peering::Read>(),
    CommandEntry::command::<peering::Resume>(),
    CommandEntry::command::<peering::Retry>(),
    CommandEntry::command::<peering::Suspend>(),
    CommandEntry::group(peering::terms::GROUP),
    CommandEntry::command::<peering::terms::Delete>(),
    CommandEntry::command::<peering::terms::List>(),
    CommandEntry::command::<peering::terms::Read>(),
    CommandEntry::command::<peering::terms::Set>(),
    CommandEntry::command::<Reload>(),
    CommandEntry::command::<Rtt>(),
    CommandEntry::group(services::GROUP),
    CommandEntry::command::<services::Deregister>(),
    CommandEntry::command::<services::Export>(),
    CommandEntry::command::<services::ExportedServices>(),
    CommandEntry::command::<services::ImportedServices>(),
    CommandEntry::command::<services::Register>(),
    CommandEntry::command::<services::Unexport>(),
    CommandEntry::group(snapshot::GROUP),
    CommandEntry::command::<snapshot::Decode>(),
    CommandEntry::command::<snapshot::Inspect>(),
    CommandEntry::command::<snapshot::Restore>(),
    CommandEntry::command::<snapshot::Save>(),
    CommandEntry::command::<Status<false>>(),
    CommandEntry::group(tls::GROUP),
    CommandEntry::group(tls::CA),
    CommandEntry::command::<tls::CaCreate>(),
    CommandEntry::group(tls::CERT),
    CommandEntry::command::<tls::CertCreate>(),
    CommandEntry::group(troubleshoot::GROUP),
    CommandEntry::command::<troubleshoot::Call>(),
    CommandEntry::command::<troubleshoot::Changes>(),
    CommandEntry::command::<troubleshoot::Ports>(),
    CommandEntry::command::<troubleshoot::Proxies>(),
    CommandEntry::command::<troubleshoot::Proxy>(),
    CommandEntry::command::<troubleshoot::Traffic>(),
    CommandEntry::command::<troubleshoot::Upstreams>(),
    CommandEntry::command::<Validate>(),
    CommandEntry::command::<Version>(),
    CommandEntry::command::<Watch>(),
];

const AGENT_PAGE: HelpPage = HelpPage {
    path: "agent",
    synopsis: "Run an agent",
    usage: &["[options]"],
    about: &["Start a Consul agent. The agent runs in the foreground until it is interrupted."],
};

fn agent_flags() -> Vec<FlagDoc> {
    let to_flag_doc = |flag: config::AgentFlag| FlagDoc {
        name: flag.name,
        hint: flag.hint,
        doc: flag.text.into(),
        section: Section::Command,
        default: None,
    };
    config::flags().into_iter().map(to_flag_doc).collect()
}

/// The action that `consul -v` runs to print the version.
pub(crate) const VERSION_ACTION: Action = CommandEntry::action_for::<Version>();

/// Consul commands that are not implemented yet, listed so that they are not reported as typos.
const UNIMPLEMENTED: &[&str] = &["connect envoy pipe-bootstrap", "resource"];

/// Returns the entry whose path is the longest prefix of `words`.
pub(crate) fn longest_match(words: &[String]) -> Option<&'static CommandEntry> {
    ENTRIES
        .iter()
        .filter(|entry| starts_with_path(words, entry.page.path))
        .max_by_key(|entry| entry.page.path.len())
}

/// Returns the unimplemented command that `words` starts with, if any.
pub(crate) fn find_unimplemented(words: &[String]) -> Option<&'static str> {
    UNIMPLEMENTED.iter().copied().find(|path| starts_with_path(words, path))
}

/// Returns the top-level commands and groups.
pub(crate) fn top_level() -> impl Iterator<Item = &'static CommandEntry> {
    ENTRIES.iter().filter(|entry| !entry.page.path.contains(' '))
}

/// Returns the direct children of the group at `path`.
pub(crate) fn children(path: &'static str) -> impl Iterator<Item = &'static CommandEntry> {
    ENTRIES.iter().filter(move |entry| {
        entry
            .page
            .path
            .strip_prefix(path)
            .and_then(|rest| rest.strip_prefix(' '))
            .is_some_and(|rest| !rest.contains(' '))
    })
}

fn starts_with_path(words: &[String], path: &str) -> bool {
    let mut words = words.iter();
    path.split(' ').all(|part| words.next().is_some_and(|word| word == part))
}

#[cfg(test)]
mod tests {
    use super::{ENTRIES, UNIMPLEMENTED, children, find_unimplemented, longest_match};
    use crate::subcommand::{CommandEntry, EntryKind};

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    fn path(line: &str) -> Option<&'static str> {
        longest_match(&words(line)).map(|entry: &CommandEntry| entry.page.path)
    }

    #[test]
    fn paths_are_sorted_and_unique() {
        let paths: Vec<&str> = ENTRIES.iter().map(|entry| entry.page.path).collect();
        assert!(paths.is_sorted_by(|a, b| a < b), "{paths:?}");
        assert!(UNIMPLEMENTED.is_sorted());
        assert!(UNIMPLEMENTED.iter().all(|path| !paths.contains(path)));
    }

    #[test]
    fn only_groups_have_children() {
        for entry in ENTRIES {
            let is_group = matches!(entry.kind, EntryKind::Group);
            assert_eq!(children(entry.page.path).count() > 0, is_group, "{}", entry.page.path);
            assert!(!entry.page.usage.is_empty() && !entry.page.about.is_empty());
        }
    }

    #[test]
    fn matches_longest_path_by_whole_words() {
        assert_eq!(path("operator raft list-peers x"), Some("operator raft list-peers"));
        assert_eq!(path("operator raft nosuch"), Some("operator raft"));
        assert_eq!(path("kvx"), None);
        assert_eq!(find_unimplemented(&words("resource list")), Some("resource"));
        assert_eq!(find_unimplemented(&words("operator raft list-peers")), None);
    }
}
