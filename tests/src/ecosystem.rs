//! Prepares the programs and the root file systems of `cargo xtask test --release`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::programs::{install_as_root, install_from_conda, is_at_least_as_new, is_installed, run};
use crate::project;

/// Environment variable with the path of `consul-dataplane`.
pub const DATAPLANE_ENV: &str = "CONSUL_DATAPLANE";

/// The paths of HashiCorp's chart and programs, which this project neither ships nor builds.
pub const CHART_VARIABLES: [&str; 3] =
    ["CONSUL_K8S_CHART", "CONSUL_K8S_CONTROL_PLANE", DATAPLANE_ENV];

/// Environment variable with the path of the `.deb` that the package test installs.
pub const PACKAGE_ENV: &str = "CONSUL_PACKAGE";

/// Packages of the hosts on which the package test installs the `.deb`.
const HOST_PACKAGES: &str = "systemd,systemd-sysv,dbus,sudo,procps,python3";

/// Each program with its conda-forge package.
const PROGRAMS: [(&str, &str); 7] = [
    ("bwrap", "bubblewrap"),
    ("etcd", "etcd=3.4"),
    ("helm", "kubernetes-helm=4"),
    ("kube-apiserver", "kubernetes-server=1.34"),
    ("kube-controller-manager", "kubernetes-server=1.34"),
    ("kubectl", "kubernetes-client=1.34"),
    ("vault", "vault=2.0"),
];

/// Installs the programs that are not on `PATH`, and returns a `PATH` that has them all.
pub fn prepare_programs() -> Result<OsString, String> {
    let prefix = project::path("target/ecosystem/programs");
    let bin = prefix.join("bin");
    let (missing, packages): (Vec<&str>, Vec<&str>) =
        PROGRAMS.into_iter().filter(|(program, _)| !is_installed(program)).unzip();
    if missing.iter().any(|program| !bin.join(program).is_file()) {
        install_from_conda(&prefix, &packages).map_err(|error| {
            format!(
                "the ecosystem tests need {}, and cannot install them: {error}",
                missing.join(", ")
            )
        })?;
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::join_paths(std::env::split_paths(&path).chain([bin])).map_err(|e| e.to_string())
}

/// Returns the image's root file system, built without a container engine: a minimal Debian in
/// which the last stage's `RUN` instruction ran. The binary and the entrypoint are empty files, to
/// be used as mount points.
pub fn prepare_image_root() -> Result<PathBuf, String> {
    let containerfile = project::path("packaging/Containerfile");
    let dir = project::path("target/ecosystem/image");
    let image = dir.join("root");
    let marker = dir.join("complete");
    if is_at_least_as_new(&marker, &containerfile) {
        return Ok(image);
    }
    let failed = |path: &Path, error| format!("{}: {error}", path.display());
    if !is_installed("mmdebstrap") {
        install_as_root(&["mmdebstrap"])?;
    }
    let text = std::fs::read_to_string(&containerfile).map_err(|e| failed(&containerfile, e))?;
    let (suite, script) = parse_last_stage(&text)
        .ok_or("the Containerfile's last stage must start from Debian and have one RUN")?;
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&image).map_err(|e| failed(&image, e))?;
    let mut bootstrap = Command::new("mmdebstrap");
    bootstrap.args(["--quiet", "--variant=minbase"]).env("IMAGE_SCRIPT", script);
    bootstrap
        .arg(r#"--customize-hook=env -u APT_CONFIG chroot "$1" sh -ec "$IMAGE_SCRIPT" >/dev/null"#);
    bootstrap
        .arg(r#"--customize-hook=cd "$1/usr" && touch bin/consul local/bin/docker-entrypoint.sh"#);
    bootstrap.arg(suite);
    unpack_bootstrapped(bootstrap, &image)?;
    std::fs::write(&marker, "").map_err(|e| failed(&marker, e))?;
    Ok(image)
}

/// Returns the root file system of a Debian host that boots systemd, and installs the tools for it.
pub fn prepare_host_root() -> Result<PathBuf, String> {
    for (program, package) in
        [("mmdebstrap", "mmdebstrap"), ("systemd-nspawn", "systemd-container"), ("rpm", "rpm")]
    {
        if !is_installed(program) {
            install_as_root(&[package])?;
        }
        if !is_installed(program) {
            return Err(format!("the package test needs {program}: apt-get install {package}"));
        }
    }
    let dir = project::path("target/ecosystem/host");
    let (root, marker) = (dir.join("root"), dir.join("complete"));
    if std::fs::read_to_string(&marker).is_ok_and(|packages| packages == HOST_PACKAGES) {
        return Ok(root);
    }
    let failed = |error| format!("{}: {error}", dir.display());
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&root).map_err(failed)?;
    let mut bootstrap = Command::new("mmdebstrap");
    bootstrap.args(["--quiet", "--variant=minbase", "--include", HOST_PACKAGES, "bookworm"]);
    unpack_bootstrapped(bootstrap, &root)?;
    std::fs::write(&marker, HOST_PACKAGES).map_err(failed)?;
    Ok(root)
}

/// Completes an `mmdebstrap` command, and unpacks its result without the device files.
fn unpack_bootstrapped(mut bootstrap: Command, root: &Path) -> Result<(), String> {
    let archive = root.with_extension("tar");
    run(bootstrap.arg(&archive))
        .map_err(|error| format!("this test needs root and a working mmdebstrap: {error}"))?;
    run(Command::new("tar").args(["--exclude=./dev/*", "-xf"]).arg(&archive).current_dir(root))?;
    std::fs::remove_file(&archive).map_err(|e| format!("{}: {e}", archive.display()))
}

/// Returns the Debian suite and the script of the last stage.
fn parse_last_stage(containerfile: &str) -> Option<(&str, String)> {
    let (_, stage) = containerfile.rsplit_once("\nFROM docker.io/library/debian:")?;
    let (suite, _) = stage.split_once("-slim\n")?;
    let stage = stage.replace("\\\n", "");
    let mut scripts = stage.lines().filter_map(|line| line.strip_prefix("RUN "));
    let script = scripts.next()?.to_owned();
    scripts.next().is_none().then_some((suite, script))
}
