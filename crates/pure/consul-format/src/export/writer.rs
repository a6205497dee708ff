//! Collects the records of a `state.bin`, and the notes about the data that it leaves out.

use std::collections::{BTreeMap, BTreeSet};

use model::{sanitize_name, tenancy::DEFAULT};
use state::{Store, consul_snapshot::kinds, table_view::Tables};

use super::version::{ConsulVersion, Since};
use crate::{go, go_value::GoValue};

/// Consul's tables that get an index record, because blocking queries report their index.
const INDEXED_TABLES: [&str; 22] = [
    "acl-auth-methods",
    "acl-binding-rules",
    "acl-policies",
    "acl-roles",
    "acl-tokens",
    "checks",
    "config-entries",
    "connect-ca-roots",
    "connect-intentions",
    "coordinates",
    "gateway-services",
    "kvs",
    "mesh-topology",
    "nodes",
    "peering",
    "peering-trust-bundles",
    "prepared-queries",
    "service-virtual-ips",
    "services",
    "sessions",
    "system-metadata",
    "tombstones",
];

/// Flags without which a new leader would migrate intentions and virtual IPs again.
const SYSTEM_METADATA: [(&str, &str); 3] = [
    ("intention-format", "config-entry"),
    ("virtual-ips", "true"),
    ("virtual-ips-term-gateway", "true"),
];

pub(super) struct Writer<'s> {
    pub(super) store: &'s Store,
    pub(super) tables: Tables<'s>,
    pub(super) version: ConsulVersion,
    pub(super) datacenter: &'s str,
    pub(super) index: u64,
    /// Keys of the index records that are set to the snapshot's index. Consul would otherwise
    /// derive them from the remaining rows, and a reader that missed a deletion would keep waiting.
    pub(super) index_keys: BTreeSet<String>,
    state: Vec<u8>,
    notes: Notes,
}

#[derive(Default)]
pub(super) struct Notes {
    unsupported: BTreeSet<String>,
    /// Number of rows of each type in each other partition or namespace.
    tenancies: BTreeMap<String, BTreeMap<&'static str, usize>>,
    pub(super) protective: BTreeSet<String>,
    pub(super) warnings: BTreeSet<String>,
}

impl<'s> Writer<'s> {
    pub(super) fn new(store: &'s Store, version: ConsulVersion, datacenter: &'s str) -> Self {
        let index = store.index().max(store.restored_at()).max(1);
        Self {
            store,
            tables: Tables::of(store),
            version,
            datacenter,
            index,
            index_keys: INDEXED_TABLES.map(str::to_owned).into(),
            state: go! { "LastIndex": index }.to_bytes(),
            notes: Notes::default(),
        }
    }

    pub(super) fn record(&mut self, kind: u8, value: &GoValue) {
        self.state.push(kind);
        value.write(&mut self.state);
    }

    /// Returns `true` if a row is exported because it is in the default tenancy. Otherwise counts
    /// it as omitted, under the plural type name `rows`.
    pub(super) fn keeps(&mut self, rows: &'static str, partition: &str, namespace: &str) -> bool {
        let counts = self.omit_tenancy(partition, namespace);
        counts.map(|counts| *counts.entry(rows).or_default() += 1).is_none()
    }

    /// Notes a tenancy other than the default one as omitted, and returns its row counts.
    pub(super) fn omit_tenancy(
        &mut self,
        partition: &str,
        namespace: &str,
    ) -> Option<&mut BTreeMap<&'static str, usize>> {
        let name = match (is_default(partition), is_default(namespace)) {
            (true, true) => return None,
            (true, false) => named("namespace", namespace),
            (false, _) => named("partition", partition),
        };
        Some(self.notes.tenancies.entry(name).or_default())
    }

    pub(super) fn omit(&mut self, name: impl AsRef<str>) {
        self.notes.unsupported.insert(ascii(name.as_ref()));
    }

    /// Notes the `field` of `object` as omitted if the target release lacks that field. Consul
    /// ignores unknown fields, so the field need not be removed.
    pub(super) fn omit_unless(&mut self, since: Since, field: &str, object: &str) {
        if !self.version.has(since) {
            self.omit(format!("{field} of {object}"));
        }
    }

    /// Fails the export, because omitting the named data could grant access.
    pub(super) fn refuse(&mut self, name: impl AsRef<str>) {
        self.notes.protective.insert(ascii(name.as_ref()));
    }

    pub(super) fn warn(&mut self, text: impl AsRef<str>) {
        self.notes.warnings.insert(ascii(text.as_ref()));
    }

    /// Appends the flags and the index records. They must come last: once the flags are set, Consul
    /// allocates virtual IPs for the rows that it restores, and each row overwrites an index.
    pub(super) fn finish(mut self) -> (Vec<u8>, Notes) {
        let index = self.index;
        for (key, value) in SYSTEM_METADATA {
            let flag =
                go! { "Key": key, "Value": value, "CreateIndex": index, "ModifyIndex": index };
            self.record(kinds::SYSTEM_METADATA, &flag);
        }
        for key in std::mem::take(&mut self.index_keys) {
            self.record(kinds::INDEX, &go! { "Key": key, "Value": index });
        }
        (self.state, self.notes)
    }
}

impl Notes {
    pub(super) fn unsupported(&self) -> Vec<String> {
        let tenancies = self.tenancies.iter().map(|(name, counts)| {
            let counts: Vec<_> =
                counts.iter().map(|(rows, count)| format!("{rows}: {count}")).collect();
            if counts.is_empty() {
                ascii(name)
            } else {
                ascii(&format!("{name} ({})", counts.join(", ")))
            }
        });
        tenancies.chain(self.unsupported.iter().cloned()).collect()
    }
}

/// Returns `true` if a partition or namespace name denotes the default one.
pub(super) fn is_default(name: &str) -> bool {
    name.is_empty() || name == DEFAULT
}

/// Describes an object for a note, as in `the policy "ops"`.
pub(super) fn named(kind: &str, name: &str) -> String {
    format!("the {kind} \"{}\"", sanitize_name(name))
}

/// Replaces all but printable ASCII with `?`, so that a note can be sent in an HTTP header.
fn ascii(text: &str) -> String {
    text.replace(|c: char| !matches!(c, ' '..='~'), "?")
}
