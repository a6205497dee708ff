//! The C compiler and linker of optimized builds, which use an old glibc so that one binary runs on
//! every supported distribution.

use std::env::consts::ARCH;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::programs::{find_or_unpack, install_from_conda, is_installed, run_quietly};
use crate::{print_notice, project};

/// The settings with which cargo builds for one architecture.
#[derive(Debug)]
pub struct Toolchain {
    /// Architecture, as printed by `uname -m`.
    machine: &'static str,
    compiler: String,
    /// `None` if the build uses the compiler's own C library.
    sysroot: Option<PathBuf>,
}

impl Toolchain {
    /// Installs the sysroot. If that fails, says so and selects the compiler's own C library.
    pub fn prepare(machine: &'static str) -> Result<Self, String> {
        let compiler =
            if machine == ARCH { "cc".to_owned() } else { require_cross_compiler(machine)? };
        let sysroot = prepare_sysroot(machine).inspect_err(|error| {
            print_notice(&format!(
                "Cannot install the glibc for portable builds: {error}.\nBuilding for this host's \
                 C library instead, so the binary may not run on older distributions."
            ));
        });
        Ok(Self { machine, compiler, sysroot: sysroot.ok() })
    }

    pub const fn is_portable(&self) -> bool {
        self.sysroot.is_some()
    }

    /// Completes a `cargo build` command. Builds share compiled crates only if all of them do this.
    pub fn configure(&self, cargo: &mut Command) {
        let target = rust_target(self.machine);
        if self.machine != ARCH {
            cargo.args(["--target", &target]);
        }
        let compiler = match &self.sysroot {
            Some(sysroot) => {
                cargo.env("PROCONSUL_CC", &self.compiler).env("PROCONSUL_SYSROOT", sysroot);
                // If this name ended in `gcc`, rustc would not use lld, which folds identical code.
                project::path("packaging/sysroot/cc.sh")
            }
            None if self.machine == ARCH => return,
            None => PathBuf::from(&self.compiler),
        };
        let target = target.replace('-', "_");
        cargo.env(format!("CC_{target}"), &compiler);
        cargo.env(format!("CARGO_TARGET_{}_LINKER", target.to_uppercase()), &compiler);
    }
}

fn rust_target(machine: &str) -> String {
    format!("{machine}-unknown-linux-gnu")
}

/// Returns the name of the C compiler for another architecture.
fn require_cross_compiler(machine: &str) -> Result<String, String> {
    let (compiler, target) = (format!("{machine}-linux-gnu-gcc"), rust_target(machine));
    let rustc = Command::new("rustc").args(["--print=target-libdir", "--target", &target]).output();
    let rustc = rustc.map_err(|e| format!("cannot start rustc: {e}"))?;
    if !Path::new(String::from_utf8_lossy(&rustc.stdout).trim()).is_dir() {
        return Err(format!("Rust cannot build for {machine}; run `rustup target add {target}`"));
    }
    if !is_installed(&compiler) {
        return Err(format!("building for {machine} needs {compiler}; install it"));
    }
    Ok(compiler)
}

fn prepare_sysroot(machine: &str) -> Result<PathBuf, String> {
    if !cfg!(all(target_os = "linux", target_env = "gnu")) {
        return Err("this host is not Linux with glibc".to_owned());
    }
    let lock = project::path(format!("packaging/sysroot/{machine}.txt"));
    let pins = std::fs::read(&lock).map_err(|e| format!("{}: {e}", lock.display()))?;
    let prefix = project::path(format!("target/sysroot/{machine}"));
    let marker = prefix.join("complete");
    if !std::fs::read(&marker).is_ok_and(|installed| installed == pins) {
        let _ = std::fs::remove_dir_all(&prefix);
        install_from_conda(&prefix, &["--file", &lock.to_string_lossy()])?;
        std::fs::write(&marker, pins).map_err(|e| format!("{}: {e}", marker.display()))?;
    }
    Ok(prefix.join(format!("{machine}-conda-linux-gnu/sysroot")))
}

/// Writes a copy of `binary` that uses the loader and the libraries of glibc 2.17.
///
/// Passing the binary to that loader would not do, because it executes `/proc/self/exe`.
pub fn copy_with_old_glibc(binary: &Path, copy: &Path) -> Result<(), String> {
    let glibc = prepare_sysroot(ARCH)?.join("lib64");
    let patchelf = find_or_unpack("patchelf", &project::path("target/sysroot"))?;
    let libgcc = project::path("target/sysroot/libgcc");
    if !libgcc.join("lib/libgcc_s.so.1").is_file() {
        // The host's libgcc needs the host's glibc.
        install_from_conda(&libgcc, &["libgcc=14"])?;
    }
    let libraries = format!("{}:{}/lib", glibc.display(), libgcc.display());
    let mut patch = patchelf.command();
    patch.arg("--set-interpreter").arg(glibc.join("ld-2.17.so"));
    patch.args(["--force-rpath", "--set-rpath", &libraries, "--output"]).arg(copy).arg(binary);
    run_quietly(&mut patch)?;
    run_quietly(Command::new(copy).arg("version"))
}
