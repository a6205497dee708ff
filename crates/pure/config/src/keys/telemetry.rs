//! Telemetry keys.

use crate::key::Kind::{Bool, Duration, Secret, String, StringList};
use crate::key::{Key, key};

/// Name of the unimplemented feature that some telemetry keys depend on.
const MISSING_FEATURE: &str = "Circonus; use Prometheus or StatsD";

pub(super) const KEYS: &[Key] = &[
    key(
        "telemetry.prometheus_retention_time",
        Duration,
        "Retention time of Prometheus metrics; 0s disables the Prometheus format.",
    )
    .default("0s"),
    key("telemetry.metrics_prefix", String, "Prefix of all metric names.").default("consul"),
    key(
        "telemetry.filter_default",
        Bool,
        "Emits metrics that do not match any `prefix_filter` rule.",
    )
    .default("true")
    .reloadable(),
    key(
        "telemetry.prefix_filter",
        StringList,
        "Metric name prefixes to allow (`+`) or block (`-`).",
    )
    .reloadable(),
    key("telemetry.disable_hostname", Bool, "Omits the hostname from gauge names."),
    key(
        "telemetry.disable_per_tenancy_usage_metrics",
        Bool,
        "Disables per-partition and per-namespace usage metrics.",
    )
    .unimplemented("disabling per-tenancy metrics; use telemetry.prefix_filter"),
    key("telemetry.enable_host_metrics", Bool, "Enables host resource metrics."),
    key("telemetry.retry_failed_connection", Bool, "Retries failed connections to metrics sinks.")
        .default("true")
        .no_op("failed connections are always retried"),
    key("telemetry.statsd_address", String, "Address of a StatsD server to send metrics to (UDP)."),
    key(
        "telemetry.statsite_address",
        String,
        "Address of a Statsite server to send metrics to (TCP).",
    ),
    key(
        "telemetry.dogstatsd_addr",
        String,
        "Address of a DogStatsD server to send metrics to (UDP).",
    ),
    key("telemetry.dogstatsd_tags", StringList, "Tags added to every DogStatsD metric."),
    key("telemetry.circonus_api_app", String, "Application name for the Circonus API token.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_api_token", Secret, "Circonus API token.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_api_url", String, "Circonus API URL.").unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_broker_id", String, "Circonus broker ID.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_broker_select_tag", String, "Tag used to select a Circonus broker.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_check_display_name", String, "Display name of the Circonus check.")
        .unimplemented(MISSING_FEATURE),
    key(
        "telemetry.circonus_check_force_metric_activation",
        String,
        "Reactivates disabled metrics of the Circonus check.",
    )
    .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_check_id", String, "Circonus check ID.").unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_check_instance_id", String, "Instance ID of the Circonus check.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_check_search_tag", String, "Tag used to find the Circonus check.")
        .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_check_tags", String, "Tags added to the Circonus check.")
        .unimplemented(MISSING_FEATURE),
    key(
        "telemetry.circonus_submission_interval",
        String,
        "Interval between submissions to Circonus.",
    )
    .unimplemented(MISSING_FEATURE),
    key("telemetry.circonus_submission_url", String, "Circonus submission URL.")
        .unimplemented(MISSING_FEATURE),
];
