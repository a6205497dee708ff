//! Applies `http_config.block_endpoints` to UI pages, which are rendered without calling the API.

use config::HttpAccess;
use model::config_entry::KINDS;
use ui::page::{ConfigPage, PageKind};

/// Returns `true` if an endpoint that serves the data of `page` is blocked.
pub(super) fn is_blocked(access: &HttpAccess, page: &PageKind) -> bool {
    if !access.blocks_endpoints() {
        return false;
    }
    let (endpoints, name): (&[&str], &str) = match page {
        PageKind::Overview | PageKind::Search { includes_keys: false } => {
            (&["internal/ui/services", "internal/ui/nodes", "peerings"], "")
        }
        PageKind::Search { includes_keys: true } => {
            (&["internal/ui/services", "internal/ui/nodes", "peerings", "kv/"], "")
        }
        PageKind::Call(_) => (&["agent/troubleshoot/call", "catalog/services"], ""),
        PageKind::Changes => (&["operator/changes"], ""),
        PageKind::Settings => (&[], ""),
        PageKind::Peers | PageKind::Group { .. } => (&["peerings"], ""),
        PageKind::Peer { name, .. } => (&["peering/"], name),
        PageKind::Exports { .. } => (&["config/exported-services"], ""),
        PageKind::Services => (&["internal/ui/services"], ""),
        PageKind::Service { name } => (&["health/service/"], name),
        PageKind::Mesh(page) => page.endpoints(),
        PageKind::Nodes => (&["internal/ui/nodes"], ""),
        PageKind::Node { name } => (&["internal/ui/node/"], name),
        PageKind::Intentions(_) => (&["connect/intentions"], ""),
        PageKind::Keys { folder: key }
        | PageKind::NewKey { folder: key }
        | PageKind::Key { key } => (&["kv/"], key),
        PageKind::Config(page) => {
            let blocks = |path: &str| access.blocks(format!("/v1/config/{path}").as_bytes());
            return match page {
                ConfigPage::List => KINDS.into_iter().any(blocks),
                ConfigPage::Entry { kind, name } | ConfigPage::New { kind, name } => {
                    blocks(&format!("{kind}/{name}"))
                }
            };
        }
        // The list names the locked keys.
        PageKind::Sessions => (&["session/list", "kv/"], ""),
        PageKind::Acl(_) => (&["acl/tokens", "acl/policies", "acl/roles"], ""),
        PageKind::Login => (&[], ""),
    };
    endpoints.iter().any(|endpoint| access.blocks(format!("/v1/{endpoint}{name}").as_bytes()))
}
