//! Flow control for calls that share an HTTP/2 connection.
//!
//! Data that has been written cannot be overtaken, and sockets and HTTP proxies buffer megabytes of
//! it. The sender therefore holds back what the link cannot carry yet. It learns what has arrived
//! from pings between its frames, which any HTTP/2 peer acknowledges.
//!
//! [`SendWindow`] decides how much may be written, [`PingFilter`] finds the pings among the
//! received bytes, and [`LoadMeter`] detects a full link. Times count from any fixed instant.

mod load;
mod pings;
#[cfg(test)]
mod tests;
mod window;

pub use self::{
    load::{FullRates, LoadMeter},
    pings::{Ping, PingFilter},
    window::SendWindow,
};
