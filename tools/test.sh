#!/usr/bin/env bash
# Usage: tools/test.sh PYTHON [PATH...] -- [FLAG...]
# Runs the tests in each path, which is relative to the repository (`make test`). The flags are passed to pytest.
# MARK is `all` or a marker expression. SEED seeds Hypothesis, and REPORTS is a directory for JUnit reports.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

python=$1 paths=()
while shift && [ "$1" != -- ]; do paths+=("${1#"$PWD"/}"); done
shift
if [ "${#paths[@]}" -eq 0 ]; then
  paths=(node/crates node/tests operator/tests tests/e2e/selftest bench tests/repository)
  [ "${MARK:-}" != slow ] || paths=(node/tests operator/tests)
fi

run_tests() {
  local path=$1 root mark=${MARK:-}
  shift
  [ -e "${path%%::*}" ] || { echo "make: $path does not exist; expected a path such as node/tests/unit" >&2; return 1; }
  # Each component is its own pytest root, so that operator/ cannot shadow the standard library.
  case $path/ in
    node/crates/*)
      cargo test --quiet --manifest-path node/Cargo.toml --locked --workspace --exclude raftkeeper-bindings --lib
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
      set -- -m "$mark" "$@" ;;
    tests/e2e/*) root=tests/e2e ;;
    tests/images/*) root=tests/images ;;
    tests/repository/*) root=. ;;
    bench/*) root=bench ;;
    *) echo "make: $path is not a test suite; CONTRIBUTING.md lists them" >&2; return 1 ;;
  esac
  [ -z "${REPORTS:-}" ] || set -- --junitxml="$REPORTS/${path//\//-}-$$.xml" "$@"
  (path=$PWD/$path && cd "$root" && "$python" -P -m pytest --quiet ${SEED:+"--hypothesis-seed=$SEED"} "$@" "$path")
}

trap 'exit 130' INT
# pytest exits with 5 if the flags select no test, which is an error only if that is so in every path.
failed=() selected=
for path in "${paths[@]}"; do
  echo "== $path"
  run_tests "${path#./}" "$@"
  case $? in
    0) selected=yes ;;
    5) [ $# -gt 0 ] || failed+=("$path") ;;
    *) failed+=("$path") ;;
  esac
done
[ "${#failed[@]}" -eq 0 ] || { echo "make: tests failed in ${failed[*]}" >&2; exit 1; }
[ -n "$selected" ] || { echo "make: no test matches $*" >&2; exit 1; }
