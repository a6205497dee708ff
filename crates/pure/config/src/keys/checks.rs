//! Keys for services, checks and config entries.

use crate::key::Kind::{Blocks, Bool, Duration, Int};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key("services", Blocks, "Service definitions to register on this node.").reloadable(),
    key("service", Blocks, "A single service definition to register on this node.")
        .appends_to("services")
        .reloadable(),
    key("checks", Blocks, "Health check definitions for this node or its services.").reloadable(),
    key("check", Blocks, "A single health check definition for this node or one of its services.")
        .appends_to("checks")
        .reloadable(),
    key(
        "config_entries.bootstrap",
        Blocks,
        "Configuration entries to create when a server becomes the leader. Existing entries are \
         not overwritten.",
    )
    .reloadable(),
    key("check_output_max_size", Int, "Maximum size of stored check output, in bytes.")
        .default("4096")
        .flags(&["check_output_max_size"]),
    key(
        "check_update_interval",
        Duration,
        "Minimum interval between catalog updates when only a check's output changes.",
    )
    .default("5m"),
    key(
        "enable_script_checks",
        Bool,
        "Allows script checks from both configuration files and the HTTP API.",
    )
    .default("false")
    .flags(&["enable-script-checks"]),
    key(
        "enable_local_script_checks",
        Bool,
        "Allows script checks from configuration files. By default, they are allowed only if \
         all script checks are enabled.",
    )
    .flags(&["enable-local-script-checks"]),
    key("discard_check_output", Bool, "Discards health check output instead of storing it.")
        .default("false")
        .reloadable(),
    key(
        "enable_agent_tls_for_checks",
        Bool,
        "Makes health checks trust the CA of `tls.internal_rpc` and present its certificate.",
    )
    .default("false"),
    key(
        "enable_central_service_config",
        Bool,
        "Merges `proxy-defaults` and `service-defaults` configuration entries into service \
         registrations.",
    )
    .default("true"),
    key(
        "watches",
        Blocks,
        "Watches that run a program or call an HTTP endpoint when data changes. See \
         [Watches](../usage/kv.md#run-a-program-when-data-changes).",
    )
    .reloadable(),
];
