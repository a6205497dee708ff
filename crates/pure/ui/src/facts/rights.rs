//! What the reader of a page may see and do there.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access, Lack, Names, Required, Resource, Right},
    config_entry::rights::to_delete,
};
use serde::{Deserialize, Serialize};
use state::Reader;

use crate::page::{Page, Topic};

/// Something that can be done on a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Act {
    /// Making, renewing and deleting peerings.
    Connect,
    /// Choosing what peers see.
    Export,
    /// Allowing and denying callers.
    Authorise,
    /// Writing keys.
    Write,
    /// Changing tokens, policies and roles.
    Administer,
}

/// The rights that a reader has on a page.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rights {
    /// Rights without which nothing is seen there: `service:read`.
    pub unseen: Vec<Str>,
    /// Whether there may be more than the reader sees.
    pub is_partial: bool,
    /// What cannot be done there, each with the right that it takes: `peering:write`.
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
            // Which key it will be is not known yet.
            (Self::Write, _) => any(Resource::Key),
            (Self::Administer, _) => Right::to_all(Resource::Acl, Access::Write, tenancy),
        }
    }
}

impl Topic {
    /// What the page is about, as rights have it: without a right to any of it, the page is empty.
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

    /// What can be done there; the first is what its dialogs do.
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

/// The missing right as pages name it: `key:write on "app/mode"`.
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
        Lack::Unnamed => "a right of another kind".into(),
    }
}
