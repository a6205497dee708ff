//! Imports virtual IPs unchanged, since clients may have cached them.

use model::{
    Scope, Str,
    catalog::{CompoundServiceName, PeeredName, VirtualAddress},
    tenancy::{DEFAULT, default_name},
};

use super::{SnapshotImport, to_json};
use crate::{apply::virtual_addresses, consul_snapshot::Value};

impl SnapshotImport<'_> {
    pub(super) fn import_virtual_ip(&mut self, record: &Value<'_>) -> Result<(), String> {
        let service = record.get("Service").ok_or("the service is missing")?;
        let name = service.get("ServiceName").map_or("", |name| name.text("Name"));
        // Consul stores a virtual IP as its offset from the start of the address range, encoded as
        // an IPv6 address.
        let bytes = record.get("IP").and_then(Value::bytes).unwrap_or_default();
        let number = bytes.last_chunk().map_or(0, |last| u32::from_be_bytes(*last));
        let manual = to_json(record).get("ManualIPs").cloned().unwrap_or_default();
        let manual: Vec<Str> = serde_json::from_value(manual).unwrap_or_default();
        let index = |field| record.get(field).and_then(Value::number).unwrap_or_default();
        let row = VirtualAddress {
            service: PeeredName {
                service_name: CompoundServiceName {
                    name: name.into(),
                    namespace: default_name(),
                    partition: default_name(),
                },
                peer: Scope::peer(DEFAULT, service.text("Peer")).peer,
            },
            number,
            manual,
            create_index: index("CreateIndex"),
            modify_index: index("ModifyIndex"),
        };
        self.write_at(index("ModifyIndex"), |tx| {
            virtual_addresses::import_virtual_address(tx, row)
        });
        Ok(())
    }
}
