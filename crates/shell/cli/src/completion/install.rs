//! Installs and removes shell completion: one line in the bash and zsh startup files, and a
//! dedicated file for fish.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use durable_file::Mode;

use crate::environment::Environment;
use crate::input::describe_io_error;
use crate::report::{Failure, Report};

/// A shell startup or completion file, with the completion snippet to install in it.
struct ShellFile {
    /// Path as shown to the user.
    name: String,
    path: PathBuf,
    text: String,
    is_dedicated: bool,
}

/// Installs completion for every shell that the user has configured, with `binary` as the
/// completion program. Installing twice has no further effect.
pub(crate) fn install(environment: &Environment, binary: &Path) -> Result<Report, Failure> {
    let shell_files = shell_files(environment, binary)?;
    for shell_file in &shell_files {
        let old = read(shell_file)?;
        let new = if shell_file.is_dedicated {
            shell_file.text.clone().into_bytes()
        } else {
            let mut contents = strip_completion_lines(&old);
            if contents.last().is_some_and(|last| *last != b'\n') {
                contents.push(b'\n');
            }
            contents.extend_from_slice(shell_file.text.as_bytes());
            contents
        };
        // Leave a startup file unchanged if it already contains the completion line.
        let has_line = old
            .split_inclusive(|byte| *byte == b'\n')
            .any(|line| line.trim_ascii_end() == shell_file.text.as_bytes().trim_ascii_end());
        if new != old && (shell_file.is_dedicated || !has_line) {
            write(shell_file, &new)?;
        }
    }
    let names: Vec<&str> = shell_files.iter().map(|shell_file| &*shell_file.name).collect();
    let text = format!("Installed completion in {}; open a new shell to use it.", names.join(", "));
    Ok(Report::text(text))
}

/// Removes completion installed by [`install`] or by Consul.
pub(crate) fn uninstall(environment: &Environment) -> Result<Report, Failure> {
    for shell_file in shell_files(environment, Path::new("consul"))? {
        let old = read(&shell_file)?;
        if shell_file.is_dedicated {
            match fs::remove_file(&shell_file.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(update_error(&shell_file, &error));
                }
                _ => continue,
            }
        }
        let new = strip_completion_lines(&old);
        if new != old {
            write(&shell_file, &new)?;
        }
    }
    Ok(Report::text("Removed completion; shells that are already open keep it until they exit."))
}

fn shell_files(environment: &Environment, binary: &Path) -> Result<Vec<ShellFile>, Failure> {
    let Some(home) = environment.variable("HOME") else {
        return Err(Failure::new(
            "HOME is not set, so the shell's startup files cannot be located",
        ));
    };
    let home = PathBuf::from(home);
    let binary = shell_quote(&binary.to_string_lossy());
    let mut shell_files = Vec::new();
    let mut add = |name: &str, text: String| {
        shell_files.push(ShellFile {
            name: format!("~/{name}"),
            path: home.join(name),
            text,
            is_dedicated: false,
        });
    };
    let is_file = |name: &&&str| home.join(name).is_file();
    // For bash, use the first startup file that exists.
    if let Some(name) = [".bashrc", ".bash_profile", ".bash_login", ".profile"].iter().find(is_file)
    {
        add(name, format!("complete -o default -C {binary} consul\n"));
    }
    if is_file(&&".zshrc") {
        let line = format!(
            "autoload -U +X bashcompinit && bashcompinit && complete -o nospace -o default -C {binary} consul\n"
        );
        add(".zshrc", line);
    }
    let config_dir = match environment.variable("XDG_CONFIG_HOME") {
        Some(config_dir) => PathBuf::from(config_dir),
        None => home.join(".config"),
    };
    if config_dir.join("fish").is_dir() {
        let path = config_dir.join("fish/completions/consul.fish");
        let name = path.display().to_string();
        shell_files.push(ShellFile { name, path, text: fish_script(&binary), is_dedicated: true });
    }
    if shell_files.is_empty() {
        let text = "No ~/.bashrc, ~/.zshrc or ~/.config/fish found; create the one for your shell and try again";
        return Err(Failure::new(text));
    }
    Ok(shell_files)
}

/// Returns the completion script for fish. Fish has no `complete -C`, so the script sets
/// `COMP_LINE` itself.
fn fish_script(binary: &str) -> String {
    format!(
        "function __consul_candidates\n    \
             set -lx COMP_LINE (commandline --cut-at-cursor --current-process | string collect)\n    \
             {binary}\n\
         end\n\
         complete --command consul --arguments '(__consul_candidates)'\n"
    )
}

/// Quotes a word for the shell, if necessary.
fn shell_quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// Removes the lines that set up completion for `consul`.
fn strip_completion_lines(text: &[u8]) -> Vec<u8> {
    let is_completion_line = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        let line = line.trim();
        line.contains("complete ") && line.contains(" -C ") && line.ends_with(" consul")
    };
    text.split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !is_completion_line(line))
        .flatten()
        .copied()
        .collect()
}

fn read(shell_file: &ShellFile) -> Result<Vec<u8>, Failure> {
    match fs::read(&shell_file.path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| update_error(shell_file, &error)),
    }
}

/// Replaces a file atomically, so that a full disk cannot leave a truncated startup file.
fn write(shell_file: &ShellFile, text: &[u8]) -> Result<(), Failure> {
    let replace = || -> io::Result<()> {
        // Startup files are often symlinks; replace the target rather than the link.
        let target = fs::canonicalize(&shell_file.path).unwrap_or_else(|_| shell_file.path.clone());
        let dir = target.parent().unwrap_or_else(|| Path::new("."));
        fs::create_dir_all(dir)?;
        let old = fs::metadata(&target);
        let mode = old.map_or(Mode::Umask, |old| Mode::Exact(old.permissions().mode()));
        durable_file::replace_shared(&target, text, mode)
    };
    replace().map_err(|error| update_error(shell_file, &error))
}

fn update_error(shell_file: &ShellFile, error: &io::Error) -> Failure {
    Failure::new(format!("Error updating {}: {}", shell_file.name, describe_io_error(error)))
}

#[cfg(test)]
mod tests {
    use super::{shell_quote, strip_completion_lines};

    #[test]
    fn strips_only_consul_completion_lines() {
        let text = b"alias a=b\ncomplete -C /usr/bin/consul consul\ncomplete -C /usr/bin/vault vault\n\xff";
        assert_eq!(
            strip_completion_lines(text),
            b"alias a=b\ncomplete -C /usr/bin/vault vault\n\xff"
        );
    }

    #[test]
    fn quotes_paths_for_the_shell() {
        assert_eq!(shell_quote("/usr/bin/consul"), "/usr/bin/consul");
        assert_eq!(shell_quote("/my bin/it's"), "'/my bin/it'\\''s'");
    }
}
