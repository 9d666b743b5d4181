# Development tasks. Run `make help` for a list.
#
# The only prerequisite is Python with the venv module. Rust and a C linker are installed into
# .toolchain if they are missing. Everything else is installed into .venv.

# Prefer the newest tested version. Run each candidate, because version managers leave broken shims in PATH.
ifndef PYTHON
PYTHON := $(shell for python in python3.14 python3.13 python3.12 python3.11 python3; do \
  $$python -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < (3, 11))' 2>/dev/null \
    && echo $$python && break; done)
endif
PORT   ?= 2181
DATA   ?= ./data
NODES  ?= 1
ARGS   ?=
T      ?=
BENCH  ?=
SEED   ?=
ROUNDS ?= 100
HELM   ?= helm
DOCKER ?= docker
REGISTRY ?= raftkeeper
BASE   ?=
# The Python version of the image's base, which may differ from the one in .venv.
WHEELS_PYTHON ?= 3.11
ARCHES ?= amd64 arm64
STEPS  ?=
ARCHIVES ?=
SUITES ?=
PYTHONS ?= $(PYTHON)
SEEDS  ?= 10000
K      ?=
KEEP   ?=
MINUTES ?=
FUZZ   ?=
FUZZ_SECONDS ?= 60
# The edit loop uses an unoptimized engine, which rebuilds in seconds.
PROFILE ?= $(if $(filter test-unit,$(MAKECMDGOALS)),dev,release)

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Targets share .venv and Cargo's target directory, and each is parallel internally.
.NOTPARALLEL:

VENV := .venv
BIN  := $(VENV)/bin
TOOLCHAIN := $(CURDIR)/.toolchain
# Stamp files that record completed steps.
VENV_READY     := $(VENV)/.ready-packages
ENGINE_READY   := $(VENV)/.ready-engine-$(PROFILE)
ASSETS_READY   := $(VENV)/.ready-console-assets
OPERATOR_READY := $(VENV)/.ready-operator
WHEELS_READY   := dist/wheels/.ready-$(WHEELS_PYTHON)

# The tag of both images.
VERSION := $(shell sed -n 's/^appVersion: //p' charts/raftkeeper-operator/Chart.yaml)
IMAGE_ARGS := --build-arg WHEELS=prebuilt $(if $(BASE),--build-arg BASE=$(BASE))

RUST_SOURCES := $(shell find node/crates -name '*.rs' -o -name Cargo.toml) node/Cargo.toml node/Cargo.lock
PYTHON_SOURCES := $(shell find node/python operator/src -name '*.py' 2>/dev/null) \
	$(shell find node/python/raftkeeper/console/static node/python/raftkeeper/console/templates -type f) \
	node/pyproject.toml operator/pyproject.toml
QUIETLY := --quiet --disable-pip-version-check
CARGO_IN_NODE := --manifest-path node/Cargo.toml --locked
# Selects the virtual environment for maturin and pip.
IN_VENV := PIP_QUIET=1 VIRTUAL_ENV='$(CURDIR)/$(VENV)' PATH='$(CURDIR)/$(BIN)':"$$PATH"
# maturin does not recognize that the node's build backend wraps it, and would warn that pip cannot use it.
export MATURIN_NO_MISSING_BUILD_BACKEND_WARNING := 1
# The interpreter that PyO3 builds against.
export PYO3_PYTHON := $(CURDIR)/$(BIN)/python
PYTEST  := $(CURDIR)/$(BIN)/python -P -m pytest $(if $(SEED),--hypothesis-seed=$(SEED))
# One worker more than the number of CPUs, because integration tests often wait for I/O and timers.
PARALLEL := -n $(shell expr 1 + $$(getconf _NPROCESSORS_ONLN)) --dist worksteal
# Tests selected with T run even if they are slow.
MARK ?= $(if $(T),,not slow)
SELECT := -m 'not compat and not perf$(if $(MARK), and ($(MARK)))'
# The operator has neither of the other two markers, and pytest rejects an unknown one.
SELECT_OPERATOR := -m '$(MARK)'
# Without cached bytecode, each of the hundreds of nodes that the tests start compiles the whole package.
unexport PYTHONDONTWRITEBYTECODE

##@ Running

.PHONY: help
help: ## Show this help
	@awk 'BEGIN { FS = ":.*## "; print "Usage: make TARGET [VARIABLE=value]" } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@printf '\nVariables\n'
	@printf '  %-19s %s\n' \
	  'PORT=$(PORT)' 'first client port of `make run`, on 127.0.0.1' \
	  'DATA=$(DATA)' 'data directory of `make run`' \
	  'NODES=$(NODES)' 'number of nodes that `make run` starts' \
	  'ARGS=' 'extra flags for run, sim, fuzz, faults, failover and release-check' \
	  'PROFILE=$(PROFILE)' 'engine build: release or dev (default for test-unit)' \
	  'T=' 'test path for test-node or compat (T=tests/unit/raft)' \
	  'K=' 'run only the e2e tests that match this expression' \
	  'KEEP=' 'if set, keep the e2e cluster after the tests' \
	  'BENCH=' 'arguments for `make bench` (BENCH=--quick)' \
	  'SEED=' 'random seed, to reproduce a failure or to search for new ones' \
	  'SEEDS=$(SEEDS)' 'number of seeds that `make sim` runs' \
	  'ROUNDS=$(ROUNDS)' 'number of rounds that `make kill` runs' \
	  'MINUTES=' 'duration of `make faults` (20) and `make soak` (30)' \
	  'FUZZ=' 'targets for `make fuzz` (default: all)' \
	  'FUZZ_SECONDS=$(FUZZ_SECONDS)' 'duration of each fuzz target' \
	  'REGISTRY=$(REGISTRY)' 'image name prefix for `make images` and `make release`' \
	  'BASE=' 'Debian-based image whose python3 package is $(WHEELS_PYTHON)' \
	  'ARCHES=$(ARCHES)' 'architectures for `make release`' \
	  'STEPS=' 'steps for `make release` (default: all)' \
	  'SUITES=' 'suites that `make release-check` runs again (default: the unfinished ones)' \
	  'ARCHIVES=' 'directory of released images for `make test-images` (default: build them)' \
	  'PYTHONS=' 'interpreters for `make test-wheel` (default: PYTHON)' \
	  'WHEELS_PYTHON=$(WHEELS_PYTHON)' 'Python version of the wheels and images' \
	  'PYTHON=$(notdir $(PYTHON))' 'interpreter for .venv, 3.11 or later'

.PHONY: run
run: $(NEEDS) $(ENGINE_READY) ## Build and start a node on 127.0.0.1:2181, with its console (NODES=3 for three)
ifeq ($(NODES),1)
	@exec $(BIN)/raftkeeper server --client-listen 127.0.0.1 --client-port $(PORT) --storage-data-dir '$(DATA)' \
	  --console --console-port $$(($(PORT) + 8090 - 2181)) --admin-port $$(($(PORT) + 8081 - 2181)) $(ARGS)
else
	@exec $(BIN)/python -P tools/run_ensemble.py --nodes $(NODES) --port $(PORT) --data '$(DATA)' $(ARGS)
endif

##@ Building

.PHONY: venv
venv: $(VENV_READY) ## Create .venv with the pinned dependencies

.PHONY: engine
engine: $(NEEDS) $(ENGINE_READY) ## Build the Rust engine and install the node into .venv

$(VENV_READY): requirements/dev.txt | need-python
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r $<
	$(BIN)/python -m pip $(QUIETLY) install --no-deps --no-build-isolation -e tests
	@touch $@

$(ENGINE_READY): $(VENV_READY) node/pyproject.toml $(RUST_SOURCES) | $(ASSETS_READY) need-cargo need-cc
	rm -f node/python/raftkeeper/_engine.*.so $(VENV)/.ready-engine-*
	cd node && $(IN_VENV) maturin develop --profile $(PROFILE) --locked --quiet
	@touch $@

$(ASSETS_READY): $(VENV_READY) node/build_backend/console_assets.py
	$(BIN)/python node/build_backend/console_assets.py
	@touch $@

.PHONY: console-assets
console-assets: $(VENV_READY) ## Fetch the console's browser libraries (part of `make engine`)
	$(BIN)/python node/build_backend/console_assets.py

$(OPERATOR_READY): $(VENV_READY) operator/pyproject.toml
	$(BIN)/python -m pip $(QUIETLY) install --no-deps --no-build-isolation -e operator
	@touch $@

DOWNLOAD := $(BIN)/python -m pip $(QUIETLY) download --require-hashes --only-binary=:all: --python-version $(WHEELS_PYTHON)

# With these wheels, building an image needs neither a compiler nor network access.
.PHONY: wheels
wheels: $(NEEDS) $(WHEELS_READY) ## Collect the wheels for both images in dist/wheels

$(WHEELS_READY): $(ASSETS_READY) requirements/runtime.txt requirements/operator.txt $(RUST_SOURCES) $(PYTHON_SOURCES)
	rm -rf dist/wheels && mkdir -p dist/wheels
	$(DOWNLOAD) -r requirements/runtime.txt -d dist/wheels/node
	$(DOWNLOAD) -r requirements/operator.txt -d dist/wheels/operator
	cd node && $(IN_VENV) maturin build --release --locked --quiet --out '$(CURDIR)/dist/wheels/node'
	$(BIN)/python -m pip $(QUIETLY) wheel --no-deps --no-build-isolation -w dist/wheels/operator ./operator
	@touch $@

# The default names match install.yaml and the charts. No images are published.
.PHONY: images
images: need-docker wheels ## Build the node and operator images, and the ZooKeeper image variants
	$(DOCKER) build $(IMAGE_ARGS) --target node --tag $(REGISTRY)/raftkeeper:$(VERSION) .
	$(DOCKER) build $(IMAGE_ARGS) --target operator --tag $(REGISTRY)/raftkeeper-operator:$(VERSION) .
	$(DOCKER) build $(IMAGE_ARGS) --target zookeeper --tag $(REGISTRY)/raftkeeper:$(VERSION)-zookeeper .
	$(DOCKER) build $(IMAGE_ARGS) --target bitnami-zookeeper --tag $(REGISTRY)/raftkeeper:$(VERSION)-bitnami .

.PHONY: release
release: $(NEEDS) $(VENV_READY) ## Build the release artifacts in dist (docs/internals/releasing.md)
	$(IN_VENV) VERSION='$(VERSION)' REGISTRY='$(REGISTRY)' BASE='$(BASE)' ARCHES='$(ARCHES)' \
	  WHEELS_PYTHON='$(WHEELS_PYTHON)' HELM='$(HELM)' tools/release.sh $(STEPS)

# Prerequisites that need root are not installed automatically; the error shows the command.
SUDO := $(if $(filter 0,$(shell id -u)),,sudo )
APT := $(SUDO)apt-get update && $(SUDO)apt-get install -y
INSTALL_JAVA := $(APT) default-jdk-headless maven
NEEDS := need-python need-cargo need-cc

HAS_CARGO := $(shell cargo --version 2>/dev/null | awk '{ split($$2, v, "."); if (v[1] > 1 || v[2] >= 91) print "yes" }')
HAS_CC := $(shell command -v cc)
ifeq ($(HAS_CARGO),)
export RUSTUP_HOME := $(TOOLCHAIN)/rustup
export CARGO_HOME := $(TOOLCHAIN)/cargo
export PATH := $(TOOLCHAIN)/cargo/bin:$(PATH)
endif
ifeq ($(HAS_CC),)
export PATH := $(TOOLCHAIN)/bin:$(PATH)
endif

.PHONY: need-python need-cargo need-rust-checks need-nightly need-cc need-java need-docker
need-python:
	@$(or $(PYTHON),false) -c 'import ensurepip, venv' 2>/dev/null || { \
	  echo "make: Python 3.11 or later with venv not found. Install it with: $(APT) python3-venv" >&2; exit 1; }
need-cargo: $(if $(HAS_CARGO),,$(TOOLCHAIN)/cargo/bin/cargo)
need-cc: $(if $(HAS_CC),,$(TOOLCHAIN)/bin/cc)

# Install Rust with rustup, and use zig from PyPI as the C linker. Both stay inside .toolchain.
$(TOOLCHAIN)/cargo/bin/cargo: | $(VENV_READY)
	@echo "make: Rust 1.91 or newer not found; installing it into .toolchain (about 700 MB)" >&2
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes --upgrade -r requirements/rust.txt --target $(TOOLCHAIN)/installer
	@PYTHONPATH=$(TOOLCHAIN)/installer $(BIN)/python -m puccinialin --location $(TOOLCHAIN) >/dev/null \
	  && $(TOOLCHAIN)/cargo/bin/rustup --quiet component add rustfmt clippy || { \
	  echo "make: failed to install Rust. Behind a proxy with its own CA, set SSL_CERT_FILE." \
	    "Or install Rust from https://rustup.rs and add it to PATH" >&2; exit 1; }
# Crates with C code pass a Rust target triple, which zig rejects. These builds are native, so drop it.
WITHOUT_TARGET := for word do shift; case $$word in --target=*) ;; *) set -- "$$@" "$$word" ;; esac; done
$(TOOLCHAIN)/bin/cc: | $(VENV_READY)
	@echo "make: C linker (cc) not found; installing one into .toolchain (about 400 MB)" >&2
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r requirements/linker.txt --target $(TOOLCHAIN)/linker
	@mkdir -p $(@D)
	@printf '#!/bin/sh\n%s\nexec "%s/linker/ziglang/zig" cc "$$@"\n' '$(WITHOUT_TARGET)' '$(TOOLCHAIN)' >$@
	@printf '#!/bin/sh\nexec "%s/linker/ziglang/zig" ar "$$@"\n' '$(TOOLCHAIN)' >$(@D)/ar
	@chmod +x $@ $(@D)/ar

need-rust-checks: need-cargo
	@{ cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || { \
	  echo "make: rustfmt or clippy not found. Install them with: rustup component add rustfmt clippy" >&2; exit 1; }
need-nightly:
	@test -d "$$(rustc +nightly --print sysroot 2>/dev/null)/lib/rustlib/src/rust/library" || { \
	  echo "make: nightly Rust with rust-src not found. Install it with:" \
	    "rustup toolchain install nightly --profile minimal --component rust-src" >&2; exit 1; }
need-docker:
	@command -v $(firstword $(DOCKER)) >/dev/null || { \
	  echo "make: $(DOCKER) not found. Install it with: $(APT) docker.io" >&2; exit 1; }
need-java:
	@{ command -v java && command -v mvn; } >/dev/null || { \
	  echo "make: java or mvn not found. Install them with: $(INSTALL_JAVA)" >&2; exit 1; }
need-%:
	@command -v $* >/dev/null || { \
	  echo "make: $* not found. Install it, for example with: micromamba install -c conda-forge $*" >&2; exit 1; }

##@ Testing

.PHONY: test-unit
test-unit: $(NEEDS) $(ENGINE_READY) $(OPERATOR_READY) ## Run the Python unit tests against a debug build
	cd node && $(PYTEST) --quiet -n auto --dist worksteal $(SELECT) tests/unit tests/scenarios
	cd operator && $(PYTEST) --quiet $(SELECT_OPERATOR) tests/{api,manifests,decide,observe,report}

.PHONY: test
test: $(NEEDS) test-engine test-node test-operator test-harness test-repository contracts ## Run the tests of every component (8 to 15 minutes)

.PHONY: test-slow
test-slow: $(NEEDS) ## Run the slow tests that `make test` skips
	$(MAKE) --no-print-directory test-node test-operator MARK=slow

.PHONY: test-full
test-full: test test-slow ## Run both the quick and the slow tests

.PHONY: test-engine
test-engine: need-cargo need-cc ## Run the Rust tests
	cargo test --quiet $(CARGO_IN_NODE) -p raftkeeper-engine -p raftkeeper-client-io -p raftkeeper-load

# Skips the model check, which has its own scheduler, and the tests that wait for an injected bug.
.PHONY: sanitize
sanitize: need-nightly need-cc ## Run the client I/O tests under TSan and ASan (30 minutes)
	for sanitizer in thread address; do \
	  RUSTFLAGS=-Zsanitizer=$$sanitizer cargo +nightly test --quiet $(CARGO_IN_NODE) -p raftkeeper-client-io \
	    -Zbuild-std --target $$(uname -m)-unknown-linux-gnu -- --skip tests::model --skip late_; \
	done

# Each workspace member is its own pytest root, so that operator/ cannot shadow the standard library.
.PHONY: test-node
test-node: $(ENGINE_READY) ## Run the node's Python tests (T=path for a subset)
	cd node && $(PYTEST) $(PARALLEL) $(SELECT) $(T)

.PHONY: test-operator
test-operator: $(ENGINE_READY) $(OPERATOR_READY) ## Run the operator's tests
	cd operator && $(PYTEST) $(PARALLEL) $(SELECT_OPERATOR)

.PHONY: test-harness
test-harness: $(ENGINE_READY) $(OPERATOR_READY) ## Test the e2e framework itself, without a cluster
	cd tests/e2e && $(PYTEST)
	cd bench && $(PYTEST) failover latency

# Starts a temporary Docker engine if none is running, which requires root.
.PHONY: test-images
test-images: $(ENGINE_READY) ## Test the images with Docker (T=file for a subset)
	cd tests/images && ARCHIVES='$(abspath $(ARCHIVES))' $(PYTEST) $(T)

.PHONY: test-wheel
test-wheel: need-python ## Install the release's wheel without a compiler, and test it
	for python in $(PYTHONS); do tests/wheel/run "$$python" dist; done

.PHONY: test-repository
test-repository: $(VENV_READY) ## Check documentation links, dependency pins and versions
	$(PYTEST) --quiet

# The Rust report combines the Rust tests with the Python tests, which run an instrumented engine.
.PHONY: coverage
coverage: $(NEEDS) need-cargo-llvm-cov $(ENGINE_READY) $(OPERATOR_READY) ## Write Python and Rust coverage reports to build/coverage
	PYTHON='$(CURDIR)/$(BIN)/python' tools/coverage.sh

##@ Static checks

.PHONY: contracts
contracts: $(ENGINE_READY) $(OPERATOR_READY) ## Check the import rules with import-linter
	$(BIN)/lint-imports --no-cache --no-logo

.PHONY: verify
verify: $(NEEDS) lint types contracts stubs clippy ## Run the linters and type checks without changing files

.PHONY: hooks
hooks: $(VENV_READY) ## Install the pre-commit hooks
	$(BIN)/pre-commit install

.PHONY: pre-commit
pre-commit: need-rust-checks $(VENV_READY) ## Run the pre-commit hooks on all files
	$(BIN)/pre-commit run --all-files --show-diff-on-failure

.PHONY: lint-workflows
lint-workflows: need-actionlint ## Check the GitHub workflows with actionlint
	actionlint

.PHONY: audit
audit: need-cargo need-cargo-deny $(VENV_READY) ## Check dependencies for vulnerabilities and licenses
	$(BIN)/pip-audit --strict --disable-pip --require-hashes -r requirements/runtime.txt -r requirements/operator.txt
	cargo deny $(CARGO_IN_NODE) check

.PHONY: lint
lint: need-rust-checks $(VENV_READY) ## Check formatting and run ruff
	$(BIN)/ruff check --no-cache .
	$(BIN)/ruff format --no-cache --check .
	cargo fmt --manifest-path node/Cargo.toml --all --check

.PHONY: types
types: $(ENGINE_READY) $(OPERATOR_READY) ## Check types with mypy
	$(BIN)/mypy

.PHONY: stubs
stubs: $(ENGINE_READY) ## Check _engine.pyi against the compiled module
	MYPYPATH=node/python $(BIN)/stubtest raftkeeper._engine --allowlist tools/stubtest-allowlist.txt

.PHONY: clippy
clippy: need-rust-checks need-cc $(VENV_READY) ## Run clippy, treating warnings as errors
	cargo clippy --quiet $(CARGO_IN_NODE) --workspace --all-targets -- -D warnings

.PHONY: fix
fix: need-rust-checks $(VENV_READY) ## Format the code and apply safe lint fixes
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .
	cargo fmt --manifest-path node/Cargo.toml --all

##@ Long-running suites

.PHONY: sim
sim: $(NEEDS) $(ENGINE_READY) ## Run the deterministic simulator
	cd node && $(CURDIR)/$(BIN)/python -m harness.sim --jobs 2 $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(ARGS)

# An explicit --target keeps the instrumentation out of build scripts and macros.
FUZZ_TRIPLE = $(shell uname -m)-unknown-linux-gnu
FUZZ_RUSTFLAGS := -Cpasses=sancov-module \
	$(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)
.PHONY: fuzz
fuzz: $(NEEDS) $(ENGINE_READY) ## Fuzz the protocol and snapshot parsers
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r requirements/fuzz.txt
	PYO3_BUILD_EXTENSION_MODULE=1 RUSTFLAGS='$(FUZZ_RUSTFLAGS)' \
	  cargo build --quiet $(CARGO_IN_NODE) --profile fuzz --target $(FUZZ_TRIPLE) --target-dir node/target
	cd node && $(CURDIR)/$(BIN)/python -m tests.fuzz --engine target/$(FUZZ_TRIPLE)/fuzz/lib_engine.so \
	  --output '$(CURDIR)/build/fuzz' --seconds $(FUZZ_SECONDS) $(ARGS) $(FUZZ)

.PHONY: kill
kill: $(NEEDS) $(ENGINE_READY) ## Check that SIGKILL under load loses no acknowledged write
	$(BIN)/python -P -m harness.faults kill --rounds $(ROUNDS) $(if $(SEED),--seed $(SEED))

# Exits with status 3 if the machine lacks root access or network namespaces.
.PHONY: faults
faults: $(NEEDS) $(ENGINE_READY) ## Inject faults and check linearizability (requires root)
	$(BIN)/python -P -m harness.faults ensemble --minutes $(or $(MINUTES),20) $(if $(SEED),--seed $(SEED)) $(ARGS)

.PHONY: soak
soak: $(NEEDS) $(ENGINE_READY) ## Check for memory leaks under load (30 minutes)
	$(BIN)/python -P -m harness.faults soak $(if $(MINUTES),--minutes $(MINUTES))

.PHONY: failover
failover: $(NEEDS) need-java $(ENGINE_READY) $(OPERATOR_READY) ## Compare failover time with ZooKeeper
	cd bench && $(CURDIR)/$(BIN)/python -m failover --docs ../docs/internals $(ARGS)

.PHONY: bench-availability
bench-availability: $(NEEDS) $(ENGINE_READY) $(OPERATOR_READY) ## Measure the downtime of upgrades and failures (5 minutes, requires root)
	cd bench && $(CURDIR)/$(BIN)/python -m failover.availability --docs ../docs/internals $(ARGS)

.PHONY: bench
bench: $(NEEDS) need-java $(ENGINE_READY) ## Compare throughput and latency with ZooKeeper (an hour)
	cd bench && $(CURDIR)/$(BIN)/python -m latency $(BENCH)

.PHONY: bench-trees
bench-trees: $(NEEDS) need-java $(ENGINE_READY) ## Measure memory, snapshots and restarts with large trees (10 minutes)
	$(BIN)/python bench/trees.py $(ARGS)

.PHONY: bench-clients
bench-clients: $(NEEDS) need-java $(ENGINE_READY) $(OPERATOR_READY) ## Measure a failover with 300,000 clients (5 minutes, 8 GiB of memory)
	$(BIN)/python bench/many_clients.py --page docs/internals/many-clients.md $(ARGS)

.PHONY: compat
compat: $(NEEDS) need-java $(ENGINE_READY) ## Test against real clients and applications (about 40 minutes)
	cd node && $(PYTEST) -m compat tests/compat --write-page $(if $(shell command -v go),tests/faults) $(T)

# Uses kind if Docker and kind work, and otherwise a local cluster, which requires root.
.PHONY: e2e
e2e: $(NEEDS) $(ENGINE_READY) ## Run the main end-to-end tests on Kubernetes
	$(BIN)/python -P -m e2e check
	cd tests/e2e && KEEP='$(KEEP)' $(PYTEST) --durations=0 $(if $(K),-k '$(K)',-m ci) test_*.py

.PHONY: e2e-full
e2e-full: $(NEEDS) $(ENGINE_READY) ## Run all end-to-end tests (about 90 minutes)
	$(BIN)/python -P -m e2e check
	cd tests/e2e && KEEP='$(KEEP)' $(PYTEST) --durations=0 test_*.py

.PHONY: release-check
release-check: need-python ## Run every suite that a release must pass, and record the results (hours, resumable)
	@$(PYTHON) tools/check_release.py $(ARGS) $(SUITES)

##@ Documentation

.PHONY: docs
docs: $(VENV_READY) ## Build the documentation site in build/docs/site, and check its links
	$(BIN)/python -P tools/build_docs.py

.PHONY: docs-serve
docs-serve: docs ## Build the site and serve it on 127.0.0.1:8000
	$(BIN)/python -m http.server --bind 127.0.0.1 --directory build/docs/site 8000

##@ Maintenance

.PHONY: openapi
openapi: $(NEEDS) $(ENGINE_READY) ## Regenerate the OpenAPI document of the admin API
	$(BIN)/python -m raftkeeper.admin.openapi node/python/raftkeeper/admin/openapi.json

.PHONY: crds
crds: $(OPERATOR_READY) ## Regenerate the CRDs and their reference page
	$(BIN)/python -m raftkeeper_operator.api.crd crds
	$(BIN)/python -m raftkeeper_operator.api.reference docs/reference/resources.md

# The pins contain hashes but no URLs, so they work with any package mirror.
LOCK := $(BIN)/uv pip compile --quiet --generate-hashes --universal --python-version 3.11 \
	--no-emit-index-url --no-emit-find-links --no-annotate --no-header $(if $(UPGRADE),--upgrade)
.PHONY: lock
lock: $(VENV_READY) ## Regenerate requirements/*.txt (UPGRADE=1 for newer versions)
	$(LOCK) node/pyproject.toml -o requirements/runtime.txt
	$(LOCK) operator/pyproject.toml -c requirements/runtime.txt -o requirements/operator.txt
	$(LOCK) node/pyproject.toml operator/pyproject.toml --group dev \
	  -c requirements/runtime.txt -c requirements/operator.txt -o requirements/dev.txt
	$(LOCK) --group build -c requirements/dev.txt -o requirements/build.txt
	for group in rust linker fuzz; do $(LOCK) --group $$group -o requirements/$$group.txt; done

.PHONY: dashboard
dashboard: need-python ## Regenerate the Grafana dashboard
	$(PYTHON) tools/make_dashboard.py

.PHONY: install-yaml
install-yaml: need-python ## Regenerate install.yaml from the charts
	$(PYTHON) tools/make_install.py --helm $(HELM)

.PHONY: clean
clean: ## Remove build output, keeping ./data and .toolchain
	rm -rf $(VENV) node/target build dist .mypy_cache .ruff_cache .hypothesis node/.hypothesis
	find node operator tests tools -name __pycache__ -prune -exec rm -rf {} +
	rm -f node/python/raftkeeper/_engine*.so
