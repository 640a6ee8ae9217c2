# List the common tasks.
default:
    @just --list

# Build an optimised binary. deploy/release.sh builds the static ones.
build: console
    cargo build --release -p ringfort-cli

# Build the web console's bundle, which the binary embeds.
console:
    bash -c '. tools/toolchain.sh && . tools/console.sh && build_console'

# Regenerate the reference of settings, commands and metrics.
reference:
    cargo run --profile checked -- reference docs/reference

# Run it with a throw-away folder.
run: console
    cargo run --release -p ringfort-cli -- server --data target/try-data

# All Rust tests, or those of one crate: `just test gateway/http website`.
test *what='ci units':
    ./run-tests {{what}}

# Formatting, lints, licences, and whether one crate's tests compile without the other crates.
check:
    ./run-tests ci lints
    cargo check --profile checked -p ringfort-storage-node --tests
    cargo deny check

# Inject deliberate defects into the product and its models, and show which check catches each.
mutate:
    python3 tests/mutate.py
    cargo build --workspace --profile checked
    target/checked/simulate --mutations --seeds 60000
    target/checked/simulate --cluster --mutations --seeds 20000
    target/checked/simulate --versions --mutations --seeds 30000
    target/checked/simulate --whole --mutations --seeds 50
    target/checked/simulate_control 20000

# Inject faults into real processes. Needs root; see tests/programs/src/bin/ringfort-chaos.rs.
chaos *options='--ci':
    cargo build --workspace --profile checked
    target/checked/ringfort-chaos {{options}}

# Long runs with fresh seeds (all simulations, S3 model, policies, fuzzing, and as root real faults and the soak test): `just soak 100000`.
soak seeds='100000':
    cargo build --workspace --profile checked
    ./run-tests full seeds 60
    just engine-model
    target/checked/simulate --first now --seeds {{seeds}}
    target/checked/simulate --cluster --first now --seeds {{seeds}}
    target/checked/simulate --versions --first now --seeds {{seeds}}
    RINGFORT_MODEL_SEQUENCES=3000 cargo test --profile checked -p ringfort-tests --test simulated model::
    RINGFORT_POLICY_CASES=1000000 cargo test --profile checked -p ringfort-tests --test simulated policies::
    just fuzz {{seeds}}
    [ "$(id -u)" -ne 0 ] || target/checked/ringfort-chaos --pairs 40
    [ "$(id -u)" -ne 0 ] || just soak-cluster

# Run every feature at once on real processes, with faults, on an optimised build. Needs root and FUSE: `just soak-cluster --minutes 10`.
soak-cluster *options: build
    RINGFORT_BIN=target/release/ringfort compat-tests/run.sh --soak --spinning {{options}}

# Run the engine's crash model with fresh seeds for this many minutes.
engine-model minutes='15':
    RINGFORT_MINUTES={{minutes}} cargo test --profile simulation -p ringfort-engine --test engine -- --nocapture model::

# Fuzz the parsers of untrusted input, with this many executions each.
fuzz runs='100000' seed=`date +%s`:
    RINGFORT_FUZZ_RUNS={{runs}} RINGFORT_FUZZ_SEED={{seed}} cargo test --profile checked -p ringfort-gateway -p ringfort-s3 -p ringfort-access -p ringfort-minio-volume -p ringfort-wire --lib fuzz_ -- --nocapture
