//! Exports the CA, peerings and virtual IPs.

use std::{collections::BTreeMap, net::Ipv4Addr};

use model::{
    Indexed, PeeringState, Secret, Str, Timestamp,
    connect::CaState,
    import_quota::ImportQuotaConfig,
    peering::{Peering, PeeringSecrets, StoredPeering, StreamStatus},
    tenancy::DEFAULT,
};
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};
use state::{Key, Reader, consul_snapshot::kinds};

use super::writer::{Writer, named};
use crate::{encode, go, go_value::GoValue, message_writer::MessageWriter};

pub(super) fn write_ca(writer: &mut Writer<'_>) {
    let Some(ca) = writer.tables.ca.rows().next() else { return };
    let indexes =
        go! { "CreateIndex": ca.create_index, "ModifyIndex": writer.tables.ca.max_index() };
    for root in &ca.roots {
        let retired = ca.retired.get(&root.id).copied();
        writer.record(kinds::CA_ROOT, &encode::ca_root(root).with("RotatedOutAt", retired));
    }
    let config = provider_config(ca);
    if ca.vault.is_none() {
        let provider = go! {
            "ID": provider_id(&config, ca.settings().key_kind.type_and_bits()),
            "PrivateKey": ca.private_key.expose(),
            "RootCert": ca.active_root().map(|root| &root.root_cert),
        };
        writer.record(kinds::CA_PROVIDER, &provider.merged(indexes.clone()));
        // Continue Consul's counter of certificate serial numbers from the snapshot's index. That
        // repeats no number, because Consul uses at most one for each Raft index.
        writer.index_keys.insert("connect-ca-builtin-serial".to_owned());
    }
    let record = go! {
        "ClusterID": &ca.cluster_id,
        "Provider": if ca.vault.is_some() { "vault" } else { "consul" },
        "Config": GoValue::of(&config),
    };
    writer.record(kinds::CA_CONFIG, &record.merged(indexes).with_float_settings());
}

/// Returns the CA's configuration with its secrets in place of their placeholders.
fn provider_config(ca: &CaState) -> BTreeMap<Str, Json> {
    let settings = ca.settings();
    let mut config = settings.config;
    if settings.private_key.is_some() {
        config.insert("PrivateKey".into(), json!(ca.private_key.expose()));
    }
    // If either key setting is present, write both. Consul would otherwise use its fixed default
    // for the missing one, which may not fit the other.
    if config.contains_key("PrivateKeyType") || config.contains_key("PrivateKeyBits") {
        let (kind, bits) = settings.key_kind.type_and_bits();
        config.insert("PrivateKeyType".into(), kind.into());
        config.insert("PrivateKeyBits".into(), bits.into());
    }
    if let Some(vault) = &settings.vault {
        config.extend(vault.redacted());
        if let Some(token) = config.get_mut("Token") {
            *token = json!(vault.token.expose());
        }
        if let Some(login) = config.get_mut("AuthMethod") {
            login["Params"] = json!(vault.login_params.expose());
        }
    }
    config
}

/// Computes the ID under which Consul looks up the CA's private key. If the record has any other
/// ID, Consul does not find the key and creates a new root.
fn provider_id(config: &BTreeMap<Str, Json>, (kind, bits): (&str, u32)) -> String {
    let text = |name: &str| config.get(name).and_then(Json::as_str).unwrap_or_default();
    let digest =
        Sha256::digest(format!("{},{},{kind},{bits},true", text("PrivateKey"), text("RootCert")));
    digest.chunks(1).map(hex::encode).collect::<Vec<_>>().join(":")
}

pub(super) fn write_peerings(writer: &mut Writer<'_>) {
    for (key, row) in writer.tables.peerings.entries() {
        if !writer.keeps("peerings", &row.peering.partition, DEFAULT) {
            continue;
        }
        note_tunnel(writer, row);
        let mut peering = row.peering.clone();
        peering.stream_status = StreamStatus::default();
        // For a live peering, Consul stores only the initial state of a dialer or an acceptor, and
        // derives the current state from the stream.
        match peering.state {
            PeeringState::Deleting => {
                peering.deleted_at = peering.deleted_at.or(Some(Timestamp(1)))
            }
            PeeringState::Terminated => {}
            _ if row.is_dialer() => peering.state = PeeringState::Establishing,
            _ => peering.state = PeeringState::Pending,
        }
        writer.record(
            kinds::PEERING,
            &GoValue::Raw(encode::peering(&peering, &row.manual_addresses)),
        );
        for bundle in writer.tables.trust_bundles.below(key) {
            writer.record(kinds::PEERING_BUNDLE, &GoValue::Raw(encode::trust_bundle(bundle)));
        }
        for secrets in writer.tables.secrets.below(&Key::of(&[&peering.id])) {
            let mut secrets = secrets.clone();
            if secrets.expires_at.is_some() {
                secrets.establishment = None;
                writer.warn(format!(
                    "the unused token for {} is invalidated, because Consul would accept it \
                     forever; generate a new one",
                    named("peer", &peering.name)
                ));
            }
            writer.record(
                kinds::PEERING_SECRETS,
                &GoValue::Raw(encode_secrets(&peering.id, &secrets)),
            );
        }
        writer.warn("unless its default policy is deny, Consul admits the calls from peers that match no intention");
    }
}

fn note_tunnel(writer: &mut Writer<'_>, row: &StoredPeering) {
    if row.tunnel.is_none() || !row.peering.state.is_live() {
        return;
    }
    let Peering { name, partition, .. } = &row.peering;
    let peer = named("peer", name);
    if row.admits_calls() {
        return writer.omit(format!(
            "the tunnel of {peer}, without which calls into the outbound-only cluster fail"
        ));
    }
    let exports = Reader::new(writer.store).exports(partition).peers_by_pattern();
    if exports.values().any(|peers| peers.contains(name)) {
        writer.refuse(format!("the exports to {peer}, which only -one-way withholds"));
    } else {
        writer.omit(format!("-one-way of {peer}"));
    }
}

fn encode_secrets(id: &str, secrets: &PeeringSecrets) -> Vec<u8> {
    fn text(secret: Option<&Secret<String>>) -> &str {
        secret.map_or("", |secret| secret.expose())
    }
    let establishment = MessageWriter::default().text(1, text(secrets.establishment.as_ref()));
    let stream = MessageWriter::default()
        .text(1, text(secrets.active.as_ref()))
        .text(2, text(secrets.pending.as_ref()));
    let mut message = MessageWriter::default().text(1, id);
    for (field, part) in [(2, establishment.finish()), (3, stream.finish())] {
        if !part.is_empty() {
            message = message.message(field, &part);
        }
    }
    message.finish()
}

pub(super) fn note_peering_terms(writer: &mut Writer<'_>) {
    for terms in writer.tables.peering_terms.rows() {
        if !writer.keeps("peering terms", &terms.partition, DEFAULT) {
            continue;
        }
        let peer = named("peer", &terms.name);
        let protective = [
            (terms.suspended, "the suspension"),
            (terms.ends_at.is_some(), "the end date"),
            (terms.imports.is_some(), "the allow-list"),
            (terms.hide_instances, "the hidden instances"),
        ];
        for (_, term) in protective.into_iter().filter(|(is_set, _)| *is_set) {
            writer.refuse(format!("{term} in the terms of {peer}"));
        }
        if terms.has_limits() {
            writer.omit(format!("the limits in the terms of {peer}"));
        }
    }
}

pub(super) fn note_peer_groups(writer: &mut Writer<'_>) {
    for group in writer.tables.peer_groups.below(&Key::of(&[DEFAULT])) {
        let name = named("peer group", group);
        writer.warn(format!("{name} is replaced by its members in exports and intentions"));
    }
}

pub(super) fn note_peering_tombstones(writer: &mut Writer<'_>) {
    for tombstone in writer.tables.farewells.rows() {
        let name = named("peer", &tombstone.row.peering.name);
        writer.warn(format!(
            "{name} may not have learned that its peering was deleted; delete it there too"
        ));
    }
}

pub(super) fn write_virtual_addresses(writer: &mut Writer<'_>) {
    let offset =
        |number: u32| GoValue::Raw(Ipv4Addr::from(number).to_ipv6_mapped().octets().to_vec());
    for row in writer.tables.virtual_addresses.rows() {
        let name = &row.service.service_name;
        if !writer.keeps("virtual IPs", &name.partition, &name.namespace) {
            continue;
        }
        if !row.manual.is_empty() {
            let service = named("service", &name.name);
            writer.omit_unless(&[(16, 0)], "the manual virtual IPs", &service);
            if writer.version.has(&[(16, 0)]) {
                writer.warn(format!(
                    "Consul does not restore the manual virtual IPs of {service}; assign them again"
                ));
            }
        }
        let record = go! {
            "Service": GoValue::of(&row.service),
            "IP": offset(row.number),
            "ManualIPs": (!row.manual.is_empty()).then(|| GoValue::of(&row.manual)),
            "CreateIndex": row.create_index,
            "ModifyIndex": row.modify_index,
        };
        writer.record(kinds::VIRTUAL_ADDRESS, &record);
    }
    let free = writer.tables.free_virtual_addresses.entries();
    let free =
        free.filter_map(|(key, ())| Some((key.parts().first()?.parse::<u32>().ok()?, false)));
    // Write the allocation counter too. Without it, Consul would assign the exported virtual IPs a
    // second time.
    let counter = writer.tables.last_virtual_address.rows().map(|last| (*last, true));
    for (number, is_counter) in free.chain(counter) {
        writer.record(
            kinds::FREE_VIRTUAL_ADDRESS,
            &go! { "IP": offset(number), "IsCounter": is_counter },
        );
    }
}

pub(super) fn note_service_exports(writer: &mut Writer<'_>) {
    for export in writer.tables.service_exports.rows() {
        if writer.keeps("v2 resources", &export.partition, &export.namespace) {
            writer.omit(format!(
                "{} (its exported-services entry remains)",
                named("v2 resource", &export.name)
            ));
        }
    }
}

pub(super) fn note_import_quota(writer: &mut Writer<'_>) {
    if writer
        .tables
        .import_quota
        .rows()
        .any(|quota| !quota.same_content(&ImportQuotaConfig::default()))
    {
        writer.omit("the import quotas");
    }
}
