//! Handles signals that terminate a process by default but do not terminate Consul.

use std::sync::{Arc, atomic::AtomicBool};

use signal_hook::{
    consts::signal::{SIGALRM, SIGIO, SIGPROF, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ},
    flag,
};

/// Signals that do not terminate a Go program. Operators may rely on that, so they must not
/// terminate any `consul` process either. An agent dumps its metrics on SIGUSR1. With SIGXFSZ
/// handled, exceeding the file size limit is an ordinary I/O error.
const HARMLESS_SIGNALS: [i32; 8] =
    [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGIO, SIGXCPU, SIGXFSZ];

/// Installs no-op handlers for the signals in `HARMLESS_SIGNALS`. Child processes are unaffected.
pub(crate) fn ignore_harmless_signals() {
    for signal in HARMLESS_SIGNALS {
        // The flag is never read; only the handler matters. If registration fails, the default
        // action remains.
        let _ = flag::register(signal, Arc::new(AtomicBool::new(false)));
    }
}
