//! The resources with which Envoy reports its calls, and the decoding of its reports.

use std::{sync::LazyLock, time::Duration};

use mesh::{plan::Plan, traffic::Batch};
use model::{Secret, mesh::traffic::Reason};
use proptest::prelude::*;
use xds::{
    ResourceType,
    traffic::{Decoder, Reporting, Sampler, Sampling, Target},
};

use crate::fixture::{self, LISTENER, describe};

static PLAN: LazyLock<Plan> = LazyLock::new(|| {
    let mut plan = Plan { destinations: Some(Default::default()), ..fixture::plan() };
    fixture::chain(&mut plan).forwarding = fixture::http(Vec::new());
    plan
});

/// Returns a call of `web`. `fields` has the kind and then, from the sampling on, the other fields.
pub(crate) fn entry(fields: &str) -> String {
    let (kind, rest) = fields.split_once(';').unwrap();
    let caller = "spiffe://home.consul/ns/default/dc/dc1/svc/web";
    let text = format!("{kind};public_listener;;;{caller};;{rest}");
    text.split(';').chain(std::iter::repeat("-")).take(23).collect::<Vec<_>>().join("\n")
}

pub(crate) fn report(entries: &[String]) -> Vec<u8> {
    let wrap = |inner: Vec<u8>, field| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(field, &inner, &mut outer);
        outer
    };
    let record = |text: &String| [1, 5, 2].into_iter().fold(text.as_bytes().to_vec(), wrap);
    [2, 1].into_iter().fold(entries.iter().flat_map(record).collect(), wrap)
}

fn decode(report: &[u8]) -> Option<Vec<Batch>> {
    Some(
        Decoder::default()
            .decode(report, &PLAN, 1, &mut Sampler::default(), Duration::ZERO)?
            .batches,
    )
}

#[test]
fn entries_become_weighted_calls_with_a_reason() {
    use Reason::*;
    for (entries, calls, reason) in [
        ("r;+abcd;200;;-;via_upstream", 1, None),
        ("r;+bcd;200;;-;via_upstream", 16, None),
        ("r;+abcd;200;;DC;downstream_remote R;+abcd;200;;DC;downstream_remote", 1, None),
        ("R;-;403;;UAEX;ext_authz_denied", 1, Some(Extension)),
        ("R;-;403;;UAEX;ext_authz_error", 1, Some(AuthorizationServer)),
        ("C;;;;UAEX;-;-;h;;3;;5;0;1;;;;ext_authz_error", 1, Some(AuthorizationServer)),
        ("R;-;503;;-;wasm_fail_stream", 1, Some(Wasm)),
        ("R;-;403;;-;rbac_access_denied;;;;;;;;;;;;true", 1, Some(KeySet)),
        ("R;-;403;;-;rbac_access_denied;;;;;;;;;;;;false", 1, Some(Denied)),
        ("r;-;403;;-;via_upstream R;-;403;;-;via_upstream", 256, None),
        ("r;-;500;;-;via_upstream R;-;500;;-;via_upstream", 1, Some(Application)),
        ("R;+d;200;14;-;via_upstream", 16, Some(Application)),
        ("R;-;200;7;-;rbac_access_denied", 1, Some(Denied)),
        ("C;;;;-;rbac_access_denied_matched_policy[none]", 1, Some(Denied)),
        ("C;;;;-;rbac_access_denied_matched_policy[consul-removed-hosts]", 1, Some(HostRemoved)),
        ("R;-;504;;UT;response_timeout", 1, Some(RequestTimeout)),
        ("R;-;502;;UPE;reset{protocol_error}", 1, Some(Protocol)),
        ("R;-;503;;URX,UF;reset{connection_timeout}", 1, Some(ConnectTimeout)),
        ("R;-;503;;UF;reset;TLS_error:|1:SSL_routines", 1, Some(Tls)),
        ("R;-;0;;DC;downstream_remote_disconnect", 1, Some(Canceled)),
        ("R;-;503;;NEW;unknown", 1, Some(Other)),
        ("C;;;;UF,URX;-;TLS_error:|1:system_library", 1, Some(Reset)),
        ("L;;;;-;over_connection_limit L;;;;-;-", 1, Some(ConnectionLimit)),
        ("L;;;;URX;local_ratelimit_close_over_limit C;;;;URX", 1, Some(RateLimited)),
        ("c;;;;-;-;-;h;500;1998;TcpPeriodic;5;5 c;;;;-;-;-;h;500;2200;End;5;5", 1, None),
        ("c;;;;-;-;-;h;500;3;End;5;0 c;;;;-;-;-;h;500;3;End;5;5", 1, None),
        ("c;;;;-;-;-;h;500;3;End;5;5 c;;;;-;-;-;h;500;3;End;5;0", 2, Some(Reset)),
        ("c;;;;;;;;;4000;End;5;0 c;;;;;;;;;90000;End;5;0", 1, Some(Canceled)),
        (
            "c;;;;;;;;;3;End;5;5 c;;;;;;;;;999;TcpPeriodic;5;0 c;;;;;;;;;4000;End;5;0",
            2,
            Some(Canceled),
        ),
    ] {
        let batches = decode(&report(&entries.split(' ').map(entry).collect::<Vec<_>>())).unwrap();
        let [Batch { key, counts, .. }] = &batches[..] else { panic!("{entries}: {batches:?}") };
        assert_eq!((counts.calls, counts.main_reason()), (calls, reason), "{entries}");
        assert_eq!(key.source.as_ref().unwrap().service.name.to_string(), "web");
    }
    let valid = entry("r;+abcd;200;;-;via_upstream");
    let invalid = [valid.replace("public_", "other_"), valid.replace("svc/web", "svc/web\n")];
    assert_eq!(decode(&report(&invalid)), Some(Vec::new()));
}

#[test]
fn health_check_of_a_service_without_a_port_is_no_call() {
    let failed_dials = |address: &str| {
        let text = entry(&format!("C;;;;UF,URX;-;refused;{address}"));
        let anonymous = text.replace("spiffe://home.consul/ns/default/dc/dc1/svc/web", "-");
        decode(&report(&[anonymous])).unwrap().len()
    };
    assert_eq!(["127.0.0.1:0", "127.0.0.1:80"].map(failed_dials), [0, 1]);
}

#[test]
fn the_key_the_address_and_the_sampling_change_no_listener() {
    let mut renderer = fixture::render(&PLAN);
    let without = renderer.resources().clone();
    let mut reporting = Reporting::new(40, Target::Bootstrap, Secret::new("one".into()));
    let changes = renderer.set_reporting(Some(&reporting));
    assert!(changes.contains(&(ResourceType::Listener, LISTENER.into())));

    reporting.key = Secret::new("two".into());
    reporting.target = Target::Address { address: ([10, 0, 0, 1], 8502).into(), certificate: None };
    reporting.sampling.insert(("routes".into(), None), Sampling::IMPLIED);
    let mut changes = describe(&renderer.set_reporting(Some(&reporting)));
    changes.sort();
    assert_eq!(
        changes,
        [
            "Cluster consul_report_calls",
            "Cluster consul_report_failures",
            "Cluster consul_report_open",
            "Route routes"
        ]
    );
    reporting.pauses_calls = true;
    assert_eq!(
        describe(&renderer.set_reporting(Some(&reporting))),
        ["Cluster consul_report_calls"]
    );

    renderer.apply(&fixture::with_plan(&Plan { destinations: None, ..PLAN.clone() }));
    assert_eq!(*renderer.resources(), without);
}

proptest! {
    #[test]
    fn damaged_reports_count_only_for_their_proxy_and_within_bounds(
        entries in prop::collection::vec("[rRcCLqo](;(-|0|200|503|UF|DC|TLS|[0-9]{19}|\\PC{0,3})){17}", 1..6),
        damage in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
    ) {
        let mut bytes = report(&entries.iter().map(|it| entry(it)).collect::<Vec<_>>());
        prop_assert!(decode(&bytes).is_some());
        prop_assert!(decode(&bytes[..bytes.len() - 1]).is_none());
        for (index, byte) in damage {
            *index.get_mut(&mut bytes) = byte;
        }
        for Batch { key, counts, .. } in decode(&bytes).unwrap_or_default() {
            prop_assert_eq!(key.destination.unwrap().service.name.to_string(), "api");
            prop_assert!(counts.failed() + counts.client_errors <= counts.calls);
            prop_assert!(counts.calls <= 256 * entries.len() as u64);
        }
    }
}
