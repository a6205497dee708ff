//! A cluster that is rebuilt from a backup after the loss of all servers.
