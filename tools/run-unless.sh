#!/bin/sh
# A runner for Cargo that leaves out one test program: run-unless.sh NAME PROGRAM [ARGUMENTS...]
name=$1
shift
case ${1##*/} in
  "$name"-*) echo "$name runs in a step of its own" ;;
  *) exec "$@" ;;
esac
