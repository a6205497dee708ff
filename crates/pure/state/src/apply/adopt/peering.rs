//! Imports peerings with their secrets and trust bundles, so that peers reconnect without a new
//! token.

use model::{
    PeeringState, Secret, Str, Timestamp,
    catalog::Locality,
    peering::{Peering, PeeringSecrets, RemoteInfo, StoredPeering, StreamStatus, TrustBundle},
    tenancy::{DEFAULT, default_name},
};

use super::{SnapshotImport, set_create_index};
use crate::{
    Key,
    apply::peering,
    consul_snapshot::{Message, Value},
    keys::peering_key,
};

fn decode_message<'b>(record: &Value<'b>) -> Result<Message<'b>, String> {
    let read = record.bytes().map(Message::read);
    read.and_then(Result::ok).ok_or_else(|| "it is corrupt".to_owned())
}

fn to_owned_strs(texts: &mut dyn Iterator<Item = &str>) -> Vec<Str> {
    texts.map(Str::from).collect()
}

impl SnapshotImport<'_> {
    pub(super) fn import_peering(&mut self, record: &Value<'_>) -> Result<(), String> {
        let row = decode_message(record)?;
        let damaged = |_| "it is corrupt".to_owned();
        let remote = row.message(17).map_err(damaged)?;
        let locality = remote.message(3).map_err(damaged)?;
        let deleted = row.message(4).map_err(damaged)?;
        let create = row.number(11);
        let modify = row.number(12);
        let peering = Peering {
            id: row.text(1).into(),
            name: row.text(2).into(),
            partition: default_name(),
            deleted_at: row.has_field(4).then(|| {
                let seconds = i64::try_from(deleted.number(1)).unwrap_or_default();
                Timestamp(seconds.saturating_mul(1_000_000_000))
            }),
            meta: row.string_map(5).map_err(damaged)?,
            // Only these peering states are stored. `ACTIVE` and `FAILING` are derived from the
            // stream status at read time.
            state: match row.number(6) {
                2 => PeeringState::Establishing,
                5 => PeeringState::Deleting,
                6 => PeeringState::Terminated,
                _ => PeeringState::Pending,
            },
            peer_id: row.text(7).into(),
            peer_ca_pems: row.texts(8).map(str::to_owned).collect(),
            peer_server_name: row.text(9).into(),
            peer_server_addresses: to_owned_strs(&mut row.texts(10)),
            stream_status: StreamStatus::default(),
            create_index: 0,
            modify_index: 0,
            remote: RemoteInfo {
                partition: remote.text(1).into(),
                datacenter: remote.text(2).into(),
                locality: Locality::checked(locality.text(1), locality.text(2)),
            },
        };
        let key = peering_key(DEFAULT, &peering.name);
        let manual_addresses = to_owned_strs(&mut row.texts(18));
        let row = StoredPeering { peering, manual_addresses, tunnel: None, live: None };
        self.write_at(modify, |tx| peering::put_peering(tx, row));
        set_create_index(&mut self.store.peerings, &key, create);
        Ok(())
    }

    pub(super) fn import_trust_bundle(&mut self, record: &Value<'_>) -> Result<(), String> {
        let row = decode_message(record)?;
        let create = row.number(6);
        let modify = row.number(7);
        let key = peering_key(DEFAULT, row.text(2));
        let bundle = TrustBundle {
            trust_domain: row.text(1).into(),
            peer_name: row.text(2).into(),
            partition: default_name(),
            root_pems: row.texts(4).map(str::to_owned).collect(),
            exported_partition: row.text(5).into(),
            create_index: 0,
            modify_index: 0,
        };
        self.write_at(modify, |tx| {
            tx.put_row(|store| &mut store.trust_bundles, key.clone(), bundle)
        });
        set_create_index(&mut self.store.trust_bundles, &key, create);
        Ok(())
    }

    pub(super) fn import_peering_secrets(&mut self, record: &Value<'_>) -> Result<(), String> {
        let row = decode_message(record)?;
        let damaged = |_| "it is corrupt".to_owned();
        let token = row.message(2).map_err(damaged)?;
        let stream = row.message(3).map_err(damaged)?;
        let secret = |text: &str| (!text.is_empty()).then(|| Secret::new(text.to_owned()));
        let secrets = PeeringSecrets {
            establishment: secret(token.text(1)),
            expires_at: None,
            active: secret(stream.text(1)),
            pending: secret(stream.text(2)),
            dialer: None,
        };
        let index = self.store.index;
        self.write_at(index, |tx| {
            tx.put(|store| &mut store.secrets, Key::of(&[row.text(1)]), secrets)
        });
        Ok(())
    }
}
