# shellcheck shell=bash
# Runs the steps of run-tests under one deadline, and records each one's output, wall time and CPU time.

# begin_steps REPORTS MINUTES
begin_steps() {
  step_reports=$1 step_deadline=$(($2 * 60))
  rm -rf "$step_reports"
  mkdir -p "$step_reports"
  trap 'end_descendants $$; exit 130' INT TERM
}

say() { printf '[%2dm%02ds] %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$1"; }

descendants() {
  local child
  for child in $(pgrep -P "$1"); do
    echo "$child"
    descendants "$child"
  done
}

# end_descendants PID: kills all that a process has started, including servers in sessions of their own.
end_descendants() {
  local pids
  mapfile -t pids < <(descendants "$1")
  kill -KILL "${pids[@]}" 2>/dev/null || true
}

# step NAME COMMAND...: runs the command. A failure is recorded for stop_if_failed and finish, and prints its cause. If the
# log names no command that replays the failure, it prints $step_replay.
step() {
  local name=$1 log=$step_reports/${1//[^a-zA-Z0-9]/-}.log outcome=FAILED TIMEFORMAT='%0R %0U %0S' pid wall user system
  shift
  # The subshell keeps SIGINT, which bash would ignore in a simple background command.
  (
    set +e
    trap - INT
    time "$@" >"$log" 2>&1
  ) 2>"$log.time" &
  pid=$!
  while kill -0 "$pid" 2>/dev/null; do
    if [ "$SECONDS" -ge "$step_deadline" ]; then
      outcome="STOPPED at the run's deadline"
      end_descendants "$pid"
    fi
    sleep 0.5
  done
  if wait "$pid"; then outcome=passed; fi
  read -r wall user system < <(tail -n 1 "$log.time")
  rm "$log.time"
  say "$name: $outcome after $wall s, $((user + system)) s of CPU$(grep -ahE '^(seeds? |[0-9,]+ (seeds|faults|of) )' "$log" | tail -n 1 | sed 's/^/; /' | cut -c1-160)"
  if [ "$outcome" != passed ]; then
    echo "$name" >>"$step_reports/failed-steps"
    python3 tools/explain_failure.py "$log" "${step_replay:?}" | sed 's/^/    /'
  fi
}

# at_idle_priority COMMAND... &: for CPU-bound steps beside real processes, which often wait for disks and for each other.
at_idle_priority() {
  local pid=$BASHPID
  chrt --idle --pid 0 "$pid" >/dev/null 2>&1 || renice -n 19 -p "$pid" >/dev/null
  "$@"
}

stop_if_failed() {
  if [ -e "$step_reports/failed-steps" ]; then finish; fi
}

# Prints the totals, and exits.
finish() {
  wait
  if [ ! -d "$step_reports" ]; then
    echo "$step_reports is gone, and this run's results with it. A plain ./run-tests deletes that folder: run one at a time." >&2
    exit 1
  fi
  exec python3 tools/count_results.py "$step_reports"
}
