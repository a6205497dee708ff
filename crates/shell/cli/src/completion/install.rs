//! Installs and removes shell completion: one line in the bash and zsh startup files, and a
//! dedicated file for fish.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::environment::Environment;
use crate::input::reason;
use crate::report::{Failure, Report};

/// A shell file to modify, and the text to put in it.
struct Place {
    /// Path as shown to the user.
    name: String,
    path: PathBuf,
    text: String,
    is_own_file: bool,
}

/// Installs completion through `binary` for every shell that the user has configured. Idempotent.
pub(crate) fn install(environment: &Environment, binary: &Path) -> Result<Report, Failure> {
    let places = places(environment, binary)?;
    for place in &places {
        let old = read(place)?;
        let new = match place.is_own_file {
            true => place.text.clone().into_bytes(),
            false => {
                let mut kept = without_line(&old);
                if kept.last().is_some_and(|last| *last != b'\n') {
                    kept.push(b'\n');
                }
                kept.extend_from_slice(place.text.as_bytes());
                kept
            }
        };
        // An existing line is left in place.
        let has_line = old
            .split_inclusive(|byte| *byte == b'\n')
            .any(|line| line.trim_ascii_end() == place.text.as_bytes().trim_ascii_end());
        if new != old && (place.is_own_file || !has_line) {
            write(place, &new)?;
        }
    }
    let names: Vec<&str> = places.iter().map(|place| &*place.name).collect();
    let text = format!("Installed completion in {}; open a new shell to use it.", names.join(", "));
    Ok(Report::text(text))
}

/// Removes completion installed by [`install`] or by Consul.
pub(crate) fn uninstall(environment: &Environment) -> Result<Report, Failure> {
    for place in places(environment, Path::new("consul"))? {
        let old = read(&place)?;
        if place.is_own_file {
            match fs::remove_file(&place.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(failed(&place, &error));
                }
                _ => continue,
            }
        }
        let new = without_line(&old);
        if new != old {
            write(&place, &new)?;
        }
    }
    Ok(Report::text("Removed completion; shells that are already open keep it until they exit."))
}

fn places(environment: &Environment, binary: &Path) -> Result<Vec<Place>, Failure> {
    let Some(home) = environment.variable("HOME") else {
        return Err(Failure::new(
            "HOME is not set, so the shell's startup files cannot be located",
        ));
    };
    let home = PathBuf::from(home);
    let binary = quoted(&binary.to_string_lossy());
    let mut places = Vec::new();
    let mut add = |name: &str, text: String| {
        places.push(Place {
            name: format!("~/{name}"),
            path: home.join(name),
            text,
            is_own_file: false,
        });
    };
    let is_file = |name: &&&str| home.join(name).is_file();
    // Use the first startup file that exists.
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
    let settings = match environment.variable("XDG_CONFIG_HOME") {
        Some(settings) => PathBuf::from(settings),
        None => home.join(".config"),
    };
    if settings.join("fish").is_dir() {
        let path = settings.join("fish/completions/consul.fish");
        let name = path.display().to_string();
        places.push(Place { name, path, text: fish(&binary), is_own_file: true });
    }
    if places.is_empty() {
        let text = "Found no ~/.bashrc, ~/.zshrc or ~/.config/fish: create the one for your shell and try again";
        return Err(Failure::new(text));
    }
    Ok(places)
}

/// fish has no `complete -C`, so this function sets `COMP_LINE` itself.
fn fish(binary: &str) -> String {
    format!(
        "function __consul_candidates\n    \
             set -lx COMP_LINE (commandline --cut-at-cursor --current-process | string collect)\n    \
             {binary}\n\
         end\n\
         complete --command consul --arguments '(__consul_candidates)'\n"
    )
}

/// Quotes a word for the shell, if necessary.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+".contains(c);
    if word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// Removes the lines that set up completion for `consul`.
fn without_line(text: &[u8]) -> Vec<u8> {
    let is_ours = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        let line = line.trim();
        line.contains("complete ") && line.contains(" -C ") && line.ends_with(" consul")
    };
    text.split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !is_ours(line))
        .flatten()
        .copied()
        .collect()
}

fn read(place: &Place) -> Result<Vec<u8>, Failure> {
    match fs::read(&place.path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read.map_err(|error| failed(place, &error)),
    }
}

/// Replaces a file atomically, so that a full disk cannot leave a truncated startup file.
fn write(place: &Place, text: &[u8]) -> Result<(), Failure> {
    let written = || -> io::Result<()> {
        // Startup files are often symlinks; replace the target rather than the link.
        let target = fs::canonicalize(&place.path).unwrap_or_else(|_| place.path.clone());
        let folder = target.parent().unwrap_or_else(|| Path::new("."));
        fs::create_dir_all(folder)?;
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(format!(".{}.new", std::process::id()));
        let new = folder.join(name);
        let mut file = fs::File::create_new(&new)?;
        let filled = file.write_all(text).and_then(|()| {
            if let Ok(old) = fs::metadata(&target) {
                file.set_permissions(old.permissions())?;
            }
            file.sync_all()?;
            fs::rename(&new, &target)
        });
        filled.inspect_err(|_| drop(fs::remove_file(&new)))
    };
    written().map_err(|error| failed(place, &error))
}

fn failed(place: &Place, error: &io::Error) -> Failure {
    Failure::new(format!("Error changing {}: {}", place.name, reason(error)))
}

#[cfg(test)]
mod tests {
    use super::{quoted, without_line};

    #[test]
    fn strips_only_consul_completion_lines() {
        let text = b"alias a=b\ncomplete -C /usr/bin/consul consul\ncomplete -C /usr/bin/vault vault\n\xff";
        assert_eq!(without_line(text), b"alias a=b\ncomplete -C /usr/bin/vault vault\n\xff");
    }

    #[test]
    fn quotes_paths_for_the_shell() {
        assert_eq!(quoted("/usr/bin/consul"), "/usr/bin/consul");
        assert_eq!(quoted("/my bin/it's"), "'/my bin/it'\\''s'");
    }
}
