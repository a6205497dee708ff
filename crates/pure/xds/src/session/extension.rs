//! Makes Envoy load a discovered filter each time that it is sent.
//!
//! Envoy acknowledges an extension that equals the previous one without loading it, even if it
//! rejected that one. A retry would then report success while the old intentions or keys apply. So
//! each response sets another name in a field that has no effect.

use std::time::Duration;

use prost::encoding::bytes;

use crate::proto::{self, Any, Message, TypedExtensionConfig};

/// The field of each filter's configuration that `make_unique` can set without affecting the
/// filter, as a suffix of the type URL and a path of field numbers.
///
/// For RBAC the field is an audit logger, which Envoy does not implement. For JWTs it is
/// `filter_state_rules`, which selects nothing without requirements.
const UNUSED_FIELDS: [(&str, &[u32]); 3] = [
    (".network.rbac.v3.RBAC", &[1, 3, 2, 1]),
    (".http.rbac.v3.RBAC", &[2, 3, 2, 1]),
    (".JwtAuthentication", &[3]),
];

/// Gives a filter's configuration a unique name in an unused field. The name includes `now`,
/// because a response on an earlier stream may have had the same nonce.
pub(super) fn make_unique(resource: &mut proto::Resource, nonce: u64, now: Duration) {
    let Some(any) = &mut resource.resource else { return };
    let Ok(mut extension) = TypedExtensionConfig::decode(any.value.clone()) else { return };
    let Some(config) = &mut extension.typed_config else { return };
    let found = UNUSED_FIELDS.into_iter().find(|(suffix, _)| config.type_url.ends_with(suffix));
    let Some((suffix, path)) = found else { return };

    // Encode the unused field as a `TypedExtensionConfig`. An audit logger and `filter_state_rules`
    // both have their name in field 1, and the logger must also have a configuration.
    let name = format!("{nonce}-{}", now.as_nanos());
    let typed_config = suffix.ends_with("RBAC").then(Any::default);
    let mut field = TypedExtensionConfig { name, typed_config }.encode_to_vec();
    for number in path.iter().rev() {
        let nested = std::mem::take(&mut field);
        bytes::encode(*number, &nested, &mut field);
    }
    // Append the field to the encoded configuration, which works because protobuf merges
    // concatenated messages.
    config.value = [&config.value[..], &field[..]].concat().into();
    any.value = extension.encode_to_vec().into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        proto::{HttpRbac, Policy, Rbac},
        resource::{Resource, ResourceType},
    };

    #[test]
    fn each_offer_has_other_bytes_and_the_same_rules() {
        let shadow_rules =
            Some(Rbac { policies: [("a".into(), Policy::default())].into(), denies: false });
        let rules = HttpRbac { rules: None, shadow_rules };
        let typed_config = Some(Any::pack("envoy.extensions.filters.http.rbac.v3.RBAC", &rules));
        let extension = TypedExtensionConfig { name: "a".into(), typed_config };
        let resource = Resource::new("a".into(), &extension, Vec::new());
        let offer = |nonce| {
            let mut sent = resource.to_proto(ResourceType::Extension);
            make_unique(&mut sent, nonce, Duration::ZERO);
            let extension = TypedExtensionConfig::decode(sent.resource.unwrap().value).unwrap();
            extension.typed_config.unwrap().value
        };
        assert_ne!(offer(1), offer(2));
        assert_eq!(HttpRbac::decode(offer(1)).unwrap(), rules);
    }
}
