//! The scenario of `cargo xtask demo --cluster`.

use product_tests::cluster::FAST_TIMERS;
use product_tests::failover;

use crate::consul_binary;

#[test]
fn calls_writes_and_dns_continue_when_both_leaders_are_killed() {
    let mut output = Vec::new();
    let outcome = failover::run(&consul_binary(), FAST_TIMERS, &mut output);
    assert_eq!(outcome, Ok(()), "{}", String::from_utf8_lossy(&output));
}
