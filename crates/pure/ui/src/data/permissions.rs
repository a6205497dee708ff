//! The caller's ACL permissions on a page.

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access, MissingPermission, Names, Permission, Required, Resource},
    config_entry::permissions::required_to_delete,
};
use serde::{Deserialize, Serialize};
use state::Reader;

use crate::page::{Page, PageKind};

/// A write action that a page offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UiAction {
    /// Generate peering tokens, and establish or delete peerings.
    ManagePeerings,
    /// Edit the `exported-services` config entry.
    ExportServices,
    WriteIntentions,
    WriteKeys,
    /// Create, edit or delete tokens, policies and roles.
    ManageAcls,
}

/// The permissions that the caller lacks on a page.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PagePermissions {
    /// Read permissions that the page needs and the caller lacks, such as `service:read`. Without
    /// them, the page is empty.
    pub missing_reads: Vec<Str>,
    /// `true` if ACLs may have filtered the page's results.
    pub is_partial: bool,
    /// For each action that the caller may not perform, the permission that is missing, such as
    /// `peering:write`.
    pub missing_permission: BTreeMap<UiAction, Str>,
    /// Release 0.5.0 sends none, so its pages offer only commands.
    #[serde(default)]
    pub(crate) remedies: PermittedRemedies,
}

/// The remedies of findings that the caller may apply in the page's tenancy.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PermittedRemedies {
    pub(crate) manage_peerings: bool,
    pub(crate) export: bool,
    write_all_intentions: bool,
    /// The page's service, if the caller may write its intentions.
    write_intentions_of: Option<Str>,
}

impl PermittedRemedies {
    fn read(reader: &Reader<'_>, page: &Page) -> Self {
        let has = |required: Required| reader.missing_permission(&required).is_none();
        let may_write = |names| {
            has(permission(Resource::Intention, Access::Write, names, &page.location.tenancy))
        };
        let service = match &page.topic {
            PageKind::Service { name } => Some(name),
            PageKind::Call(draft) => Some(&draft.destination),
            _ => None,
        };
        Self {
            manage_peerings: has(UiAction::ManagePeerings.required_permissions(page)),
            export: has(UiAction::ExportServices.required_permissions(page)),
            write_all_intentions: may_write(Names::Every),
            write_intentions_of: service
                .filter(|it| may_write(Names::One(Str::clone(it))))
                .cloned(),
        }
    }

    pub(crate) fn allow_calls_to(&self, service: &str) -> bool {
        self.write_all_intentions || self.write_intentions_of.as_deref() == Some(service)
    }
}

impl PagePermissions {
    pub(super) fn read(reader: &Reader<'_>, page: &Page) -> Self {
        let tenancy = &page.location.tenancy;
        let partition = Tenancy::of_partition(&tenancy.partition);
        let all_namespaces = Tenancy::all_namespaces(&tenancy.partition);
        let any_node = permission(Resource::Node, Access::Read, Names::Any, tenancy);
        let read_permission = |resource: Resource, names| {
            let tenancy = match resource {
                Resource::Peering => &partition,
                // The namespace is the peer's, and access to imports does not depend on it.
                Resource::Service | Resource::Node if !page.location.peer.is_local() => {
                    &all_namespaces
                }
                // Nodes belong to the partition, but a namespace's own rules can grant them too.
                Resource::Node if reader.missing_permission(&any_node).is_some() => &partition,
                _ => tenancy,
            };
            let names = if is_named_resource(resource) { names } else { Names::Unnamed };
            permission(resource, Access::Read, names, tenancy)
        };
        let resources = page.topic.resources().iter();
        let missing_reads = resources
            .clone()
            .filter(|resource| {
                reader.missing_permission(&read_permission(**resource, Names::Any)).is_some()
            })
            .map(|resource| format!("{}:read", resource.as_str()).into());
        let actions = page.topic.actions().iter();
        let missing_permission = actions.filter_map(|action| {
            Some((
                *action,
                describe_missing(reader.missing_permission(&action.required_permissions(page))?),
            ))
        });
        Self {
            missing_reads: missing_reads.collect(),
            is_partial: resources.clone().any(|resource| {
                reader.missing_permission(&read_permission(*resource, Names::Every)).is_some()
            }),
            missing_permission: missing_permission.collect(),
            remedies: PermittedRemedies::read(reader, page),
        }
    }

    /// Returns `true` if the missing permissions leave the page empty.
    pub(crate) const fn hides_everything(&self, topic: &PageKind) -> bool {
        match topic {
            PageKind::Overview | PageKind::Search { .. } => {
                self.missing_reads.len() == topic.resources().len()
            }
            _ => !self.missing_reads.is_empty(),
        }
    }
}

impl UiAction {
    fn required_permissions(self, page: &Page) -> Required {
        let tenancy = &page.location.tenancy;
        let partition = Tenancy::of_partition(&tenancy.partition);
        let any = |resource| permission(resource, Access::Write, Names::Any, tenancy);
        match (self, &page.topic) {
            (Self::ManagePeerings, _) => {
                Permission::unnamed(Resource::Peering, Access::Write, &partition)
            }
            (Self::ExportServices, _) => {
                required_to_delete(&partition, "exported-services", &tenancy.partition)
            }
            (Self::WriteIntentions, PageKind::Service { name }) => {
                Permission::named(Resource::Intention, Access::Write, tenancy, name)
            }
            (Self::WriteIntentions, _) => any(Resource::Intention),
            (Self::WriteKeys, PageKind::Key { key }) => {
                Permission::named(Resource::Key, Access::Write, tenancy, key)
            }
            // The key is not known yet, so write access to any key is sufficient.
            (Self::WriteKeys, _) => any(Resource::Key),
            (Self::ManageAcls, _) => Permission::unnamed(Resource::Acl, Access::Write, tenancy),
        }
    }
}

impl PageKind {
    /// Returns the resource types that the page displays. The page is empty unless the caller can
    /// read each of them.
    const fn resources(&self) -> &'static [Resource] {
        match self {
            Self::Overview => &[Resource::Service, Resource::Node, Resource::Peering],
            // Each hop of a call names the permission that it lacks.
            Self::Call(_) | Self::Settings => &[],
            Self::Search { .. } => {
                &[Resource::Service, Resource::Node, Resource::Key, Resource::Peering]
            }
            Self::Peers | Self::Peer { .. } | Self::Group { .. } | Self::Exports { .. } => {
                &[Resource::Peering]
            }
            Self::Services | Self::Service { .. } => &[Resource::Service, Resource::Node],
            Self::Mesh(_) => &[Resource::Service, Resource::Node],
            Self::Nodes | Self::Node { .. } => &[Resource::Node],
            Self::Intentions(_) => &[Resource::Intention],
            Self::Keys { .. } | Self::Key { .. } | Self::NewKey { .. } => &[Resource::Key],
            // The resource depends on the kind, so the page reports hidden entries itself.
            Self::Config(_) | Self::Changes => &[],
            Self::Sessions => &[Resource::Session],
            Self::Acl(_) => &[Resource::Acl],
            Self::Login => &[],
        }
    }

    /// Returns the write actions that the page offers. The page's dialogs perform the first action
    /// in the list.
    pub(crate) const fn actions(&self) -> &'static [UiAction] {
        match self {
            Self::Overview | Self::Call(_) | Self::Search { .. } | Self::Settings => &[],
            Self::Peers => &[UiAction::ManagePeerings],
            Self::Peer { .. } => &[UiAction::ManagePeerings, UiAction::ExportServices],
            Self::Exports { .. } => &[UiAction::ExportServices],
            Self::Mesh(_) | Self::Changes | Self::Group { .. } => &[],
            Self::Service { .. } | Self::Intentions(_) => &[UiAction::WriteIntentions],
            Self::Keys { .. } | Self::Key { .. } | Self::NewKey { .. } => &[UiAction::WriteKeys],
            // Each row has its own permissions.
            Self::Config(_) | Self::Sessions => &[],
            Self::Acl(_) => &[UiAction::ManageAcls],
            Self::Services | Self::Nodes | Self::Node { .. } | Self::Login => &[],
        }
    }
}

const fn is_named_resource(resource: Resource) -> bool {
    !matches!(resource, Resource::Acl | Resource::Peering)
}

fn permission(resource: Resource, access: Access, names: Names, tenancy: &Tenancy) -> Required {
    Required::Permission(Permission { resource, access, names, tenancy: tenancy.clone() })
}

/// Formats a missing permission for display: `key:write on "app/mode"`.
pub(super) fn describe_missing(missing: MissingPermission) -> Str {
    match missing {
        MissingPermission::Permission(Permission { resource, access, names, .. }) => {
            let permission = format!("{}:{}", resource.as_str(), access.as_str());
            match names {
                Names::One(name) | Names::Prefix(name) if !name.is_empty() => {
                    format!("{permission} on \"{name}\"").into()
                }
                _ => permission.into(),
            }
        }
        MissingPermission::Concealed(_) | MissingPermission::Unnamed => "another permission".into(),
    }
}
