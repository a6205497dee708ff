//! Tests of DNS response size limits and truncation.

use product_tests::scratch::Scratch;

use super::{Resolver, catalog::Catalog};

/// A test case for DNS response sizes. `answers` is the expected number of answer records, or
/// `None` for as many as fit in the datagram.
struct SizeCase {
    question: &'static str,
    answers: Option<usize>,
    /// Maximum response size advertised by the client, in bytes.
    max_bytes: usize,
}

const fn size_case(question: &'static str, answers: Option<usize>, max_bytes: usize) -> SizeCase {
    SizeCase { question, answers, max_bytes }
}

const ALL_ANSWERS: Option<usize> = Some(60);

/// Test cases for the default `udp_answer_limit`, which limits a 512-byte response to three answer
/// records.
const DEFAULT_CASES: &[SizeCase] = &[
    size_case("+noedns +ignore A", Some(3), 512),
    size_case("+noedns +ignore SRV", Some(3), 512),
    size_case("+bufsize=512 +ignore A", Some(3), 512),
    size_case("+bufsize=600 +ignore A", None, 600),
    size_case("+bufsize=600 +ignore SRV", None, 600),
    size_case("+bufsize=1232 +ignore A", ALL_ANSWERS, 1_232),
    size_case("+bufsize=1232 +ignore SRV", None, 1_232),
    size_case("+bufsize=4096 +ignore SRV", ALL_ANSWERS, 4_096),
    size_case("+bufsize=65535 +ignore ANY +notcp", ALL_ANSWERS, 65_535),
    size_case("+tcp A", ALL_ANSWERS, 65_535),
    size_case("+tcp SRV", ALL_ANSWERS, 65_535),
    size_case("+tcp +noedns SRV", ALL_ANSWERS, 65_535),
];

fn start_with_many_instances(scratch: &Scratch, extra_hcl: &str) -> Resolver {
    let resolver = Resolver::start(scratch, "server-1", "dc1", extra_hcl);
    Catalog::randomized().register_many(&resolver.agent, "many", 60, true);
    resolver
}

/// Runs each query in `sizes` and checks the size and record count of its response. If `truncated`
/// is `true`, responses that omit records must have the TC flag set.
fn assert_sizes(resolver: &Resolver, sizes: &[SizeCase], truncated: bool) {
    for SizeCase { question, answers, max_bytes } in sizes {
        let reply = resolver.dig(&format!("many.service.consul {question}"));
        let count = reply.answer.len();
        assert_eq!(reply.status, "NOERROR", "{question}");
        assert!(reply.size <= *max_bytes, "{question}: {} bytes", reply.size);
        match answers {
            Some(expected) => assert_eq!(count, *expected, "{question}"),
            // The response must be within 100 bytes of the size limit, too full for another record.
            None => assert!(count < 60 && reply.size + 100 > *max_bytes, "{question}: {count}"),
        }
        let flags = if truncated && count < 60 { "qr aa tc rd" } else { "qr aa rd" };
        assert_eq!(reply.flags, flags, "{question}");
        for service in reply.answer.iter().filter(|line| line.contains(" SRV ")) {
            let target = service.rsplit(' ').next().unwrap_or_default();
            let has_glue = reply.additional.iter().any(|line| line.starts_with(target));
            assert!(has_glue, "{question}: no address for {target}");
        }
    }
}

#[test]
fn responses_fit_client_buffer_size() {
    let scratch = Scratch::new("dig-sizes").unwrap();
    let resolver = start_with_many_instances(&scratch, "");
    assert_sizes(&resolver, DEFAULT_CASES, false);
    // The client's buffer size and subnet are echoed.
    let edns = |options: &str| resolver.dig(&format!("many.service.consul A {options}")).edns;
    assert_eq!(edns("+bufsize=4096"), "version: 0, flags:; udp: 4096");
    assert_eq!(edns("+noedns"), "");
    let subnet = edns("+subnet=192.0.2.0/24");
    assert!(subnet.ends_with("subnet: 192.0.2.0/24/0"), "{subnet}");
}

#[test]
fn enable_truncate_sets_tc_flag() {
    let scratch = Scratch::new("dig-truncate").unwrap();
    let settings = "dns_config { enable_truncate = true, udp_answer_limit = 5 }";
    let resolver = start_with_many_instances(&scratch, settings);
    let limited = [
        size_case("+noedns +ignore A", Some(5), 512),
        // Only four SRV records fit, because the size is computed without name compression.
        size_case("+noedns +ignore SRV", Some(4), 512),
        size_case("+bufsize=600 +ignore A", None, 600),
        size_case("+bufsize=1232 +ignore SRV", None, 1_232),
        size_case("+tcp SRV", ALL_ANSWERS, 65_535),
        // dig retries over TCP when the TC flag is set.
        size_case("+noedns A", ALL_ANSWERS, 65_535),
        size_case("+noedns SRV", ALL_ANSWERS, 65_535),
    ];
    assert_sizes(&resolver, &limited, true);
}

#[test]
fn caps_non_edns_answers_at_eight_and_can_disable_compression() {
    let scratch = Scratch::new("dig-compression").unwrap();
    let settings = "dns_config { disable_compression = true, udp_answer_limit = 20 }";
    let plain = start_with_many_instances(&scratch, settings);
    assert_sizes(&plain, &[size_case("+noedns +ignore A", Some(8), 512)], false);
    let all = plain.dig("many.service.consul A +tcp +noedns");
    // The expected size is a 12-byte header, a 25-byte question, and 60 records of a 21-byte name
    // plus 14 bytes each.
    assert_eq!((all.answer.len(), all.size), (60, 12 + 25 + 60 * (21 + 14)));
}
