//! Checks the C library and the allocator of the packaged binary. An unoptimized build fails both.

use std::process::Command;

use product_tests::binary::{self, BINARY_ENV};
use product_tests::random::Random;
use product_tests::scratch::Scratch;
use product_tests::walkthrough::{self, Settings};
use product_tests::{project, toolchain};

#[test]
#[ignore = "release: package"]
fn walkthrough_passes_with_an_old_glibc() {
    let scratch = Scratch::new("glibc").unwrap();
    let consul = scratch.path("consul");
    toolchain::copy_with_old_glibc(&binary::required_path(BINARY_ENV), &consul)
        .expect("this test needs the portable, optimized build");
    let loaded = Command::new(&consul).env("LD_TRACE_LOADED_OBJECTS", "1").output().unwrap();
    let loaded = String::from_utf8_lossy(&loaded.stdout);
    assert!(loaded.contains("/sysroot/lib64/libc.so.6"), "{loaded}");

    let settings = Settings {
        page: std::fs::read_to_string(project::path("docs/start/walkthrough.md")).unwrap(),
        consul,
        serve_http: format!("'{}'", env!("CARGO_BIN_EXE_serve-http")),
        envoy: None,
        seed: Random::fresh_seed(),
        env: Vec::new(),
        keep_running: false,
    };
    let mut output = Vec::new();
    let outcome = walkthrough::run(&settings, &mut output);
    let output = String::from_utf8_lossy(&output);
    let outcome = outcome.unwrap_or_else(|failure| panic!("{output}\nThe walkthrough {failure}"));
    assert!(outcome.commands > 40, "only {} commands were run", outcome.commands);
}

#[test]
#[ignore = "release: package"]
fn allocator_uses_no_transparent_huge_pages() {
    let mut consul = Command::new(binary::required_path(BINARY_ENV));
    let output =
        consul.arg("version").env("_RJEM_MALLOC_CONF", "stats_print:true").output().unwrap();
    let statistics = String::from_utf8_lossy(&output.stderr);
    assert!(statistics.contains(r#"opt.thp: "never""#), "jemalloc printed {statistics:?}");
}
