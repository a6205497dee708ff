//! `auto_config` keys. The leeways are strings, because a negative duration disables them.

use crate::key::Kind::{Any, Bool, Secret, String, StringList, StringMap};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key(
        "auto_config.enabled",
        Bool,
        "Fetches this client agent's configuration, token and certificate from the servers.",
    ),
    key(
        "auto_config.intro_token",
        Secret,
        "JWT that authorizes the request. `CONSUL_INTRO_TOKEN` overrides it.",
    ),
    key(
        "auto_config.intro_token_file",
        String,
        "File that contains the intro token. It is read for each request.",
    ),
    key(
        "auto_config.server_addresses",
        StringList,
        "RPC addresses of the servers, in the formats of `retry_join`.",
    )
    .templated(),
    key("auto_config.dns_sans", StringList, "Additional DNS SANs for the certificate."),
    key("auto_config.ip_sans", StringList, "Additional IP SANs for the certificate."),
    key(
        "auto_config.authorization.enabled",
        Bool,
        "Allows this server to serve auto-config requests.",
    ),
    key(
        "auto_config.authorization.static.claim_assertions",
        StringList,
        "Expressions that the claims must satisfy, which may use `${node}` and `${partition}`.",
    ),
    key(
        "auto_config.authorization.static.claim_mappings",
        StringMap,
        "Maps claims to `value.NAME` in assertions.",
    ),
    key(
        "auto_config.authorization.static.list_claim_mappings",
        StringMap,
        "Maps list claims to `list.NAME` in assertions.",
    ),
    key(
        "auto_config.authorization.static.jwt_validation_pub_keys",
        StringList,
        "PEM public keys that verify intro tokens.",
    ),
    key(
        "auto_config.authorization.static.jwks_url",
        String,
        "URL of the key set that verifies intro tokens.",
    ),
    key(
        "auto_config.authorization.static.jwks_ca_cert",
        String,
        "PEM CA certificates for `jwks_url`.",
    ),
    key(
        "auto_config.authorization.static.oidc_discovery_url",
        String,
        "URL of the OIDC provider that issues intro tokens.",
    ),
    key(
        "auto_config.authorization.static.oidc_discovery_ca_cert",
        String,
        "PEM CA certificates for `oidc_discovery_url`.",
    ),
    key(
        "auto_config.authorization.static.jwt_supported_algs",
        StringList,
        "Signature algorithms to accept with OIDC discovery.",
    ),
    key("auto_config.authorization.static.bound_issuer", String, "Required `iss` claim."),
    key(
        "auto_config.authorization.static.bound_audiences",
        StringList,
        "Values of which the `aud` claim must contain one.",
    ),
    key(
        "auto_config.authorization.static.expiration_leeway",
        String,
        "Leeway for `exp`, as in a `jwt` auth method.",
    ),
    key(
        "auto_config.authorization.static.not_before_leeway",
        String,
        "Leeway for `nbf`, as in a `jwt` auth method.",
    ),
    key(
        "auto_config.authorization.static.clock_skew_leeway",
        String,
        "Leeway for all time claims, as in a `jwt` auth method.",
    ),
    key(
        "auto_config.authorization.static.allow_reuse",
        Bool,
        "Allows an intro token to be used again.",
    )
    .no_op("an intro token is valid until it expires, as in Consul"),
    key(
        "auto_config.authorization.static.*",
        Any,
        "Any other key. It is an error if authorization is enabled.",
    )
    .unimplemented("other rules for intro tokens; use claim_assertions"),
];
