//! Data for the page of a peer group: its members, and the configuration that names it.

use model::{
    PeerName, QualifiedName, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    peering::{PeeringTerms, group_reference},
};
use serde::{Deserialize, Serialize};
use state::{Reader, peer_groups, query};

use super::Rule;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// The group as `group:NAME`.
    pub name: PeerName,
    pub members: Vec<PeerName>,
    /// The services as the `exported-services` entry names them, including wildcards. `None`
    /// without `mesh:read`.
    pub exports: Option<Vec<QualifiedName>>,
    /// The intentions that the caller may read, highest precedence first.
    pub rules: Vec<Rule>,
    pub may_hide_rules: bool,
    pub terms: Option<PeeringTerms>,
}

impl Group {
    /// Returns `None` if the group has no members, and nothing that the caller may read names it.
    pub(super) fn read(reader: &Reader<'_>, partition: &Str, group: &str) -> Option<Self> {
        let may_read = |resource| {
            let tenancy = Tenancy::of_partition(partition);
            let required = Permission::unnamed(resource, Access::Read, &tenancy);
            reader.missing_permission(&required).is_none()
        };
        if !may_read(Resource::Peering) {
            return None;
        }
        let name = group_reference(group);
        let exports: Option<Vec<QualifiedName>> = may_read(Resource::Mesh).then(|| {
            let patterns = reader.exports(partition).consumers_by_pattern().into_iter();
            patterns.filter(|(_, peers)| peers.contains(&name)).map(|(it, _)| it).collect()
        });
        let tenancy = Tenancy::all_namespaces(partition);
        let every_intention = Required::Permission(Permission {
            resource: Resource::Intention,
            access: Access::Read,
            names: Names::Every,
            tenancy: tenancy.clone(),
        });
        let entries = reader.query(&query::IntentionList { tenancy, keep_groups: true });
        let mut rules = Rule::from_entries(reader, &entries);
        rules.retain(|rule| rule.peer.matches(&name));
        let members = peer_groups::members(reader, partition, group);
        let terms = peer_groups::own_terms(reader, partition, &name).as_deref().cloned();
        let is_named =
            terms.is_some() || !rules.is_empty() || exports.iter().any(|it| !it.is_empty());
        let may_hide_rules = reader.missing_permission(&every_intention).is_some();
        (is_named || !members.is_empty()).then_some(Self {
            name,
            members,
            exports,
            rules,
            may_hide_rules,
            terms,
        })
    }
}
