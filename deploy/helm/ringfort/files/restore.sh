#!/bin/sh
# Restores one node's volume: `restore.sh NAME [FLAG...]`.
#
# A name works only until the node starts. Otherwise `helm rollback` could run an old restore again, on a volume with new data.
set -eu
umask 077
name=$1
shift

if [ -e "$RINGFORT_DATA/restored-$name" ]; then
  echo "This node has run since the restore $name. Nothing was changed. To restore it again, set restore to a new name." >&2
  exit 1
fi
# A restore that fails uses up its name too, because the node may then start without it.
busybox mkdir -p "$RINGFORT_DATA"
: >"$RINGFORT_DATA/restoring-$name"
# 4: the restore has finished, but something is missing from this copy. Other nodes may have it.
ringfort cluster restore "$@" || [ $? -eq 4 ]
