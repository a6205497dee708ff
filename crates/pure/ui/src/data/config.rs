//! Data for the list and the editor of config entries.

use std::sync::Arc;

use model::{
    ConfigEntry, Indexed, Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    config_entry::{
        KINDS,
        permissions::{required_to_delete, required_to_write},
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use state::{Reader, query};

use super::permissions::describe_missing;
use crate::page::ConfigPage;

/// Stand-in for a private key. The editor's script replaces it with the stored key on saving.
pub(crate) const HIDDEN_KEY: &str = "<hidden>";

/// Kind that the form for a new entry offers first.
const DEFAULT_KIND: &str = "service-defaults";

/// Fields that the server maintains and that a write ignores.
const SERVER_FIELDS: [&str; 4] = ["CreateIndex", "ModifyIndex", "Hash", "Status"];

/// The data of a page below `config/`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigData {
    List(ConfigList),
    Entry(ConfigDocument),
    New(ConfigDraft),
}

/// The readable entries of a namespace, and the partition-wide ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigList {
    /// Entries by kind, then by name.
    pub rows: Vec<ConfigRow>,
    /// Read permissions that the caller lacks for at least one name.
    pub missing_reads: Vec<Str>,
    /// The kind that the caller can create, or else the permission that is missing.
    pub creatable_kind: Result<Str, Str>,
}

/// A summary of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigRow {
    pub kind: Str,
    pub name: Str,
    pub modify_index: u64,
    /// Warnings about settings that weaken mTLS or have no effect.
    pub warnings: Vec<Str>,
    /// The permission needed to delete the entry, if the caller lacks it.
    pub missing_to_delete: Option<Str>,
}

/// An entry with its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigDocument {
    pub row: ConfigRow,
    pub tenancy: Tenancy,
    /// Indented JSON, without the fields that the server maintains.
    pub json: Str,
    /// Indented JSON of the `Status` field, for the kinds that have one.
    pub status: Option<Str>,
    /// `true` if `json` has a stand-in for the private key.
    pub has_hidden_key: bool,
    /// The permission needed to write the entry as it is, if the caller lacks it.
    pub missing_to_write: Option<Str>,
}

/// The initial values of a new entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigDraft {
    pub kind: Str,
    pub name: Str,
    pub tenancy: Tenancy,
    /// The permission needed to write any entry of this kind, if the caller lacks it.
    pub missing_to_write: Option<Str>,
}

impl ConfigData {
    /// Returns `None` if the entry or the kind does not exist.
    pub(super) fn read(reader: &Reader<'_>, tenancy: &Tenancy, page: &ConfigPage) -> Option<Self> {
        match page {
            ConfigPage::List => Some(Self::List(ConfigList::read(reader, tenancy))),
            ConfigPage::Entry { kind, name } => {
                let tenancy = tenancy_of_kind(tenancy, kind);
                let (kind, name) = (kind.clone(), name.clone());
                let get = query::ConfigEntryGet { tenancy: tenancy.clone(), kind, name };
                let entry = reader.query(&get)?;
                Some(Self::Entry(ConfigDocument::new(reader, tenancy, &entry)))
            }
            ConfigPage::New { kind, name } => {
                let kind: &str = if kind.is_empty() { DEFAULT_KIND } else { kind };
                KINDS.contains(&kind).then(|| {
                    Self::New(ConfigDraft {
                        kind: kind.into(),
                        name: name.clone(),
                        tenancy: tenancy_of_kind(tenancy, kind),
                        missing_to_write: missing_to_create(reader, tenancy, kind),
                    })
                })
            }
        }
    }
}

impl ConfigList {
    fn read(reader: &Reader<'_>, tenancy: &Tenancy) -> Self {
        let mut rows = Vec::new();
        for kind in KINDS {
            let tenancy = tenancy_of_kind(tenancy, kind);
            let list = query::ConfigEntryList { tenancy: tenancy.clone(), kind: kind.into() };
            let entries: Vec<Arc<ConfigEntry>> = reader.query(&list);
            rows.extend(entries.iter().map(|entry| ConfigRow::new(reader, &tenancy, entry)));
        }
        let missing_read =
            |resource| missing(reader, &on_resource(resource, Access::Read, Names::Every, tenancy));
        let resources = [Resource::Service, Resource::Intention, Resource::Mesh];
        let one_kind_per_resource = [DEFAULT_KIND, "service-intentions", "proxy-defaults"];
        let creatable = one_kind_per_resource
            .into_iter()
            .find(|kind| missing_to_create(reader, tenancy, kind).is_none());
        Self {
            rows,
            missing_reads: resources.into_iter().filter_map(missing_read).collect(),
            creatable_kind: creatable
                .map(Str::from)
                .ok_or_else(|| "service:write, intention:write or mesh:write".into()),
        }
    }
}

impl ConfigRow {
    fn new(reader: &Reader<'_>, tenancy: &Tenancy, entry: &ConfigEntry) -> Self {
        let warnings = entry.warnings().into_iter().map(Str::from);
        let required = required_to_delete(tenancy, entry.kind(), entry.name());
        Self {
            kind: entry.kind().into(),
            name: entry.name().clone(),
            modify_index: entry.indexes().1,
            warnings: warnings.chain(entry.no_effect_warning().map(Str::from)).collect(),
            missing_to_delete: missing(reader, &required),
        }
    }
}

impl ConfigDocument {
    pub(super) fn new(reader: &Reader<'_>, tenancy: Tenancy, entry: &ConfigEntry) -> Self {
        let mut fields = match serde_json::to_value(entry) {
            Ok(Value::Object(fields)) => fields,
            _ => serde_json::Map::new(),
        };
        let status = fields.get("Status").map(|status| Str::from(format!("{status:#}")));
        fields.retain(|name, _| !SERVER_FIELDS.contains(&name.as_str()));
        // Page data is cached and the page may be on a shared screen, so the key stays out of both.
        let has_hidden_key = matches!(entry, ConfigEntry::InlineCertificate(_));
        if has_hidden_key {
            fields.insert("PrivateKey".to_owned(), HIDDEN_KEY.into());
        }
        Self {
            row: ConfigRow::new(reader, &tenancy, entry),
            json: format!("{:#}", Value::Object(fields)).into(),
            status,
            has_hidden_key,
            missing_to_write: missing(reader, &required_to_write(&tenancy, entry)),
            tenancy,
        }
    }
}

/// Returns the tenancy in which entries of `kind` are stored for a page in `tenancy`.
pub(super) fn tenancy_of_kind(tenancy: &Tenancy, kind: &str) -> Tenancy {
    if ConfigEntry::is_shared_kind(kind) {
        Tenancy::of_partition(&tenancy.partition)
    } else {
        tenancy.clone()
    }
}

/// The name is not known yet, so write access to any name is sufficient.
fn missing_to_create(reader: &Reader<'_>, tenancy: &Tenancy, kind: &str) -> Option<Str> {
    let resource = ConfigEntry::resource_of_kind(kind);
    missing(reader, &on_resource(resource, Access::Write, Names::Any, tenancy))
}

fn on_resource(resource: Resource, access: Access, names: Names, tenancy: &Tenancy) -> Required {
    match resource {
        Resource::Mesh => {
            Permission::unnamed(resource, access, &Tenancy::of_partition(&tenancy.partition))
        }
        _ => Required::Permission(Permission { resource, access, names, tenancy: tenancy.clone() }),
    }
}

fn missing(reader: &Reader<'_>, required: &Required) -> Option<Str> {
    reader.missing_permission(required).map(describe_missing)
}
