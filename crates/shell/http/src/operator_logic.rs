//! The parts of the ACL and operator endpoints that do not depend on HTTP. Servers also use them to
//! answer the same requests from Consul's client agents.

pub use crate::{
    request::decode::acl::{
        TokenBody, WithTenancy, read_auth_method, read_binding_rule, read_policy, read_role,
        read_token,
    },
    routes::acl::{
        authorize::{PermissionCheck, check_permissions},
        tokens::check_token_filter,
    },
    routes::operator::read_raft_configuration,
    shape::{
        autopilot::{Health, State},
        keyring::{Pool, PoolKeys},
        raft::RaftConfiguration,
        usage::Counts,
    },
};
