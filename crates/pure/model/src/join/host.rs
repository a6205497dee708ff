//! The record of a host that has joined, and its ACL tokens.

use serde::{Deserialize, Serialize};

use super::{
    error::NameOwner,
    removal::{CertifiedServices, Removal},
    stored::JoinRole,
    workloads::{GATEWAY_SERVICE, Workloads, split_service},
};
use crate::{
    NodeName, Secret, Str, Tenancy, Timestamp,
    acl::{Link, NodeIdentity, Policy, ServiceIdentity, TemplatedPolicy, Token},
    host_id::HostId,
    tenancy::DEFAULT,
};

const MAX_NODE_NAME_BYTES: usize = 128;

const DNS_TEMPLATE: &str = "builtin/dns";

const GATEWAY_RULES: &str = r#"mesh = "write"
peering = "read"
service "mesh-gateway" { policy = "write" }
service_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
"#;
/// Rules that let a gateway read the services of every namespace. They are added only in the
/// default partition, because release 0.5 cannot parse them in another. There, the gateway has
/// implied access instead.
const ALL_NAMESPACES_RULES: &str = r#"namespace_prefix "" {
  service_prefix "" { policy = "read" }
}
"#;

/// Rules of the policy `viewer`, which `cluster init` creates.
pub const VIEWER_RULES: &str = r#"agent_prefix "" { policy = "read" }
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read" }
namespace_prefix "" {
  service_prefix "" { policy = "read" }
}
operator = "read"
peering = "read"
# The operator rule implies mesh:read, which reveals the keys of inline certificates.
mesh = "deny"
"#;

/// The program that uses one of a host's ACL tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenPurpose {
    Agent,
    #[serde(rename = "DNS")]
    Dns,
    Gateway,
    /// A service, named as `NAME` or `NAMESPACE/NAME`.
    Service(Str),
}

impl TokenPurpose {
    /// Lists the tokens of a host that runs `workloads`.
    pub fn all(workloads: &Workloads) -> Vec<Self> {
        let mut purposes = vec![Self::Agent, Self::Dns];
        purposes.extend(workloads.gateway.then_some(Self::Gateway));
        purposes.extend(workloads.services.iter().cloned().map(Self::Service));
        purposes
    }

    /// Returns the tenancy of the ACL token, for a host in `partition`.
    pub fn tenancy(&self, partition: &Str) -> Tenancy {
        let namespace = match self {
            Self::Service(service) => split_service(service).0,
            Self::Agent | Self::Dns | Self::Gateway => DEFAULT,
        };
        Tenancy { partition: partition.clone(), namespace: namespace.into() }
    }
}

/// One of a host's ACL tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostToken {
    pub purpose: TokenPurpose,
    #[serde(rename = "AccessorID")]
    pub accessor_id: Str,
    #[serde(rename = "SecretID")]
    pub secret_id: Secret<String>,
}

/// One of a host's ACL tokens, as the leader proposes it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProposedToken {
    pub purpose: TokenPurpose,
    pub token: Token,
    /// A policy for this token alone. Its ID is the token's accessor ID.
    pub policy: Option<Policy>,
}

impl ProposedToken {
    /// Returns `true` if `policy` has exactly the rules that are generated for a gateway in the
    /// default partition.
    pub fn is_gateway_policy(policy: &Policy) -> bool {
        policy.rules.strip_prefix(GATEWAY_RULES) == Some(ALL_NAMESPACES_RULES)
    }

    /// Returns `true` if `policy` was generated for `token` as a gateway outside the default
    /// partition, and still has those rules.
    pub fn is_partition_gateway(token: &Token, policy: &Policy) -> bool {
        policy.id == token.accessor_id
            && &*policy.tenancy().partition != DEFAULT
            && policy.rules.starts_with(GATEWAY_RULES)
    }

    /// Returns `true` for the DNS token of a joined host, while it has its template.
    pub fn is_dns_token(token: &Token, datacenter: &str) -> bool {
        let mut templates = token.grants.templated_policies.iter();
        // A namespace's administrator can add the template to the token of a service.
        token.host.is_some()
            && &*token.tenancy().namespace == DEFAULT
            && templates.any(|it| &*it.template_name == DNS_TEMPLATE && it.applies_in(datacenter))
    }
}

impl HostToken {
    /// Builds the ACL objects that grant what the token's purpose needs.
    pub fn propose(self, node: &NodeIdentity, partition: &Str, now: Timestamp) -> ProposedToken {
        let Self { purpose, accessor_id, secret_id } = self;
        let tenancy = purpose.tenancy(partition);
        let mut token = Token::new(&tenancy, accessor_id.clone(), secret_id);
        let mut policy = None;
        let grants = &mut token.grants;
        let label = match &purpose {
            TokenPurpose::Agent => {
                grants.node_identities.push(node.clone());
                "Agent".to_owned()
            }
            TokenPurpose::Dns => {
                grants.templated_policies.push(TemplatedPolicy::new(DNS_TEMPLATE, None));
                "DNS".to_owned()
            }
            TokenPurpose::Service(service) => {
                let service_name = split_service(service).1.into();
                let identity = ServiceIdentity { service_name, datacenters: Vec::new() };
                grants.service_identities.push(identity);
                format!("Service {service}")
            }
            TokenPurpose::Gateway => {
                grants.policies.push(Link { id: accessor_id.clone(), name: "".into() });
                let wider = if &**partition == DEFAULT { ALL_NAMESPACES_RULES } else { "" };
                policy = Some(Policy {
                    name: format!("{GATEWAY_SERVICE}-{accessor_id}").into(),
                    id: accessor_id,
                    description: format!("Mesh gateway on node {}", node.node_name).into(),
                    rules: [GATEWAY_RULES, wider].concat().into(),
                    ..Policy::new(&tenancy)
                });
                "Mesh gateway".to_owned()
            }
        };
        token.description = format!("{label} on node {}", node.node_name).into();
        token.local = true;
        token.create_time = now;
        ProposedToken { purpose, token, policy }
    }
}

/// The effect of removing a host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostRemoval {
    /// `false` if the cluster had no record of the host.
    pub found: bool,
    /// Accessor IDs of the deleted ACL tokens.
    pub deleted_tokens: Vec<Str>,
    /// The holder that still keeps another host from joining under the node name, if any.
    pub name_held_by: Option<NameOwner>,
    /// `true` for a server. It has the agent CA's key, so it can rejoin until that CA is rotated.
    #[serde(rename = "HasCAKey")]
    pub has_ca_key: bool,
    /// The record of this removal, or of an earlier one if `found` is `false`. `None` for an
    /// unknown name, and for the reason in `unrecorded`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<Box<Removal>>,
    /// The reason why a host that was found has no record. A leader of release 0.4 sets neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrecorded: Option<Unrecorded>,
    /// Instances of the host's services, as `NODE/ID`, on nodes that have no agent. The host's
    /// tokens may have registered them before they were confined to its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub strays: Vec<Str>,
    /// `true` if an earlier record had a weaker kind, such as `left`, which this removal raises.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub raised: bool,
}

/// The reason why a removal left no record, so that the host's certificates stay valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unrecorded {
    /// The cluster's apply version is too low.
    ApplyVersion,
    /// The table holds the maximum number of live denials.
    TableFull,
    /// No host has the name, and none was removed under it.
    UnknownName,
}

/// A row of the table of joined hosts. It reserves the name until the host is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedHost {
    pub node: NodeName,
    pub partition: Str,
    /// The request with which the host joined. `None` if an operator requested its ACL tokens.
    pub claim: Option<JoinClaim>,
    pub tokens: Vec<HostToken>,
    /// `None` until the cluster's apply version has host IDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<HostId>,
    /// Every service for which the host has ever had a token, since certificates outlive tokens.
    #[serde(default, skip_serializing_if = "is_default")]
    pub services: CertifiedServices,
    /// The ID that the host's node had when it was last deregistered.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub node_id: Str,
    /// The address that the node had then.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub address: Str,
    /// ID of the join token that admitted the host, if `claim` now has another.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub first_join_token: Str,
    /// IDs of the stored join tokens with which the host has added services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_join_tokens: Vec<Str>,
    /// Time by which the certificates that the host got before it had an ID have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmarked_until: Option<Timestamp>,
}

impl JoinedHost {
    /// Returns the IDs of the first and the last join token with which the host joined, and of
    /// those with which it added services.
    pub fn join_tokens(&self) -> Vec<Str> {
        let last = self.claim.as_ref().map(|claim| &claim.token_id);
        let ids = [&self.first_join_token].into_iter().chain(last).filter(|id| !id.is_empty());
        let mut ids: Vec<Str> = ids.cloned().collect();
        ids.dedup();
        let mut later = self.service_join_tokens.clone();
        later.retain(|id| !ids.contains(id));
        ids.extend(later);
        ids
    }
}

fn is_default(services: &CertifiedServices) -> bool {
    *services == CertifiedServices::default()
}

/// The credentials and the role of a join request, with the SHA-256 of each secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinClaim {
    pub token_id: Str,
    pub secret_hash: Str,
    pub attempt_hash: Str,
    pub role: JoinRole,
}

/// Accepts host names. The name becomes part of ACL rules, so it must not hold their syntax.
pub fn validate_node_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    let has_valid_ends = name.starts_with(is_alphanumeric) && name.ends_with(is_alphanumeric);
    if has_valid_ends && name.len() <= MAX_NODE_NAME_BYTES && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "invalid node name; choose one of at most {MAX_NODE_NAME_BYTES} letters, digits, '-', '_' \
         and '.' that starts and ends with a letter or a digit"
    ))
}
