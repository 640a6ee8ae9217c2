#!/bin/sh
# After an installation or upgrade, by dpkg and rpm. A running server goes on with the old binary until somebody restarts it:
# the processes of a cluster must be restarted one after the other.
set -e
getent passwd ringfort >/dev/null ||
  useradd --system --user-group --home-dir /var/lib/ringfort --no-create-home --shell /usr/sbin/nologin ringfort
# `cluster init` records the file systems of its folders there, before any unit has run.
install -d -o ringfort -g ringfort -m 700 /var/lib/ringfort-state
# Earlier packages kept a gateway's certificate in the node's folder. The original stays for the running process and for a rollback.
gateway=/var/lib/ringfort-gateway
if [ ! -e "$gateway" ] && grep -qs '"role": "gateway"' /var/lib/ringfort/membership.json; then
  cp -a /var/lib/ringfort/. "$gateway.new"
  mv "$gateway.new" "$gateway"
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
