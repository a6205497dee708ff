//! Recovery from a log entry that stops every server.
