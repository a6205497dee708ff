//! The caller's ACL permissions on a page.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access, Lack, Names, Required, Resource, Right},
    config_entry::rights::to_delete,
};
use serde::{Deserialize, Serialize};
use state::Reader;

use crate::page::{Page, Topic};

/// A write action that a page offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Act {
    /// Generate tokens, and establish or delete peerings.
    Connect,
    /// Edit the `exported-services` config entry.
    Export,
    Authorise,
    Write,
    /// Create, edit or delete tokens, policies and roles.
    Administer,
}

/// The permissions that the caller lacks on a page.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rights {
    /// Missing permissions without which the page is empty, such as `service:read`.
    pub unseen: Vec<Str>,
    /// `true` if ACLs may have filtered the page's results.
    pub is_partial: bool,
    /// The missing permission of each denied action, such as `peering:write`.
    pub lacking: BTreeMap<Act, Str>,
}

impl Rights {
    pub(super) fn read(reader: &Reader<'_>, page: &Page) -> Self {
        let tenancy = &page.place.tenancy;
        let about = |resource, names| {
            let names = if has_names(resource) { names } else { Names::Unnamed };
            of(resource, Access::Read, names, tenancy)
        };
        let shown = page.topic.shown().iter();
        let unseen = shown
            .clone()
            .filter(|resource| reader.lack(&about(**resource, Names::Any)).is_some())
            .map(|resource| format!("{}:read", resource.as_str()).into());
        let acts = page.topic.acts().iter();
        let lacking = acts.filter_map(|act| Some((*act, words(reader.lack(&act.requires(page))?))));
        Self {
            unseen: unseen.collect(),
            is_partial: shown
                .clone()
                .any(|resource| reader.lack(&about(*resource, Names::Every)).is_some()),
            lacking: lacking.collect(),
        }
    }
}

impl Act {
    fn requires(self, page: &Page) -> Required {
        let tenancy = &page.place.tenancy;
        let any = |resource| of(resource, Access::Write, Names::Any, tenancy);
        match (self, &page.topic) {
            (Self::Connect, _) => {
                let partition = Tenancy::of_partition(&tenancy.partition);
                Right::to_all(Resource::Peering, Access::Write, &partition)
            }
            (Self::Export, _) => to_delete(tenancy, "exported-services", &tenancy.partition),
            (Self::Authorise, Topic::Service { name }) => {
                Right::to(Resource::Intention, Access::Write, tenancy, name)
            }
            (Self::Authorise, _) => any(Resource::Intention),
            (Self::Write, Topic::Key { key }) => {
                Right::to(Resource::Key, Access::Write, tenancy, key)
            }
            // The key is not known yet, so write access to any key suffices.
            (Self::Write, _) => any(Resource::Key),
            (Self::Administer, _) => Right::to_all(Resource::Acl, Access::Write, tenancy),
        }
    }
}

impl Topic {
    /// Returns the resources that the page displays. It is empty unless the caller can read each of
    /// them.
    const fn shown(&self) -> &'static [Resource] {
        match self {
            Self::Peers | Self::Peer { .. } | Self::Exports { .. } => &[Resource::Peering],
            Self::Services | Self::Service { .. } => &[Resource::Service, Resource::Node],
            Self::Nodes | Self::Node { .. } => &[Resource::Node],
            Self::Intentions(_) => &[Resource::Intention],
            Self::Keys { .. } | Self::Key { .. } | Self::NewKey { .. } => &[Resource::Key],
            Self::Acl(_) => &[Resource::Acl],
            Self::Login => &[],
        }
    }

    /// Returns the page's actions. The first is the one that its dialogs perform.
    pub(crate) const fn acts(&self) -> &'static [Act] {
        match self {
            Self::Peers => &[Act::Connect],
            Self::Peer { .. } => &[Act::Connect, Act::Export],
            Self::Exports { .. } => &[Act::Export],
            Self::Service { .. } | Self::Intentions(_) => &[Act::Authorise],
            Self::Keys { .. } | Self::Key { .. } | Self::NewKey { .. } => &[Act::Write],
            Self::Acl(_) => &[Act::Administer],
            Self::Services | Self::Nodes | Self::Node { .. } | Self::Login => &[],
        }
    }
}

const fn has_names(resource: Resource) -> bool {
    !matches!(resource, Resource::Acl | Resource::Peering)
}

fn of(resource: Resource, access: Access, names: Names, tenancy: &Tenancy) -> Required {
    Required::Right(Right { resource, access, names, tenancy: tenancy.clone() })
}

/// Formats a missing permission for display: `key:write on "app/mode"`.
pub(super) fn words(lack: Lack) -> Str {
    match lack {
        Lack::Right(Right { resource, access, names, .. }) => {
            let right = format!("{}:{}", resource.as_str(), access.as_str());
            match names {
                Names::One(name) | Names::Below(name) if !name.is_empty() => {
                    format!("{right} on \"{name}\"").into()
                }
                _ => right.into(),
            }
        }
        Lack::Unnamed => "another permission".into(),
    }
}
