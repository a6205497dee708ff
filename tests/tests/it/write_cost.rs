//! Servers with little memory survive the costliest writes.
