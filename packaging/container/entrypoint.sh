#!/bin/sh
# Runs the arguments of `docker run`: an agent with the image's directories, another consul
# subcommand, or any other program. The environment variables match Consul's image.
set -e

volume=/consul/data
# The home directory of images up to 0.5.0.
old_home=/consul
data=${CONSUL_DATA_DIR:-$volume}
config=${CONSUL_CONFIG_DIR:-/consul/config}

fail() {
  echo "$*" >&2
  exit 1
}

# Prints `agent` or `setup` for a command that runs an agent, and `host` for another command that
# writes the files of a set-up.
classify() {
  if [ "$1" = consul ]; then shift; fi
  case "$* " in
    *" -h "* | *" -help "* | *" --help "*) ;;
    "agent "*) echo agent ;;
    "cluster init "* | "cluster join "*) echo setup ;;
    "cluster "* | "connect run "* | "connect install "*) echo host ;;
  esac
}

has_setup() {
  [ -e "$1/.config/consul/consul.d/cluster.hcl" ] || [ -e "$1/.local/share/consul/cluster-setup.json" ]
}

# Succeeds if a former home directory has a set-up, or is mounted to receive one. The image's volume
# is then usually anonymous, so a set-up in it would be lost with the container.
is_home() {
  has_setup "$1" || {
    [ "$kind" = setup ] && ! has_setup "$volume" &&
      cut -d ' ' -f 5 /proc/self/mountinfo | grep -qxE "$1(/\.local(/share(/consul)?)?)?"
  }
}

# Gives a path to the agent's user, unless it leads through a link, which that user may have made.
change_owner() {
  path=$1
  shift
  if [ -w "$path" ] && [ "$(realpath "$path")" = "$(realpath --no-symlinks "$path")" ]; then
    chown -h "$@" "$uid:$gid" "$path" ||
      fail "Cannot give $path to user $uid; to run as root, set CONSUL_DISABLE_PERM_MGMT"
  fi
}

# Runs this script again as the agent's user, so that root writes no file where that user can
# create links.
drop_privileges() {
  uid=${CONSUL_UID:-$(id -u consul)}
  gid=${CONSUL_GID:-$(id -g consul)}
  for directory in "$data" "$volume" "$old_home/.config" "$old_home/.local"; do
    change_owner "$directory" -R
  done
  change_owner "$config"
  change_owner "$config/local.json"
  capabilities=-all${CONSUL_ALLOW_PRIVILEGED_PORTS+,+net_bind_service}
  unset CONSUL_ALLOW_PRIVILEGED_PORTS
  export CONSUL_DISABLE_PERM_MGMT=1
  exec setpriv --reuid="$uid" --regid="$gid" --clear-groups \
    --inh-caps="$capabilities" --ambient-caps="$capabilities" sh "$0" "$@"
}

require_writable() {
  if [ -d "$1" ] && [ ! -w "$1" ]; then
    fail "User $(id -u) cannot write to $1; run \`chown -R $(id -u):$(id -g) DIRECTORY\` for the" \
      "volume that is mounted there, or start the container with --user 0, which does that"
  fi
}

warn_of_privileged_ports() {
  first=$(cat /proc/sys/net/ipv4/ip_unprivileged_port_start 2>/dev/null || echo 1024)
  if [ "$first" != 0 ] && ! setpriv --dump | grep -q '^Ambient.*net_bind_service'; then
    echo "Warning: CONSUL_ALLOW_PRIVILEGED_PORTS has no effect for user $(id -u); for ports below" \
      "$first, start the container with --user 0" >&2
  fi
}

# Keeps a set-up at its paths, which its configuration names. The links let `docker exec`, which
# does not run this script, find the tokens.
use_old_home() {
  if [ "$kind" = setup ]; then
    if has_setup "$volume" && [ ! -L "$volume/.config" ]; then
      fail "Both $old_home and $volume have a set-up in .config and .local; move one away"
    fi
    for name in .config .local; do
      if [ -w "$volume" ] && [ ! -e "$volume/$name" ]; then
        ln -sfn "$old_home/$name" "$volume/$name"
      fi
    done
  fi
  export HOME="$old_home"
}

# Adds the container's configuration to the only directory that `init` and `join` read.
link_configuration() {
  directory=${XDG_CONFIG_HOME:-$HOME/.config}/consul/consul.d
  (umask 077 && mkdir -p "$directory")
  for file in "$directory"/container.*.*; do
    if [ -L "$file" ]; then rm "$file"; fi
  done
  rm -f "$directory/container.json"
  for file in "$config"/*.hcl "$config"/*.json; do
    if [ -e "$file" ]; then ln -s "$file" "$directory/container.${file##*/}"; fi
  done
  if [ -n "$CONSUL_LOCAL_CONFIG" ]; then
    (umask 077 && printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$directory/container.json")
  fi
}

# Prints the addresses on a container network: a bridge, or slirp4netns without root.
container_addresses() {
  { ip -brief address show type veth scope global && ip -brief address show tap0 to 10.0.2.0/24; } \
    2>/dev/null | grep -oE '[0-9a-f.:]+/' | tr -d /
}

kind=$(classify "$@")
if [ "$(id -u)" = 0 ] && [ "$HOME" = "$volume" ] && [ "$kind" != agent ] && is_home /root; then
  # Images up to 0.5.0 kept root's set-up there, where the agent's user cannot read it.
  old_home=/root
elif [ -n "$kind" ] && [ "$(id -u)" = 0 ]; then
  if [ -z "${CONSUL_DISABLE_PERM_MGMT+set}" ] && id consul >/dev/null 2>&1; then
    drop_privileges "$@"
  fi
elif [ -n "$kind" ] && [ -n "${CONSUL_ALLOW_PRIVILEGED_PORTS+set}" ]; then
  warn_of_privileged_ports
fi

if [ "$HOME" = "$volume" ] && is_home "$old_home"; then
  use_old_home
elif [ "$HOME" = "$volume" ] && [ "$kind" = setup ]; then
  require_writable "$volume"
  if [ -L "$volume/.config" ] && ! has_setup "$volume"; then
    fail "This volume's set-up is in $(readlink "$volume/.config") and" \
      "$(readlink "$volume/.local"); mount them again"
  fi
  if [ -e "$volume/node-id" ] && ! has_setup "$volume"; then
    fail "$volume has the data of \`agent\`; start it with that command, or use another volume"
  fi
  case "$* " in *"-dry-run "*) ;; *) link_configuration ;; esac
fi

# Keeps join tokens out of the container's log, unless a program asks for them as JSON.
case "$kind $* " in
  *-format[=\ ]"json "*) ;;
  setup*) export PROCONSUL_OUTPUT_IS_LOG="${PROCONSUL_OUTPUT_IS_LOG-1}" ;;
esac

# A server warns if a peering token has one of these addresses.
PROCONSUL_CONTAINER_ADDRESSES=${PROCONSUL_CONTAINER_ADDRESSES-$(container_addresses)}
export PROCONSUL_CONTAINER_ADDRESSES

if [ "$1" = agent ]; then
  shift
  case "$kind $* " in
    *" -dev "* | *" --dev "* | *-data-dir*) ;;
    agent*)
      require_writable "$data"
      if has_setup "$data" && [ ! -e "$data/node-id" ]; then
        fail "$data has the data of \`cluster init\` or \`cluster join\`; start it with that" \
          "command, or use another volume"
      fi
      ;;
  esac
  if [ -n "$CONSUL_LOCAL_CONFIG" ]; then
    [ -w "$config/local.json" ] || require_writable "$config"
    printf '%s\n' "$CONSUL_LOCAL_CONFIG" >"$config/local.json"
  fi
  if [ -z "$CONSUL_CLIENT" ] && [ -n "$CONSUL_CLIENT_INTERFACE" ]; then
    set -- "-client={{ GetInterfaceIP \"$CONSUL_CLIENT_INTERFACE\" }}" "$@"
  fi
  if [ -z "$CONSUL_BIND" ] && [ -n "$CONSUL_BIND_INTERFACE" ]; then
    set -- "-bind={{ GetInterfaceIP \"$CONSUL_BIND_INTERFACE\" }}" "$@"
  fi
  # Unquoted: each holds whole flags, such as `-bind 10.0.0.1`, or nothing.
  # shellcheck disable=SC2086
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
