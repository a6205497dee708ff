//! Sets `cfg(oracle)` if `CONSUL_ORACLE` is set. Without it, the tests that need a Consul binary
//! are reported as ignored; the test harness cannot decide that at run time.

fn main() {
    println!("cargo::rerun-if-env-changed=CONSUL_ORACLE");
    println!("cargo::rustc-check-cfg=cfg(oracle)");
    if std::env::var_os("CONSUL_ORACLE").is_some() {
        println!("cargo::rustc-cfg=oracle");
    }
}
