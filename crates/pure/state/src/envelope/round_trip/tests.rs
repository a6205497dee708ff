//! Checks `Command::round_trips` against the codec. The generator names every field, so a new field
//! does not compile until it is covered.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    KvEntry, NodeName, Nullable, PeerName, Protocol, Scope, ServiceName, Str, Tenancy,
    catalog::{
        AccessLogs, Connect, ConnectProxy, Deregistration, EncodingHints, EnvoyExtension, Expose,
        ExposePath, Locality, MeshGatewayConfig, MeshGatewayMode, PeerMeta, ProxyMode,
        Registration, ServiceAddress, ServiceKind, ServicePort, StoredStatus, TransparentProxy,
        Upstream, Weights,
    },
};
use proptest::{prop_assert, prop_assert_eq, proptest};
use serde_json::{Map, Value, json};

use super::*;
use crate::{Annotations, Envelope, FORMAT, RequestId};

const TEXTS: [&str; 9] =
    ["", "", "default", "Default", "passing", "connect-proxy", "HTTP", "local", " é\0K "];

/// A seeded source of values, which can make one of them a value that does not round-trip.
#[derive(Default)]
struct Source {
    state: u64,
    /// Number of places so far that could have held such a value.
    places: usize,
    lossy_place: Option<usize>,
}

impl Source {
    fn below(&mut self, limit: usize) -> usize {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.state >> 33) as usize % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn any<T: Generate>(&mut self) -> T {
        T::generate(self)
    }

    fn is_lossy(&mut self) -> bool {
        self.places += 1;
        self.lossy_place == Some(self.places)
    }

    fn tenancy_name(&mut self) -> Str {
        Str::from(if self.is_lossy() { "" } else { self.pick(&TEXTS[2..]) })
    }

    /// Returns one command of each kind that can round-trip.
    fn commands(&mut self) -> Vec<Command> {
        vec![
            Command::KvPut { entry: self.any(), cas: self.any() },
            Command::KvAcquire { entry: self.any() },
            Command::KvRelease { entry: self.any() },
            Command::KvDelete {
                tenancy: self.any(),
                key: self.any(),
                cas: self.any(),
                recurse: self.any(),
            },
            Command::Register(self.any()),
            Command::Deregister(self.any()),
            Command::StageImported {
                id: self.any(),
                epoch: self.any(),
                sequence: self.any(),
                part: self.any(),
                patch: self.any(),
            },
            Command::PatchImported {
                id: self.any(),
                epoch: self.any(),
                sequence: self.any(),
                staged_parts: self.any(),
                services: self.any(),
            },
        ]
    }
}

trait Generate {
    fn generate(source: &mut Source) -> Self;
}

macro_rules! scalars {
    ($($name:ty),* => |$source:ident| $value:expr) => {$(
        impl Generate for $name {
            fn generate($source: &mut Source) -> Self {
                $value
            }
        }
    )*};
}

scalars!(bool => |source| source.pick(&[false, true]));
scalars!(u8, u16, u32, u64 => |source| source.pick(&[0, 1, 200, Self::MAX]));
scalars!(
    Str, String, NodeName, PeerName, ServiceName, ServiceKind, StoredStatus, ProxyMode,
    MeshGatewayMode, Protocol => |source| Self::from(source.pick(&TEXTS))
);

/// The fields after a semicolon are the tenancy names of a row.
macro_rules! structs {
    ($($name:ident { $($field:ident)* $(; $($tenancy:ident)*)? })*) => {$(
        impl Generate for $name {
            fn generate(source: &mut Source) -> Self {
                Self { $($field: source.any(),)* $($($tenancy: source.tenancy_name(),)*)? }
            }
        }
    )*};
}

structs! {
    Annotations { wall_clock first_attempt_index accessor }
    Tenancy { partition namespace }
    Scope { partition peer }
    KvEntry { lock_index key flags value session create_index modify_index; partition namespace }
    Registration { scope node skip_node_update service checks }
    Deregistration { scope node namespace service_id check_id }
    ServicePatch { namespace name upserts removed removed_node_checks }
    CheckServiceNode { node service checks }
    Node {
        id node address datacenter peer_name tagged_addresses meta locality create_index
        modify_index; partition
    }
    NodeService {
        kind id service tags address tagged_addresses meta port ports socket_path weights
        enable_tag_override locality proxy connect peer_name encoding_hints create_index
        modify_index; partition namespace
    }
    HealthCheck {
        node check_id name status notes output service_id service_name service_tags kind interval
        timeout exposed_port peer_name definition encoding_hints create_index modify_index;
        partition namespace
    }
    Locality { region zone }
    ServiceAddress { address port }
    ServicePort { name port default }
    Weights { passing warning }
    ConnectProxy {
        transparent_proxy access_logs envoy_extensions destination_service_name
        destination_service_id local_service_address local_service_port local_service_ports
        local_service_socket_path mode config upstreams mesh_gateway expose
    }
    Connect { native peer_meta }
    TransparentProxy { outbound_listener_port dialed_directly }
    AccessLogs { enabled disable_listener_logs sink path json_format text_format }
    EnvoyExtension { name required arguments consul_version envoy_version }
    Upstream {
        destination_type destination_namespace destination_partition destination_peer
        destination_name destination_port datacenter local_bind_address local_bind_port
        local_bind_socket_path local_bind_socket_mode config mesh_gateway centrally_configured
    }
    MeshGatewayConfig { mode }
    Expose { checks paths }
    ExposePath { listener_port path local_path_port protocol }
    PeerMeta { sni spiffe_id protocol }
}

impl<T: Generate> Generate for Option<T> {
    fn generate(source: &mut Source) -> Self {
        source.any::<bool>().then(|| source.any())
    }
}

impl<T: Generate> Generate for Vec<T> {
    fn generate(source: &mut Source) -> Self {
        (0..source.below(3)).map(|_| source.any::<T>()).collect()
    }
}

impl<T: Generate> Generate for Arc<T> {
    fn generate(source: &mut Source) -> Self {
        Self::new(source.any())
    }
}

impl<A: Generate, B: Generate> Generate for (A, B) {
    fn generate(source: &mut Source) -> Self {
        (source.any(), source.any())
    }
}

impl<T: Generate> Generate for BTreeMap<Str, T> {
    fn generate(source: &mut Source) -> Self {
        source.any::<Vec<(Str, T)>>().into_iter().collect()
    }
}

impl Generate for model::catalog::Tags {
    fn generate(source: &mut Source) -> Self {
        source.any::<Vec<Str>>().into()
    }
}

impl Generate for EncodingHints {
    fn generate(source: &mut Source) -> Self {
        source.any::<Option<Vec<u8>>>().map_or(Self::NONE, Self::new)
    }
}

impl Generate for Nullable<BTreeMap<Str, Str>> {
    fn generate(source: &mut Source) -> Self {
        let mut map: Self = serde_json::from_str("{}").unwrap();
        if source.is_lossy() {
            map.insert(source.any(), source.any());
        } else if source.any::<bool>() {
            map = source.any::<BTreeMap<Str, Str>>().into();
        }
        map
    }
}

impl Generate for Map<String, Value> {
    fn generate(source: &mut Source) -> Self {
        let mut object: Self = source.any::<Vec<(String, Value)>>().into_iter().collect();
        if source.is_lossy() {
            let value = if source.any::<bool>() {
                json!({"$serde_json::private::RawValue": "1"})
            } else {
                (0..301).fold(Value::Null, |inner, _| Value::Array(vec![inner]))
            };
            object.insert("lossy".to_owned(), value);
        }
        object
    }
}

impl Generate for Value {
    fn generate(source: &mut Source) -> Self {
        match source.below(8) {
            0 => Self::Null,
            1 => Self::Bool(source.any()),
            2 => source.any::<u64>().into(),
            3 => source.pick(&[i64::MIN, -1, 0, i64::MAX]).into(),
            4 => source.pick(&[-0.0, 1.0, 0.1, f64::MAX, f64::MIN_POSITIVE]).into(),
            5 => Self::String(source.any()),
            6 => Self::Array(source.any()),
            _ => Self::Object(source.any()),
        }
    }
}

/// Compares as text, because `==` ignores the order of keys, the sign of zero and private marks.
fn decodes_identically(command: &Command, annotations: &Annotations) -> bool {
    let bytes = command.encode_entry(FORMAT, 5, RequestId(1, 2), annotations.clone()).unwrap();
    Envelope::decode_annotated(&bytes).is_ok_and(|(envelope, decoded)| {
        decoded == *annotations && format!("{:?}", envelope.command) == format!("{command:?}")
    })
}

proptest! {
    #[test]
    fn unrestricted_commands_require_no_kind_of_caller(state: u64) {
        let store = crate::Store::default();
        let commands = Source { state, ..Source::default() }.commands();
        for command in commands.iter().filter(|it| it.is_unrestricted_without_acls()) {
            let required = command.required_permissions(&store);
            prop_assert!(required.check(&model::Caller::ANONYMOUS, &|_| true).is_ok());
        }
    }

    #[test]
    fn predicts_whether_a_command_decodes_identically(state: u64) {
        let mut source = Source { state, ..Source::default() };
        for command in source.commands() {
            prop_assert!(command.round_trips(), "{:?}", command);
            prop_assert!(decodes_identically(&command, &source.any()), "{:?}", command);
        }
        let lossy_place = Some(1 + source.below(source.places));
        let mut source = Source { state, places: 0, lossy_place };
        for command in source.commands() {
            let is_identical = decodes_identically(&command, &source.any());
            prop_assert_eq!(command.round_trips(), is_identical, "{:?}", command);
        }
    }
}
