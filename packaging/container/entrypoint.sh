#!/bin/sh
# Runs the arguments of `docker run`: an agent with the image's directories, another consul
# subcommand, or any other program. The environment variables match Consul's image.
set -e

if [ "$1" = agent ]; then
  shift
  data=${CONSUL_DATA_DIR:-/consul/data}
  config=${CONSUL_CONFIG_DIR:-/consul/config}
  if [ -n "$CONSUL_LOCAL_CONFIG" ]; then
    printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
  fi
  if [ -z "$CONSUL_CLIENT" ] && [ -n "$CONSUL_CLIENT_INTERFACE" ]; then
    set -- "-client={{ GetInterfaceIP \"$CONSUL_CLIENT_INTERFACE\" }}" "$@"
  fi
  if [ -z "$CONSUL_BIND" ] && [ -n "$CONSUL_BIND_INTERFACE" ]; then
    set -- "-bind={{ GetInterfaceIP \"$CONSUL_BIND_INTERFACE\" }}" "$@"
  fi
  # Unquoted: each holds whole flags, such as `-bind 10.0.0.1`, or nothing.
  set -- $CONSUL_BIND $CONSUL_CLIENT "$@"
  set -- consul agent "-data-dir=$data" "-config-dir=$config" "$@"
elif [ "${1#-}" != "$1" ] || consul "$1" -h >/dev/null 2>&1; then
  set -- consul "$@"
fi
# PID 1 must reap orphans. This is not in ENTRYPOINT, which the Helm chart replaces.
if [ "$$" = 1 ]; then
  set -- tini -- "$@"
fi
exec "$@"
