//! The fields of Envoy's resources that `builtin/property-override` can change.
//!
//! Names and numbers are those of Envoy's API. Fields that select an address, a certificate or a
//! filter are left out, so that a patch cannot bypass mutual TLS or intentions.

#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// The name, number and type of each supported field.
    Message(&'static [(&'static str, u32, Self)]),
    /// A `UInt32Value` with its maximum, which a patch sets like a number.
    Wrapper(u32),
    /// A whole number with its maximum.
    Number(u32),
    /// A `double` from 0 to 100.
    Percentage,
    Flag,
    /// The name and number of each value.
    Enumeration(&'static [(&'static str, u64)]),
    Text,
    TextList,
}

use Kind::{Enumeration, Flag, Message, Number, Percentage, Text, TextList, Wrapper};

const COUNT: Kind = Wrapper(u32::MAX);
const PERCENT: Kind = Wrapper(100);
const FRACTIONAL_PERCENT: Kind = Message(&[("value", 1, Percentage)]);
const DURATION: Kind =
    Message(&[("seconds", 1, Number(u32::MAX)), ("nanos", 2, Number(999_999_999))]);

pub(super) const CLUSTER: Kind = Message(&[
    ("connect_timeout", 4, DURATION),
    ("per_connection_buffer_limit_bytes", 5, COUNT),
    ("lb_policy", 6, LB_POLICY),
    ("max_requests_per_connection", 9, COUNT),
    ("http_protocol_options", 13, HTTP1_OPTIONS),
    ("http2_protocol_options", 14, HTTP2_OPTIONS),
    ("dns_refresh_rate", 16, DURATION),
    ("dns_lookup_family", 17, DNS_FAMILY),
    ("outlier_detection", 19, OUTLIER_DETECTION),
    ("cleanup_interval", 20, DURATION),
    ("common_lb_config", 27, BALANCING),
    ("alt_stat_name", 28, Text),
    ("common_http_protocol_options", 29, COMMON_HTTP_OPTIONS),
    ("upstream_connection_options", 30, CONNECTION_OPTIONS),
    ("close_connections_on_host_health_failure", 31, Flag),
    ("ignore_health_on_host_removal", 32, Flag),
    ("least_request_lb_config", 37, Message(&[("choice_count", 1, COUNT)])),
    ("respect_dns_ttl", 39, Flag),
    ("connection_pool_per_downstream_connection", 51, Flag),
    ("round_robin_lb_config", 56, ROUND_ROBIN),
]);
const LB_POLICY: Kind = Enumeration(&[
    ("ROUND_ROBIN", 0),
    ("LEAST_REQUEST", 1),
    ("RING_HASH", 2),
    ("RANDOM", 3),
    ("MAGLEV", 5),
    ("CLUSTER_PROVIDED", 6),
]);
const HTTP1_OPTIONS: Kind = Message(&[
    ("header_key_format", 4, Message(&[("proper_case_words", 1, Message(&[]))])),
    ("enable_trailers", 5, Flag),
]);
const HTTP2_OPTIONS: Kind = Message(&[
    ("hpack_table_size", 1, COUNT),
    ("max_concurrent_streams", 2, COUNT),
    ("initial_stream_window_size", 3, COUNT),
    ("initial_connection_window_size", 4, COUNT),
    ("allow_connect", 5, Flag),
    ("max_outbound_frames", 7, COUNT),
    ("max_outbound_control_frames", 8, COUNT),
    ("connection_keepalive", 15, HTTP2_KEEPALIVE),
]);
const HTTP2_KEEPALIVE: Kind = Message(&[
    ("interval", 1, DURATION),
    ("timeout", 2, DURATION),
    ("connection_idle_interval", 4, DURATION),
]);
const COMMON_HTTP_OPTIONS: Kind = Message(&[
    ("idle_timeout", 1, DURATION),
    ("max_headers_count", 2, COUNT),
    ("max_connection_duration", 3, DURATION),
    ("max_stream_duration", 4, DURATION),
    ("max_requests_per_connection", 6, COUNT),
]);
const DNS_FAMILY: Kind =
    Enumeration(&[("AUTO", 0), ("V4_ONLY", 1), ("V6_ONLY", 2), ("V4_PREFERRED", 3), ("ALL", 4)]);
const OUTLIER_DETECTION: Kind = Message(&[
    ("consecutive_5xx", 1, COUNT),
    ("interval", 2, DURATION),
    ("base_ejection_time", 3, DURATION),
    ("max_ejection_percent", 4, PERCENT),
    ("enforcing_consecutive_5xx", 5, PERCENT),
    ("enforcing_success_rate", 6, PERCENT),
    ("success_rate_minimum_hosts", 7, COUNT),
    ("success_rate_request_volume", 8, COUNT),
    ("success_rate_stdev_factor", 9, COUNT),
    ("consecutive_gateway_failure", 10, COUNT),
    ("enforcing_consecutive_gateway_failure", 11, PERCENT),
    ("split_external_local_origin_errors", 12, Flag),
    ("consecutive_local_origin_failure", 13, COUNT),
    ("enforcing_consecutive_local_origin_failure", 14, PERCENT),
    ("enforcing_local_origin_success_rate", 15, PERCENT),
    ("failure_percentage_threshold", 16, PERCENT),
    ("enforcing_failure_percentage", 17, PERCENT),
    ("enforcing_failure_percentage_local_origin", 18, PERCENT),
    ("failure_percentage_minimum_hosts", 19, COUNT),
    ("failure_percentage_request_volume", 20, COUNT),
    ("max_ejection_time", 21, DURATION),
    ("max_ejection_time_jitter", 22, DURATION),
]);
const BALANCING: Kind = Message(&[("healthy_panic_threshold", 1, FRACTIONAL_PERCENT)]);
const CONNECTION_OPTIONS: Kind = Message(&[("tcp_keepalive", 1, KEEPALIVE)]);
const KEEPALIVE: Kind = Message(&[
    ("keepalive_probes", 1, COUNT),
    ("keepalive_time", 2, COUNT),
    ("keepalive_interval", 3, COUNT),
]);
const ROUND_ROBIN: Kind = Message(&[("slow_start_config", 1, SLOW_START)]);
const SLOW_START: Kind =
    Message(&[("slow_start_window", 1, DURATION), ("min_weight_percent", 3, FRACTIONAL_PERCENT)]);

pub(super) const ENDPOINTS: Kind = Message(&[("policy", 4, ASSIGNMENT_POLICY)]);
const ASSIGNMENT_POLICY: Kind =
    Message(&[("overprovisioning_factor", 3, COUNT), ("weighted_priority_health", 6, Flag)]);

pub(super) const LISTENER: Kind = Message(&[
    ("per_connection_buffer_limit_bytes", 5, COUNT),
    ("listener_filters_timeout", 15, DURATION),
    ("tcp_backlog_size", 24, COUNT),
    ("stat_prefix", 28, Text),
    ("ignore_global_conn_limit", 31, Flag),
    ("max_connections_to_accept_per_socket_event", 34, COUNT),
]);

pub(super) const ROUTE: Kind = Message(&[
    ("internal_only_headers", 3, TextList),
    ("response_headers_to_remove", 5, TextList),
    ("request_headers_to_remove", 8, TextList),
    ("most_specific_header_mutations_wins", 10, Flag),
    ("max_direct_response_body_size_bytes", 11, COUNT),
    ("ignore_port_in_host_matching", 14, Flag),
    ("ignore_path_parameters_in_path_matching", 15, Flag),
]);
