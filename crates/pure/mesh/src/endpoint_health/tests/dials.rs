//! Late and failed dials, probes and failover.

use super::*;
use crate::plan::Transport;
use DialEvent::{Abandoned, Failed, Late, Succeeded};

const SILENT: DialEvent = Failed(Reason::ConnectTimeout);
const REFUSED: DialEvent = Failed(Reason::ConnectFailed);

fn after(dials: &[Dial]) -> Choice<'_> {
    Choice { dials, ..Choice::default() }
}

#[test]
fn silent_endpoint_gets_no_calls_until_a_probe_succeeds() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.dial(0, Late, 250);
    assert_eq!((it.used(), it.effects()), (vec![1], vec![Effect::StartProbes]));
    for _ in 0..1_000 {
        it.probe(0, SILENT, 5_000);
        assert_eq!((it.used(), it.ejected()), (vec![1], vec![(Reason::ConnectTimeout, 1)]));
    }
    it.probe(0, Succeeded, 4_000);
    assert_eq!(it.effects(), [Effect::Ejected(Reason::ConnectTimeout), Effect::Restored]);
    assert_eq!((it.used(), it.next_probe(0)), (vec![0, 1], None));
    assert_eq!(it.health.dial_delay(&at(0)), ms(250));
}

#[test]
fn second_dial_starts_when_the_first_is_late_for_its_endpoint() {
    for (usual, late) in [(5, 250), (1_400, 2_800)] {
        let mut it = Fixture::new(&[1, 1], |_| {});
        (0..100).for_each(|_| drop(it.dial(0, Succeeded, usual)));
        let dials = [Dial { address: at(0), started_at: it.now, has_failed: false }];
        it.now += ms(late - 10);
        assert_eq!(it.pick(after(&dials)), Pick::Wait);
        it.now += ms(10);
        assert_eq!(it.chosen(after(&dials)), [1]);
    }
}

#[test]
fn probe_finds_the_outcome_of_a_dial_whose_caller_has_left() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.dial(0, Abandoned, 50);
    assert_eq!((it.used(), it.effects()), (vec![0, 1], vec![Effect::StartProbes]));
    it.probe(0, Late, 250);
    assert_eq!(it.used(), [1]);
}

#[test]
fn slow_link_limit_or_own_fault_ejects_nothing() {
    for (event, probe_millis) in [(Late, 3_000), (SILENT, 5), (Failed(Reason::Reset), 5)] {
        let mut it = Fixture::new(&[1, 1], |_| {});
        for _ in 0..20 {
            it.dial(1, Failed(Reason::FileLimit), 1);
            it.dial(0, event, 250);
            it.probe(0, Succeeded, probe_millis);
            assert_eq!((it.used(), it.next_probe(0)), (vec![0, 1], None));
            assert_eq!(it.effects(), [Effect::StartProbes]);
        }
        assert!(it.health.dial_delay(&at(0)) > ms(probe_millis));
    }
}

#[test]
fn probe_gets_the_whole_connect_timeout_if_configured_or_through_a_forward_proxy() {
    for (transport, timeout, expected) in [
        (Transport::Direct, None, 5_000),
        (Transport::Direct, Some(ms(30_000)), 30_000),
        (Transport::ForwardProxy, None, 10_000),
    ] {
        let mut it = Fixture::new(&[1], |cluster| {
            cluster.transport = transport;
            cluster.connect_timeout = ms(10_000);
            cluster.configure_timeout(timeout);
        });
        it.dial(0, Late, 250);
        assert_eq!(it.next_probe(0), Some(ms(expected)));
    }
}

#[test]
fn resets_eject_only_if_they_last() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.dial(0, Failed(Reason::Reset), 1);
    it.probe(0, Failed(Reason::Reset), 1);
    assert_eq!(it.ejected(), []);
    it.now += PROBE_INTERVAL;
    it.probe(0, Failed(Reason::Reset), 1);
    assert_eq!(it.ejected(), [(Reason::Reset, 1)]);
}

#[test]
fn failure_is_ignored_if_another_dial_succeeded_meanwhile() {
    let mut it = Fixture::new(&[1, 1], import);
    let stuck = it.dial(0, Late, 250);
    it.dial(0, Succeeded, 5);
    it.now += ms(10_000);
    it.health.record_dial(&at(0), SILENT, stuck.started_at, it.now);
    it.health.record_probe(&at(0), SILENT, stuck.started_at, it.now);
    assert_eq!(it.used(), [0, 1]);
}

#[test]
fn failover_waits_until_every_endpoint_was_silent_for_long_enough() {
    for (usual, timeout, delay) in
        [(5, None, 2_000), (900, None, 3_600), (5, Some(ms(30_000)), 30_000)]
    {
        let mut it = Fixture::new(&[1, 1], |it| it.configure_timeout(timeout));
        (0..100).for_each(|_| drop(it.dial(1, Succeeded, usual)));
        let dials = [it.dial(0, REFUSED, 1), it.dial(1, Late, delay - 10)];
        assert_eq!((it.pick(after(&dials)), it.used()), (Pick::Wait, vec![1]));
        it.now += ms(10);
        assert_eq!(it.pick(after(&dials)), Pick::Exhausted);
        assert_eq!(it.pick(Choice::default()), Pick::Exhausted);
        assert_eq!(it.chosen(Choice { is_last_resort: true, ..Choice::default() }), [0, 1]);
    }
}

#[test]
fn call_at_its_limit_of_dials_does_not_fail_over_past_untried_endpoints() {
    let mut it = Fixture::new(&[1; 6], |_| {});
    let dials: Vec<_> = (0..5).map(|port| it.dial(port, Late, 3_000)).collect();
    assert_eq!(it.pick(after(&dials)), Pick::Wait);
    it.dial(5, REFUSED, 1);
    assert_eq!(it.pick(after(&dials)), Pick::Exhausted);
}

#[test]
fn only_a_gateway_is_dialed_again_with_growing_pauses() {
    let mut it = Fixture::new(&[1], |_| {});
    let dials = [it.dial(0, Late, 1_000)];
    assert_eq!(it.pick(after(&dials)), Pick::Wait);

    let mut it = Fixture::new(&[1], import);
    let mut dials = Vec::new();
    for _ in 0..1_000 {
        if let Pick::Endpoint(address) = it.pick(Choice { is_last_resort: true, ..after(&dials) }) {
            dials.push(Dial { address, started_at: it.now, has_failed: false });
        }
        it.now += ms(10);
    }
    let times: Vec<_> = dials.iter().map(|it| it.started_at.as_millis() - 1_000).collect();
    assert_eq!(times, [0, 250, 750, 1_750, 3_750]);
}

#[test]
fn hash_leaves_its_endpoint_only_as_late_as_a_failover_and_returns() {
    let mut it = Fixture::new(&[1, 1], balance("maglev"));
    let hashed = Choice { hash: Some(7), ..Choice::default() };
    let [own] = it.chosen(hashed)[..] else { panic!() };
    let dials = &[it.dial(own, Late, 1_990)];
    assert_eq!((it.pick(Choice { dials, ..hashed }), it.chosen(hashed)), (Pick::Wait, vec![own]));
    it.now += ms(10);
    assert_eq!([it.chosen(Choice { dials, ..hashed }), it.chosen(hashed)], [[1 - own]; 2]);
    it.probe(own, Succeeded, 5);
    assert_eq!(it.chosen(hashed), [own]);
}

#[test]
fn wrong_certificate_ejects_until_a_trial_dial_succeeds() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.dial(0, Failed(Reason::Tls), 5);
    assert_eq!((it.used(), it.effects()), (vec![1], vec![Effect::Ejected(Reason::Tls)]));
    it.now += ms(5_000);
    assert_eq!((it.used(), it.used()), (vec![0, 1], vec![1]));
    it.dial(0, Succeeded, 5);
    assert_eq!((it.used(), it.ejected()), (vec![0, 1], vec![]));
}

#[test]
fn probes_pause_without_calls_and_the_ejection_stays() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.dial(0, REFUSED, 60_000);
    it.effects();
    assert_eq!(it.next_probe(0), None);
    assert_eq!((it.used(), it.effects()), (vec![1], vec![Effect::StartProbes]));
    assert!(it.health.accepts_probe(&it.list, it.now));
    it.dial(1, REFUSED, 1);
    assert!(!it.health.accepts_probe(&it.list, it.now));
}

#[test]
fn idle_primary_is_probed_until_it_is_repaired() {
    let mut it = Fixture::new(&[1], |_| {});
    it.health.policy.is_failover_member = true;
    it.dial(0, REFUSED, 1);
    it.now += ms(3_600_000);
    it.probe(0, Succeeded, 5);
    assert_eq!((it.next_probe(0), it.used()), (None, vec![0]));
}

#[test]
fn removed_endpoints_are_forgotten() {
    let mut it = Fixture::new(&[1; 100], |_| {});
    it.dial(1, REFUSED, 1);
    it.list = list(&[1]);
    assert_eq!((it.next_probe(1), it.ejected()), (None, vec![]));
    assert!(it.health.endpoints.len() <= 2);
    it.list = list(&[1, 1]);
    assert_eq!(it.used(), [0, 1]);
}

#[test]
fn long_polls_start_at_most_one_probe_a_second_and_none_beside_responses() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    for expected in [vec![Effect::StartProbes], vec![]] {
        it.health.record_missing_response(&at(0), it.now, it.now + ms(100));
        assert_eq!((it.used(), it.effects()), (vec![0, 1], expected));
        it.dial(0, Succeeded, 200);
        assert_eq!(it.next_probe(0), None);
    }
    it.health.record_outcome(&at(1), RequestOutcome::Denied, it.now, it.now + ms(1), || 0);
    it.health.record_missing_response(&at(1), it.now, it.now + ms(1_000));
    assert_eq!(it.effects(), []);
}
