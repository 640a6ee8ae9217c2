#!/bin/sh
# Starts a node or a gateway: `start.sh node|gateway`. At its first start, each asks the nodes for a join token until it gets one. What
# has joined needs nobody's help to start again.
#
# The first node creates the cluster when all other nodes are new, too. If it has only lost its volume, it must not create a second one.
#
# NODE is the name of the nodes' StatefulSet and of its Service, NODES their number, and KEYS the folder with the first access key.
set -eu
umask 077
# The first process of a container ignores SIGTERM otherwise.
trap 'exit 143' TERM
role=$1
join=$RINGFORT_DATA/join-token
shown=$RINGFORT_DATA/shown

token() { # from any node: after the first start, the first one may be away
  number=0
  while [ "$number" -lt "$NODES" ]; do
    ringfort cluster token --role "$role" --admin-endpoint "http://$NODE-$number.$NODE:9011" && return
    number=$((number + 1))
  done
  return 1
}

# A node without a token shows that it is new at the port of its admin API.
show_new() {
  busybox mkdir -p "$shown"
  : >"$shown/new"
  busybox httpd -f -p 9011 -h "$shown" &
  showing=$!
}

stop_showing() {
  kill "$showing" || true
  wait "$showing" || true
  busybox rm -r "$shown"
}

others_are_new() {
  number=1
  while [ "$number" -lt "$NODES" ]; do
    busybox timeout 5 busybox wget -q -O /dev/null "http://$NODE-$number.$NODE:9011/new" || return 1
    number=$((number + 1))
  done
}

create() {
  RINGFORT_NODES="$NODES" ringfort cluster init --gateways 0 >/dev/null ||
    echo "Creating the cluster failed. Trying to start from the existing folder."
}

# `[::]` takes both IPv4 and IPv6, but a kernel without IPv6 refuses it.
if [ ! -e /proc/net/if_inet6 ]; then
  export RINGFORT_LISTEN="${RINGFORT_LISTEN#"[::]"}" RINGFORT_ADMIN_LISTEN="${RINGFORT_ADMIN_LISTEN#"[::]"}"
fi
busybox mkdir -p "$RINGFORT_DATA"
if [ "$role" = node ]; then
  # The node that has created the cluster also applies a new secret of this key.
  export RINGFORT_ACCESS_KEY_FILE="$KEYS/access-key" RINGFORT_SECRET_KEY_FILE="$KEYS/secret-key"
  # From now on, restore.sh refuses the names that it has used on this volume.
  for mark in "$RINGFORT_DATA"/restoring-*; do
    [ ! -e "$mark" ] || busybox mv "$mark" "$RINGFORT_DATA/restored-${mark##*/restoring-}"
  done
  export RINGFORT_ADVERTISE="$RINGFORT_NAME.$NODE:9010"
  # A node keeps the zone that it joined with, even if its pod moves.
  if [ -n "${ZONE-}" ] && [ ! -e "$RINGFORT_DATA/settings.json" ]; then
    export RINGFORT_ZONE="$ZONE"
  fi
elif [ -n "${ZONE-}" ]; then
  export RINGFORT_ZONE="$ZONE"
fi
if [ -e "$RINGFORT_DATA/membership.json" ]; then
  # The secret may have another token since the last start.
  ringfort cluster admin-token >/dev/null
else
  # A token is kept until it has been used: a join that was cut off needs the same one again. It expires after 7 days.
  busybox find "$RINGFORT_DATA" -maxdepth 1 -name join-token -mtime +5 -exec busybox rm {} \;
  if [ ! -s "$join" ]; then
    [ "$role" = gateway ] || show_new
    until token >"$join.new"; do
      if [ "$RINGFORT_NAME" = "$NODE-0" ] && others_are_new; then
        create
        break
      fi
      busybox sleep 1
    done
    [ "$role" = gateway ] || stop_showing
    # Empty where the cluster was created here.
    busybox mv "$join.new" "$join"
  fi
  [ ! -s "$join" ] || export RINGFORT_JOIN_FILE="$join"
fi
exec ringfort "$role"
