//! `AutoConfig.InitialConfiguration`. Both bodies are protobuf messages inside a msgpack string.

mod messages;

use consul_format::GoValue;
use model::{Caller, Secret, Timestamp, connect::CaRoot};
use prost::Message;
use server::{AutoConfigure, AutoConfigured};

use self::messages::{
    Acl, Certificate, Config, Encryption, Gossip, QueryMeta, RaftIndex, Request, Response, Root,
    Roots, Tls, Tokens,
};
use crate::{
    call::Call,
    error::Error,
    method::{Method, methods},
    reply::Reply,
};

pub(crate) const METHODS: &[Method] =
    methods! { Method: Enrollment "AutoConfig.InitialConfiguration" => initial_configuration };

async fn initial_configuration(call: &Call) -> Result<Reply, Error> {
    let Request { datacenter, node, segment, jwt, csr, partition } =
        Request::decode(call.body().bytes().unwrap_or_default())
            .map_err(|_| "malformed auto_config request")?;
    call.require_datacenter(&datacenter)?;
    if !segment.is_empty() {
        return Err("network segments are not supported; remove the segment setting".into());
    }
    let request = AutoConfigure {
        node: node.as_str().into(),
        partition: partition.as_str().into(),
        intro_token: Secret::new(jwt),
        csr_pem: csr,
    };
    let configured = call.cluster().operate(&Caller::ANONYMOUS, request).await?;
    let response = response(*configured, node, partition, call.agent.rpc_ca_pems());
    Ok(Reply::value(GoValue::Raw(response.encode_to_vec())))
}

fn response(
    configured: AutoConfigured,
    node: String,
    partition: String,
    extra_ca_certificates: Vec<String>,
) -> Response {
    let AutoConfigured { settings, retry_join, gossip_key, agent_token, roots, roots_index, leaf } =
        configured;
    let encryption = gossip_key.map(|key| Encryption {
        key: key.expose().clone(),
        verify_incoming: settings.encrypt_verify_incoming,
        verify_outgoing: settings.encrypt_verify_outgoing,
    });
    Response {
        config: Some(Config {
            datacenter: settings.datacenter,
            primary_datacenter: settings.primary_datacenter,
            node_name: node.clone(),
            partition,
            acl: Some(Acl {
                enabled: settings.acl_enabled,
                policy_ttl: settings.policy_ttl,
                role_ttl: settings.role_ttl,
                token_ttl: settings.token_ttl,
                down_policy: settings.down_policy,
                default_policy: settings.default_policy,
                key_list_policy: settings.key_list_policy,
                tokens: agent_token.map(|token| Tokens { agent: token.expose().clone() }),
            }),
            gossip: Some(Gossip { encryption, retry_join }),
            tls: Some(Tls {
                verify_outgoing: settings.verify_outgoing,
                verify_server_hostname: settings.verify_server_hostname,
                cipher_suites: settings.tls_cipher_suites,
                min_version: settings.tls_min_version,
            }),
        }),
        roots: Some(Roots {
            active_root_id: roots.active_root_id,
            trust_domain: roots.trust_domain,
            roots: roots.roots.into_iter().map(root).collect(),
            meta: Some(QueryMeta { index: roots_index }),
        }),
        certificate: Some(Certificate {
            serial_number: leaf.serial_hex,
            pem: leaf.chain_pem,
            agent: node,
            agent_uri: leaf.uri,
            valid_after: Some(timestamp(leaf.not_before)),
            valid_before: Some(timestamp(leaf.not_after)),
            index: Some(RaftIndex { create: leaf.index, modify: leaf.index }),
        }),
        extra_ca_certificates,
    }
}

fn root(root: CaRoot) -> Root {
    Root {
        id: root.id,
        name: root.name,
        serial_number: root.serial_number,
        signing_key_id: root.signing_key_id,
        external_trust_domain: root.external_trust_domain,
        not_before: Some(timestamp(root.not_before)),
        not_after: Some(timestamp(root.not_after)),
        root_cert: root.root_cert,
        intermediate_certs: root.intermediate_certs,
        active: root.active,
        private_key_type: root.private_key_type,
        private_key_bits: root.private_key_bits,
        index: Some(RaftIndex { create: root.create_index, modify: root.modify_index }),
    }
}

/// Converts a certificate's time, which has whole seconds.
const fn timestamp(time: Timestamp) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: time.0.div_euclid(1_000_000_000), nanos: 0 }
}
