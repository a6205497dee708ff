//! Logging keys.

use crate::key::Kind::{Bool, Duration, Int, String};
use crate::key::{Key, key};

pub(super) const KEYS: &[Key] = &[
    key("log_level", String, "Log level: `trace`, `debug`, `info`, `warn` or `error`.")
        .default("INFO")
        .dev("DEBUG")
        .flags(&["log-level"])
        .reloadable(),
    key("log_json", Bool, "Writes logs as JSON lines.").default("false").flags(&["log-json"]),
    key(
        "log_file",
        String,
        "File to write logs to, in addition to standard output. If the path ends with a slash, it \
         is treated as a directory and the file name defaults to `consul.log`.",
    )
    .flags(&["log-file"]),
    key(
        "log_rotate_bytes",
        Int,
        "Size in bytes at which the log file is rotated. Unlimited by default.",
    )
    .flags(&["log-rotate-bytes"]),
    key("log_rotate_duration", Duration, "Age at which the log file is rotated.")
        .default("24h")
        .flags(&["log-rotate-duration"]),
    key(
        "log_rotate_max_files",
        Int,
        "Number of rotated log files to keep; 0 keeps all and -1 keeps none.",
    )
    .default("0")
    .flags(&["log-rotate-max-files"]),
    key("enable_syslog", Bool, "Also sends logs to syslog.").default("false").flags(&["syslog"]),
    key("syslog_facility", String, "Syslog facility.").default("LOCAL0"),
];
