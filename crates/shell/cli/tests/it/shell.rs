//! Tests for shell completion and its installation.

use std::fs;

use crate::run::{CliRunner, success};

#[test]
fn completion_prints_candidates_without_running_command() {
    let complete = |line: &str| {
        CliRunner::default().variable("COMP_LINE", line).consul(&["consul", "m", "consul"])
    };
    assert_eq!(complete("consul m"), success("maint\nmembers\nmigrate\nmonitor\n"));
    assert_eq!(complete("consul leave "), success(""));
    let before_the_cursor =
        CliRunner::default().variable("COMP_LINE", "consul m x").variable("COMP_POINT", "8");
    assert_eq!(before_the_cursor.consul(&[]).stdout, "maint\nmembers\nmigrate\nmonitor\n");
}

#[test]
fn install_adds_one_line_and_preserves_startup_files() {
    let home = tempfile::tempdir().unwrap();
    let path = |name: &str| home.path().join(name);
    let run = CliRunner::default().variable("HOME", home.path().to_str().unwrap());
    let no_shell_files = run.consul(&["-autocomplete-install"]);
    assert!(
        no_shell_files.exit == 1 && no_shell_files.stderr.starts_with("No ~/.bashrc, ~/.zshrc"),
        "{no_shell_files:?}"
    );

    // The startup file lacks a trailing newline and already has a completion line for another
    // binary.
    fs::write(path("real"), "complete -C /old/consul consul\nalias a=b").unwrap();
    std::os::unix::fs::symlink("real", path(".bashrc")).unwrap();
    fs::write(path(".zshrc"), "setopt x\n").unwrap();
    fs::create_dir_all(path(".config/fish")).unwrap();
    assert_eq!(run.consul(&["-autocomplete-install"]).exit, 0);
    let bash = fs::read_to_string(path("real")).unwrap();
    assert!(
        bash.starts_with("alias a=b\ncomplete -o default -C ") && bash.ends_with(" consul\n"),
        "{bash}"
    );
    assert!(fs::symlink_metadata(path(".bashrc")).unwrap().is_symlink());
    let fish = path(".config/fish/completions/consul.fish");
    assert!(fs::read_to_string(&fish).unwrap().contains("COMP_LINE"));

    let zsh = fs::read_to_string(path(".zshrc")).unwrap();
    assert_eq!(run.consul(&["--autocomplete-install"]).exit, 0);
    assert_eq!(fs::read_to_string(path("real")).unwrap(), bash);
    assert_eq!(fs::read_to_string(path(".zshrc")).unwrap(), zsh);

    for _ in 0..2 {
        assert_eq!(run.consul(&["-autocomplete-uninstall"]).exit, 0);
        assert_eq!(fs::read_to_string(path("real")).unwrap(), "alias a=b\n");
        assert_eq!(fs::read_to_string(path(".zshrc")).unwrap(), "setopt x\n");
        assert!(!fish.exists());
    }
}
