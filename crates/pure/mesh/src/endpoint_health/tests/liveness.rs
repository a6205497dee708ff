//! The liveness of a shared connection.

use super::*;

#[test]
fn deadline_grows_with_the_round_trip_and_any_byte_meets_it() {
    for (round_trip, deadline) in [(1, 1_000), (700, 2_150)] {
        let mut it = Liveness::default();
        it.record_round_trip(ms(round_trip));
        assert!(!it.is_suspect(ms(1 << 30)));
        it.expect_response(ms(0));
        it.expect_response(ms(500));
        assert!(!it.is_suspect(ms(deadline - 1)) && it.is_silent(ms(deadline)));
        assert!(!it.is_lost(ms(deadline)) && it.is_lost(ms(5 * deadline)));
        let reads = it.reads();
        it.record_read();
        assert!(!it.verify(reads, false, ms(deadline)) && !it.is_suspect(ms(1 << 30)));
    }
}

#[test]
fn pings_stay_within_what_a_grpc_server_permits() {
    let mut it = Liveness::default();
    for _ in 0..2 {
        assert!(it.verify(it.reads(), true, ms(0)) && !it.verify(it.reads(), true, ms(0)));
        it.record_read();
    }
    assert!(!it.verify(it.reads(), true, ms(0)));
    assert!(it.is_suspect(ms(9_000)) && !it.is_silent(ms(9_000)));
    it.record_read();
    assert!(it.verify(it.reads(), false, ms(0)));
    it.record_read();
    it.record_response();
    assert!(!it.is_suspect(ms(9_000)) && it.verify(it.reads(), true, ms(9_000)));
}
