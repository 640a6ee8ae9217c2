# shellcheck shell=bash
# The seeds of every run but `./run-tests full`. With them, a commit gives everybody the same result.

# A variable that is already set stays, so that you can replay a failure of `full`.
fix_seeds() {
  export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
  export PYTHONHASHSEED=${PYTHONHASHSEED:-1}
  export RINGFORT_CHAOS_SEED=${RINGFORT_CHAOS_SEED:-1957653868}
  export RINGFORT_EVENT_SEED=${RINGFORT_EVENT_SEED:-1}
  export RINGFORT_FIRST_SEED=${RINGFORT_FIRST_SEED:-1000000}
  export RINGFORT_MODEL_SEED=${RINGFORT_MODEL_SEED:-1797546387000}
  export RINGFORT_POLICY_SEED=${RINGFORT_POLICY_SEED:-1}
  export RINGFORT_SEED=${RINGFORT_SEED:-1012742654}
}
