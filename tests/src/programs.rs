//! Locates and, where possible, installs the external programs that tests need.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Searches `PATH` for `program`.
pub(crate) fn find_in_path(program: &str) -> Option<PathBuf> {
    let dirs = std::env::var_os("PATH")?;
    std::env::split_paths(&dirs).map(|dir| dir.join(program)).find(|path| path.is_file())
}

pub(crate) fn is_installed(program: &str) -> bool {
    find_in_path(program).is_some()
}

/// Runs a command with inherited stdout and stderr.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let status = command.stdin(Stdio::null()).status();
    match status.map_err(|e| format!("cannot start {name}: {e}"))? {
        status if status.success() => Ok(()),
        status => Err(format!("{name} failed ({status})")),
    }
}

/// Runs a command without printing its output. The one-line error has the end of that output.
pub(crate) fn run_quietly(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|e| format!("cannot start {name}: {e}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = if output.stderr.is_empty() { &output.stdout } else { &output.stderr };
    let tail = crate::log::tail(&String::from_utf8_lossy(printed), 5);
    let words: Vec<&str> = tail.split_whitespace().collect();
    Err(format!("{name} failed ({}): {}", output.status, words.join(" ")))
}

/// Locks an existing file or directory until the result is dropped, so that tests in different
/// processes do not install the same thing at once.
pub(crate) fn lock(path: &Path) -> Result<File, String> {
    let locked = File::open(path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(|e| format!("cannot lock {}: {e}", path.display()))
}

/// Returns `true` if both files exist and `file` is at least as new as `reference`.
pub(crate) fn is_at_least_as_new(file: &Path, reference: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    modified(file)
        .is_some_and(|file| modified(reference).is_some_and(|reference| file >= reference))
}

/// Installs the packages in the directory's `package-lock.json` unless they are up to date.
pub(crate) fn install_node_modules(dir: &Path) -> Result<(), String> {
    // npm writes `node_modules/.package-lock.json` only after a complete install.
    let installed = dir.join("node_modules/.package-lock.json");
    if is_at_least_as_new(&installed, &dir.join("package-lock.json")) {
        return Ok(());
    }
    run_quietly(
        Command::new("npm")
            .args(["ci", "--no-progress", "--no-audit", "--no-fund"])
            .current_dir(dir),
    )
}

/// Returns the path of the Python interpreter in the virtualenv `dir`. Creates the virtualenv from
/// the requirements file `lock` if the virtualenv is missing or outdated.
pub(crate) fn prepare_virtualenv(lock: &Path, dir: &Path) -> Result<PathBuf, String> {
    let python = dir.join("bin/python");
    let marker = dir.join("installed");
    if !is_at_least_as_new(&marker, lock) {
        run_quietly(Command::new("python3").args(["-m", "venv", "--clear"]).arg(dir))?;
        let pip = ["-m", "pip", "install", "--quiet", "--require-hashes", "--requirement"];
        run_quietly(Command::new(&python).args(pip).arg(lock))?;
        std::fs::write(&marker, "").map_err(|e| format!("{}: {e}", marker.display()))?;
    }
    Ok(python)
}

/// Installs packages from conda-forge into a new environment at `prefix`.
pub(crate) fn install_from_conda(prefix: &Path, packages: &[&str]) -> Result<(), String> {
    let installer = ["micromamba", "mamba", "conda"].into_iter().find(|name| is_installed(name));
    let mut create = Command::new(installer.ok_or("micromamba is not installed")?);
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge"]);
    run(create.arg("--prefix").arg(prefix).args(packages))
}

/// Installs Debian packages when running as root on Debian, and does nothing otherwise.
pub(crate) fn install_as_root(packages: &[&str]) -> Result<(), String> {
    if packages.is_empty() || !can_install() {
        return Ok(());
    }
    crate::print_notice(&format!("Installing {} …", packages.join(", ")));
    run_quietly(apt_command().arg("update"))?;
    run_quietly(apt_command().args(["install", "--yes", "--no-install-recommends"]).args(packages))
}

fn can_install() -> bool {
    rustix::process::geteuid().is_root() && is_installed("apt-get")
}

fn apt_command() -> Command {
    let mut apt = Command::new("apt-get");
    apt.arg("--quiet=2").env("DEBIAN_FRONTEND", "noninteractive");
    apt
}

/// An external executable, with its shared library directory if it was unpacked from a Debian
/// package.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    program: PathBuf,
    library_dir: Option<PathBuf>,
}

impl Program {
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        if let Some(library_dir) = &self.library_dir {
            command.env("LD_LIBRARY_PATH", library_dir);
        }
        command
    }
}

/// Searches `PATH` for the program `name`. If the program is not found, unpacks the Debian package
/// of that name under `dir`, without installing the package or starting its services.
pub(crate) fn find_or_unpack(name: &str, dir: &Path) -> Result<Program, String> {
    if let Some(program) = find_in_path(name) {
        return Ok(Program { program, library_dir: None });
    }
    let root = dir.join(name);
    let program = |root: &Path| {
        ["usr/bin", "usr/sbin"]
            .map(|bin| root.join(bin).join(name))
            .into_iter()
            .find(|p| p.is_file())
    };
    if program(&root).is_none() {
        unpack(name, &root).map_err(|error| {
            format!("the tests need {name}: install it, or make it available to apt-get ({error})")
        })?;
    }
    let program = program(&root)
        .ok_or_else(|| format!("Debian package {name} contains no program of that name"))?;
    Ok(Program { program, library_dir: find_library_dir(&root) })
}

/// Like [`find_or_unpack`], for a program that is in the first available of `packages` and needs
/// none of its dependencies.
pub(crate) fn find_or_unpack_alone(
    name: &str,
    packages: &[&str],
    dir: &Path,
) -> Result<Program, String> {
    let root = dir.join(name);
    let program = find_in_path(name).unwrap_or_else(|| root.join("usr/bin").join(name));
    if !program.is_file() {
        // An interrupted run must not leave a truncated program under the final name.
        let staging = dir.join(format!("{name}.partial"));
        let io_error = |e: std::io::Error| format!("{}: {e}", staging.display());
        let _ = std::fs::remove_dir_all(&staging);
        std::fs::create_dir_all(&staging).map_err(io_error)?;
        let download = |package: &&str| {
            let output = apt_command().args(["download", package]).current_dir(&staging).output();
            output.is_ok_and(|output| output.status.success())
        };
        if !packages.iter().any(download) {
            run_quietly(apt_command().arg("update"))?;
            if !packages.iter().any(download) {
                return Err(format!("apt-get can download none of {packages:?}"));
            }
        }
        extract_packages(&staging)?;
        let _ = std::fs::remove_dir_all(&root);
        std::fs::rename(&staging, &root).map_err(io_error)?;
    }
    if program.is_file() {
        Ok(Program { program, library_dir: None })
    } else {
        Err(format!("the Debian package does not contain {name}"))
    }
}

/// Downloads and unpacks a package and its missing dependencies.
fn unpack(package: &str, root: &Path) -> Result<(), String> {
    std::fs::create_dir_all(root).map_err(|e| format!("{}: {e}", root.display()))?;
    let packages = match packages_to_install(package)? {
        packages if !packages.is_empty() => packages,
        _ => {
            run_quietly(Command::new("apt-get").args(["--quiet=2", "update"]))?;
            packages_to_install(package)?
        }
    };
    run_quietly(
        Command::new("apt-get").args(["--quiet=2", "download"]).args(packages).current_dir(root),
    )?;
    extract_packages(root)
}

/// Extracts the Debian packages in `root` into that directory.
fn extract_packages(root: &Path) -> Result<(), String> {
    let files = std::fs::read_dir(root).map_err(|e| e.to_string())?;
    for file in files.filter_map(Result::ok).map(|file| file.path()) {
        if file.extension().is_some_and(|extension| extension == "deb") {
            run_quietly(Command::new("dpkg-deb").arg("--extract").arg(&file).arg(root))?;
        }
    }
    Ok(())
}

/// Returns the packages that `apt-get install` would install.
fn packages_to_install(package: &str) -> Result<Vec<String>, String> {
    let simulation = Command::new("apt-get")
        .args(["install", "--simulate", "--no-install-recommends", package])
        .env("LC_ALL", "C")
        .output()
        .map_err(|e| format!("cannot start apt-get: {e}"))?;
    let simulation = String::from_utf8_lossy(&simulation.stdout);
    let names = simulation.lines().filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
    Ok(names.map(str::to_owned).collect())
}

/// Returns the multiarch library directory, such as `usr/lib/x86_64-linux-gnu`.
fn find_library_dir(root: &Path) -> Option<PathBuf> {
    let dirs = std::fs::read_dir(root.join("usr/lib")).ok()?;
    dirs.filter_map(Result::ok).map(|dir| dir.path()).find(|path| {
        path.file_name().is_some_and(|name| name.to_string_lossy().ends_with("-linux-gnu"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_program_in_path() {
        assert!(find_in_path("sh").is_some_and(|path| path.ends_with("sh")));
        assert_eq!(find_in_path("no-such-program"), None);
    }

    #[test]
    fn missing_file_is_never_newer() {
        let manifest = project::path("Cargo.toml");
        assert!(is_at_least_as_new(&manifest, &manifest));
        assert!(!is_at_least_as_new(&project::path("no-such-file"), &manifest));
    }
}
