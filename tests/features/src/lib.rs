//! Enables, in the test builds of every crate, all features that the workspace's tests use of
//! shared dependencies. The manifest explains why; this crate has no code.
