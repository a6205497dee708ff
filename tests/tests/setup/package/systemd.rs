//! Boots Debian with `systemd-nspawn` in the network of a [`Host`]. This needs root.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use product_tests::hosts::Host;
use product_tests::namespace;

/// Prefix of a line that runs in the booted system, as a user who may use `sudo`.
pub(super) const ON_HOST: &str = "sh on-host";
pub(super) const PACKAGE_PATH: &str = "/srv/proconsul.deb";

const ON_HOST_SCRIPT: &str = r#"
init=$(pgrep --parent "$(cat nspawn.pid)" --exact systemd) || exit
exec nsenter --all --target "$init" runuser --user operator1 -- env --chdir=/ "$@"
"#;

/// Gives the host a writable copy of `$BASE`, in memory.
const ROOT_SCRIPT: &str = r#"set -e
mount -t tmpfs -o mode=755 run /run
mkdir /run/upper /run/overlay-state /run/system
mount -t overlay -o "lowerdir=$BASE,upperdir=/run/upper,workdir=/run/overlay-state" host /run/system
cd /run/system
hostname > etc/hostname
echo "127.0.0.1 localhost $(hostname)" > etc/hosts
chroot . useradd --create-home --home-dir /srv/operator1 operator1
echo 'operator1 ALL=NOPASSWD: ALL' > etc/sudoers.d/operator1
cp "$PACKAGE" ".$PACKAGE_PATH"
"#;

const NSPAWN: &str = "systemd-nspawn --quiet --boot --register=no --keep-unit --console=pipe \
                      --resolv-conf=off --timezone=off --link-journal=no --directory=/run/system";

/// Waits for the end of its input, so that it also cleans up after a test that was killed. A group
/// can be removed only after its last process has exited.
const CLEANUP_SCRIPT: &str = r#"
cat
echo 1 > "$0/cgroup.kill"
timeout 60 sh -c 'until find "$0" -depth -type d -delete 2>/dev/null; do sleep 0.1; done' "$0"
"#;

/// The control group of all booted systems, which outlive `systemd-nspawn`. Dropping it kills them.
#[derive(Debug)]
pub(super) struct Cgroup {
    path: String,
    cleanup: Child,
}

impl Cgroup {
    /// The caller must be in a mount namespace of its own, and create its hosts afterwards.
    pub(super) fn create() -> Self {
        // The machine may use version 1, in which case version 2 is mounted elsewhere or not at
        // all.
        namespace::shell(
            "test -e /sys/fs/cgroup/cgroup.procs || mount -t cgroup2 cgroup2 /sys/fs/cgroup",
        );
        let own = namespace::shell("sed -n 's/^0:://p' /proc/self/cgroup");
        let path = format!("/sys/fs/cgroup{}/package-test-{}", own.trim(), std::process::id());
        std::fs::create_dir(&path).unwrap();
        let mut cleanup = Command::new("sh");
        cleanup.args(["-c", CLEANUP_SCRIPT, &path]).stdin(Stdio::piped()).process_group(0);
        Self { cleanup: cleanup.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap(), path }
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // Waiting closes the script's input.
        if !self.cleanup.wait().is_ok_and(|status| status.success()) {
            product_tests::print_notice(&format!("cannot remove {}", self.path));
        }
    }
}

pub(super) fn create_root(host: &Host, base: &Path, package: &Path) {
    host.write("on-host", ON_HOST_SCRIPT);
    let (base, package) = (base.display(), package.display());
    host.ok(&format!(
        "BASE='{base}' PACKAGE='{package}' PACKAGE_PATH={PACKAGE_PATH}\n{ROOT_SCRIPT}"
    ));
}

pub(super) fn boot(host: &Host, cgroup: &Cgroup) {
    // With `--keep-unit`, each system needs a group that no other one uses.
    host.start(&format!(
        "group=$(mktemp -d -p '{}') && chmod 755 $group && echo $$ | tee nspawn.pid > \
         $group/cgroup.procs && exec {NSPAWN} --machine={}",
        cgroup.path, host.name
    ));
    host.eventually(&format!("{ON_HOST} systemctl is-system-running"), "running");
}

pub(super) fn power_off(host: &Host) {
    let jobs = host.jobs();
    let system = jobs.iter().rfind(|job| job.line().contains(NSPAWN)).unwrap();
    // The shutdown may kill this command, so its exit code is ignored.
    host.run(&format!("{ON_HOST} sudo systemctl poweroff"));
    assert_eq!(system.wait().code, Some(0));
}
