#!/usr/bin/env bash
# Runs the tests of `make test-all` under coverage and writes HTML reports to build/coverage (`make coverage`).
set -euo pipefail
cd "$(dirname "$0")/.."
root=$PWD
output=$root/build/coverage
python=${PYTHON:-$root/.venv/bin/python}
engine=node/python/raftkeeper/_engine.abi3.so

rm -rf "$output"
mkdir -p "$output"
export COVERAGE_FILE=$output/.coverage COVERAGE_RCFILE=$root/pyproject.toml
export CARGO_TARGET_DIR=$root/node/target/coverage

cd node
eval "$(cargo llvm-cov show-env --sh)"
cargo llvm-cov clean --workspace
status=0
cargo test --quiet --locked -p raftkeeper-engine -p raftkeeper-client-io || status=1
PYO3_BUILD_EXTENSION_MODULE=1 cargo build --quiet --locked -p raftkeeper-bindings
cd "$root"

# Remove the instrumented engine afterwards, so that the next make target rebuilds the normal one.
trap 'rm -f "$root/$engine" "$(dirname "$python")"/../.ready-engine-*' EXIT
cp --remove-destination "$CARGO_TARGET_DIR/debug/lib_engine.so" "$engine"

run_tests() { (cd "$1" && "$python" -P -m coverage run -m pytest --quiet -n auto -m "$2") || status=1; }
run_tests node 'not slow and not compat'
run_tests operator 'not slow'

"$python" -P -m coverage combine --quiet
"$python" -P -m coverage html --directory "$output/python"
"$python" -P -m coverage report
cd node
cargo llvm-cov report --html --output-dir "$output/rust"
cargo llvm-cov report --summary-only
exit "$status"
