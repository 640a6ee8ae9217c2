#!/bin/sh
# Adds what both the Dockerfile and image.py put around /usr/bin/ringfort: the user, the stand-ins and the folders for volumes.
#
#   image-files.sh standard|minimal ROOT
set -eu
umask 022
case $1 in
  standard) stand_ins="bash curl docker-entrypoint.sh mc minio" ;;
  minimal) stand_ins="bash curl docker-entrypoint.sh mc minio sh timeout" ;;
  *) echo "image-files.sh: no variant $1: standard or minimal" >&2; exit 2 ;;
esac
cd "$2"
mkdir -p etc mnt root tmp usr/bin
[ -e etc/passwd ] || echo "root:x:0:0::/root:/bin/sh" >etc/passwd
[ -e etc/group ] || echo "root:x:0:" >etc/group
echo "ringfort:x:10001:10001::/data:/sbin/nologin" >>etc/passwd
echo "ringfort:x:10001:" >>etc/group

# What MinIO's set-ups run: see cli/src/input/stand_in.rs.
for name in $stand_ins; do ln -s ringfort "usr/bin/$name"; done
[ -e bin ] || ln -s usr/bin bin
[ -L bin/bash ] || [ -e bin/bash ] || ln -s ../usr/bin/ringfort bin/bash
# They mount certificates at /root/.minio/certs.
chmod 755 root

# A new volume gets the mode of the image's folder, so any user can start a store there. The store's secrets have mode 600.
for folder in tmp data export minio_data mnt/data $(seq 16 | sed "s/^/data/"); do
  mkdir -p "$folder"
  chmod 1777 "$folder"
done
# Whichever user runs the store records there which file system each volume was on.
mkdir -p var/lib/ringfort-state
chmod 777 var/lib/ringfort-state
