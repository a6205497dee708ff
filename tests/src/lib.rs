//! What the whole-product tests and `cargo xtask demo` share: the real binary, started and watched
//! from outside.

pub mod project;

pub mod binary;
pub mod curl;

pub mod agent;
pub mod browser;
pub mod clients;
pub mod dig;
pub mod dns;
pub mod http;
pub mod keeper;
pub mod lint;
pub mod log;
pub mod mirror;
pub mod peers;
pub mod poll;
pub mod ports;
pub mod process;
pub mod random;
pub mod scratch;
pub mod serve_http;

mod programs;
mod tell;

pub use tell::tell;

pub mod walkthrough;

pub mod storm;

pub mod soak;
