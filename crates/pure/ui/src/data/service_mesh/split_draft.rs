//! Data for the form that changes the weights of a service's splitter.

use model::{
    ServiceName, Str, Tenancy,
    acl::{Access, Permission, Resource},
    config_entry::{Entries, EntryKind, ServiceResolver, ServiceSplitter},
};
use serde::{Deserialize, Serialize};
use serde_json::json;
use state::Reader;

use crate::{
    data::{config::ConfigData, permissions::describe_missing},
    page::ConfigPage,
};

/// A service's splitter, or an empty one if it has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitDraft {
    pub json: Str,
    /// The index for check-and-set; 0 if the entry does not exist.
    pub modify_index: u64,
    /// The subsets that the service's resolver defines.
    pub subsets: Vec<Str>,
    pub missing_to_write: Option<Str>,
}

impl SplitDraft {
    /// Reads the splitter of `name`, which the token must be able to read. Returns `None` if the
    /// service has no splitter and fewer than two subsets to split between.
    pub(super) fn read(reader: &Reader<'_>, tenancy: &Tenancy, name: &ServiceName) -> Option<Self> {
        let resolver = Entries::entry(reader, tenancy, ServiceResolver::KIND, name)
            .and_then(ServiceResolver::of);
        let subsets: Vec<Str> = resolver.iter().flat_map(|it| it.subsets.keys().cloned()).collect();
        let page =
            ConfigPage::Entry { kind: ServiceSplitter::KIND.into(), name: name.clone().into() };
        if let Some(ConfigData::Entry(entry)) = ConfigData::read(reader, tenancy, &page) {
            return Some(Self {
                json: entry.json,
                modify_index: entry.row.modify_index,
                subsets,
                missing_to_write: entry.missing_to_write,
            });
        }
        let write = Permission::named(Resource::Service, Access::Write, tenancy, name.as_shared());
        (subsets.len() > 1).then(|| Self {
            json: json!({"Kind": ServiceSplitter::KIND, "Name": name}).to_string().into(),
            modify_index: 0,
            subsets,
            missing_to_write: reader.missing_permission(&write).map(describe_missing),
        })
    }
}
