#!/usr/bin/env bash
# Usage: tools/test.sh PYTHON [PATH...] -- [FLAG...]
# Runs the tests in each path, which is relative to the repository (`make test`). The flags are passed to pytest.
# PART is `quick` or `rest`, to run only that part (tests/harness/selection.py).
# MARK is `all` or a marker expression. SEED seeds Hypothesis, and REPORTS is a directory for JUnit reports.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

# The Rust tests whose names contain one of these are in the part `rest`.
rust_rest=(::bounded_work:: ::stress_test_detects_)

part=${PART:-}
case $part in
  quick) rust_filters=("${rust_rest[@]/#/--skip=}") ;;
  rest) rust_filters=("${rust_rest[@]}") ;;
  '') rust_filters=('') ;;
  *) echo "make: PART is \"$part\"; expected quick or rest" >&2; exit 1 ;;
esac

python=$1 paths=()
while shift && [ "$1" != -- ]; do paths+=("${1#"$PWD"/}"); done
shift
if [ "${#paths[@]}" -eq 0 ]; then
  paths=(node/crates node/tests operator/tests tests/e2e/selftest bench tests/repository)
  [ "$part" != rest ] || paths=(node/crates node/tests operator/tests)
  [ "${MARK:-}" != slow ] || paths=(node/tests operator/tests)
fi
# The totals come from the reports.
if [ -z "${REPORTS:-}" ]; then
  REPORTS=$(mktemp -d) || exit 1
  trap 'rm -rf "$REPORTS"' EXIT
fi
export REPORTS
mkdir -p "$REPORTS"

run_tests() {
  local path=$1 root mark=${MARK:-}
  shift
  [ -e "${path%%::*}" ] || { echo "make: $path does not exist; expected a path such as node/tests/unit" >&2; return 1; }
  # Each component is its own pytest root, so that operator/ cannot shadow the standard library.
  case $path/ in
    node/crates/*)
      set -- cargo test --quiet --manifest-path node/Cargo.toml --locked --workspace --exclude raftkeeper-bindings --lib
      tools/step.sh 'compiling the Rust tests' "$@" --no-run || return
      "$@" -- "${rust_filters[@]}" | tee "$REPORTS/cargo.log"
      return ;;
    tests/wheel/*) tests/wheel/run "$python" dist; return ;;
    node/* | operator/*)
      root=${path%%/*}
      # A file that is named runs with its slow tests.
      if [ -d "$path" ]; then
        mark=${mark:-not slow}
        # More workers than CPUs, because integration tests often wait for I/O and timers.
        set -- -n $((1 + $(getconf _NPROCESSORS_ONLN))) --dist worksteal "$@"
      fi
      [ "$mark" != all ] || mark=
      [[ $root = operator || $path = node/tests/compat* ]] || mark="not compat${mark:+ and ($mark)}"
      set -- -m "$mark" -p harness.selection ${part:+"--part=$part"} "$@" ;;
    tests/e2e/*) root=tests/e2e ;;
    tests/images/*) root=tests/images ;;
    tests/repository/*) root=. ;;
    bench/*) root=bench ;;
    *) echo "make: $path is not a test suite; CONTRIBUTING.md lists them" >&2; return 1 ;;
  esac
  # A test ID can be longer than a file name may be.
  local report=${path//\//-}
  set -- --junitxml="$REPORTS/${report:0:200}-$$.xml" "$@"
  (path=$PWD/$path && cd "$root" && "$python" -P -m pytest --quiet ${SEED:+"--hypothesis-seed=$SEED"} "$@" "$path")
}

trap 'exit 130' INT
# pytest exits with 5 if the flags select no test, which is an error only if that is so in every path.
failed=() selected=
for path in "${paths[@]}"; do
  echo "== $path"
  run_tests "${path#./}" "$@"
  case $? in
    # Cargo does not get the flags, so its success does not show that they match a test.
    0) [[ $path = node/crates && " $*" = *' -k'* ]] || selected=yes ;;
    5) [ $# -gt 0 ] || failed+=("$path") ;;
    *) failed+=("$path") ;;
  esac
done
echo "== Total: $(PYTHONPATH=tools "$python" tools/count_tests.py "$REPORTS") in $SECONDS s"
[ "$part" != quick ] || echo "These were the quick tests. \`make test-all\` also runs the longer ones."
[ "${#failed[@]}" -eq 0 ] || { echo "make: tests failed in ${failed[*]}" >&2; exit 1; }
[ -n "$selected" ] || { echo "make: no test matches $*" >&2; exit 1; }
