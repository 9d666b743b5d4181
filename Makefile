# Every human entry point. `make help` lists them. Nothing here is needed to understand the code:
# each target is a few commands that may as well be typed by hand.
#
# Needed on the machine: Python with venv. A Rust toolchain and a C linker are used where they are found, and
# come into .toolchain where not. All else goes into .venv.

# The newest one that works: version managers leave names in PATH that only fail.
ifndef PYTHON
PYTHON := $(shell for python in python3.14 python3.13 python3.12 python3.11 python3; do \
  $$python -c 'import ensurepip, sys, venv; sys.exit(not (3, 11) <= sys.version_info < (3, 15))' 2>/dev/null \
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
# Of the Dockerfile's base, whatever Python made .venv.
WHEELS_PYTHON ?= 3.11
SEEDS  ?= 10000
STORY  ?=
KEEP   ?=
MINUTES ?=
FUZZ   ?=
FUZZ_SECONDS ?= 60

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Targets share .venv and the cargo folder; the work inside each is parallel already.
.NOTPARALLEL:

VENV := .venv
BIN  := $(VENV)/bin
TOOLCHAIN := $(CURDIR)/.toolchain
# Stamps: a target whose inputs are older than its stamp has nothing to do.
VENV_READY     := $(VENV)/.ready-packages
ENGINE_READY   := $(VENV)/.ready-engine
OPERATOR_READY := $(VENV)/.ready-operator
WHEELS_READY   := dist/wheels/.ready-$(WHEELS_PYTHON)

# Of both images: the charts', which is the operator's own.
VERSION := $(shell sed -n 's/^appVersion: //p' charts/raftkeeper-operator/Chart.yaml)
IMAGE_ARGS := $(if $(BASE),--build-arg BASE=$(BASE))

RUST_SOURCES := $(shell find node/crates -name '*.rs' -o -name Cargo.toml) node/Cargo.toml node/Cargo.lock
PYTHON_SOURCES := $(shell find node/python operator/src -name '*.py' -not -path '*/testing/*' 2>/dev/null) \
	node/pyproject.toml operator/pyproject.toml
QUIETLY := --quiet --disable-pip-version-check
# The load generator is a crate of its own, so that the node's build never waits for it.
CARGO_IN_LOAD := --manifest-path bench/load/Cargo.toml --locked
CARGO_IN_NODE := --manifest-path node/Cargo.toml --locked
# What maturin and pip look at to know whose venv they fill.
IN_VENV := PIP_QUIET=1 VIRTUAL_ENV='$(CURDIR)/$(VENV)' PATH='$(CURDIR)/$(BIN)':"$$PATH"
# The bindings crate is compiled against this interpreter, whichever others the machine has.
export PYO3_PYTHON := $(CURDIR)/$(BIN)/python
PYTEST  := $(CURDIR)/$(BIN)/python -P -m pytest $(if $(SEED),--hypothesis-seed=$(SEED))
# One more than there are processors: tests of whole nodes wait for disks and clocks now and then.
PARALLEL := -n $(shell expr 1 + $$(getconf _NPROCESSORS_ONLN)) --dist worksteal
# Tests that are named with T run even if they are slow.
MARK ?= $(if $(T),,not slow)
SELECT := -m 'not compat and not perf$(if $(MARK), and ($(MARK)))'
# The operator has neither of the other two markers, and pytest rejects an unknown one.
SELECT_OPERATOR := -m '$(MARK)'
# Without cached bytecode, each of the hundreds of nodes that the tests start compiles the whole package.
unexport PYTHONDONTWRITEBYTECODE

##@ Running

.PHONY: help
help: ## This list
	@awk 'BEGIN { FS = ":.*## "; print "make TARGET [VARIABLE=value]" } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@printf '\nVariables\n'
	@printf '  %-14s %s\n' \
	  'PORT=$(PORT)' 'where `make run` listens, on 127.0.0.1' \
	  'DATA=$(DATA)' 'where `make run` keeps its data' \
	  'NODES=$(NODES)' 'how many nodes `make run` starts, on ports from PORT up, data in DATA/1, DATA/2, …' \
	  'ARGS=' 'more flags of `make run` (ARGS="--http-port 8081")' \
	  'T=' 'one folder, file or test for `make test-node`, from node/ (T=tests/unit/raft)' \
	  'BENCH=' 'arguments of `make bench` (BENCH=--quick)' \
	  'SEED=' 'the seed that a failing property test, `make kill` or `make faults`, has printed' \
	  'ROUNDS=$(ROUNDS)' 'how often `make kill` kills' \
	  'MINUTES=' 'duration of `make faults` (20) and `make soak` (30)' \
	  'SEEDS=$(SEEDS)' 'how many ensembles `make sim` simulates (SEED= for one of them)' \
	  'FUZZ=' 'targets of `make fuzz` (default: all)' \
	  'FUZZ_SECONDS=$(FUZZ_SECONDS)' 'how long `make fuzz` runs each target' \
	  'REGISTRY=$(REGISTRY)' 'first part of the names of `make images`, without the slash' \
	  'BASE=' 'image that `make images` builds on: any Debian-like one with Python $(WHEELS_PYTHON)' \
	  'WHEELS_PYTHON=$(WHEELS_PYTHON)' 'the Python that `make wheels` and `make images` make packages for' \
	  'STORY=' 'stories of `make e2e` whose name has this in it' \
	  'KEEP=' 'set: the cluster that `make e2e` has brought up stays' \
	  'PYTHON=' 'the interpreter that makes .venv: 3.11 to 3.14, now $(PYTHON)'

.PHONY: run
run: $(NEEDS) $(ENGINE_READY) ## Build what is needed and start one node on 127.0.0.1:2181, data under ./data (NODES=3: an ensemble)
ifeq ($(NODES),1)
	@exec $(BIN)/raftkeeper server --client-listen 127.0.0.1 --client-port $(PORT) --storage-data-dir '$(DATA)' $(ARGS)
else
	@exec $(BIN)/python -P tools/run_ensemble.py --nodes $(NODES) --port $(PORT) --data '$(DATA)' $(ARGS)
endif

##@ Building

.PHONY: venv
venv: $(VENV_READY) ## Make .venv with the pinned packages

.PHONY: engine
engine: $(NEEDS) $(ENGINE_READY) ## Compile the engine (release) and install the node into .venv

$(VENV_READY): requirements/dev.txt | need-python
	@test -x $(BIN)/python || $(PYTHON) -m venv $(VENV)
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r $<
	$(BIN)/python -m pip $(QUIETLY) install --no-deps --no-build-isolation -e tests
	@touch $@

$(ENGINE_READY): $(VENV_READY) node/pyproject.toml $(RUST_SOURCES) | need-cargo need-cc
	rm -f node/python/raftkeeper/_engine.*.so
	cd node && $(IN_VENV) maturin develop --release --locked --quiet
	@touch $@

$(OPERATOR_READY): $(VENV_READY) operator/pyproject.toml
	$(BIN)/python -m pip $(QUIETLY) install --no-deps --no-build-isolation -e operator
	@touch $@

DOWNLOAD := $(BIN)/python -m pip $(QUIETLY) download --require-hashes --only-binary=:all: --python-version $(WHEELS_PYTHON)

# Both images' packages, so that building an image needs neither a compiler nor a network.
.PHONY: wheels
wheels: $(NEEDS) $(WHEELS_READY) ## Every package of both images into dist/wheels

$(WHEELS_READY): $(VENV_READY) requirements/runtime.txt requirements/operator.txt $(RUST_SOURCES) $(PYTHON_SOURCES)
	rm -rf dist/wheels && mkdir -p dist/wheels
	$(DOWNLOAD) -r requirements/runtime.txt -d dist/wheels/node
	$(DOWNLOAD) -r requirements/operator.txt -d dist/wheels/operator
	cd node && $(IN_VENV) maturin build --release --locked --quiet --out '$(CURDIR)/dist/wheels/node'
	$(BIN)/python -m pip $(QUIETLY) wheel --no-deps --no-build-isolation -w dist/wheels/operator ./operator
	@touch $@

# Under the names that install.yaml and the charts' defaults use; there are no published ones.
.PHONY: images
images: need-docker wheels ## Both images with docker, as install.yaml names them (REGISTRY=… for a registry of yours, BASE=…)
	$(DOCKER) build $(IMAGE_ARGS) --target node --tag $(REGISTRY)/raftkeeper:$(VERSION) .
	$(DOCKER) build $(IMAGE_ARGS) --target operator --tag $(REGISTRY)/raftkeeper-operator:$(VERSION) .

# Python cannot be brought without root: it is named, with the one command that brings it. So is what only some
# targets need.
SUDO := $(if $(filter 0,$(shell id -u)),,sudo )
APT := $(SUDO)apt-get update && $(SUDO)apt-get install -y
BRING_JAVA := $(APT) default-jdk-headless maven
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
	  echo "make: Python 3.11 to 3.14 with its venv module is missing; this brings it: $(APT) python3-venv" >&2; exit 1; }
need-cargo: $(if $(HAS_CARGO),,$(TOOLCHAIN)/cargo/bin/cargo)
need-cc: $(if $(HAS_CC),,$(TOOLCHAIN)/bin/cc)

# Rust by its own installer; of the linkers that pip can bring, zig's. Neither touches anything outside.
$(TOOLCHAIN)/cargo/bin/cargo: | $(VENV_READY)
	@echo "make: Rust 1.91 or newer is missing; bringing it into .toolchain (some 700 MB)" >&2
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r requirements/rust.txt --target $(TOOLCHAIN)/installer
	@PYTHONPATH=$(TOOLCHAIN)/installer $(BIN)/python -m puccinialin --location $(TOOLCHAIN) >/dev/null \
	  && $(TOOLCHAIN)/cargo/bin/rustup --quiet component add rustfmt clippy || { \
	  echo "make: Rust could not be brought; https://rustup.rs has other ways, and any Rust in PATH is used" >&2; exit 1; }
# Crates with C in them name the machine as Rust does, which zig does not understand. It is this machine in any case.
WITHOUT_TARGET := for word do shift; case $$word in --target=*) ;; *) set -- "$$@" "$$word" ;; esac; done
$(TOOLCHAIN)/bin/cc: | $(VENV_READY)
	@echo "make: a C linker (cc) is missing; bringing one into .toolchain (some 400 MB)" >&2
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r requirements/linker.txt --target $(TOOLCHAIN)/linker
	@mkdir -p $(@D)
	@printf '#!/bin/sh\n%s\nexec "%s/linker/ziglang/zig" cc "$$@"\n' '$(WITHOUT_TARGET)' '$(TOOLCHAIN)' >$@
	@printf '#!/bin/sh\nexec "%s/linker/ziglang/zig" ar "$$@"\n' '$(TOOLCHAIN)' >$(@D)/ar
	@chmod +x $@ $(@D)/ar

need-rust-checks: need-cargo
	@{ cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || { \
	  echo "make: rustfmt and clippy are missing; this brings them: rustup component add rustfmt clippy" >&2; exit 1; }
need-nightly:
	@test -d "$$(rustc +nightly --print sysroot 2>/dev/null)/lib/rustlib/src/rust/library" || { \
	  echo "make: Rust's nightly with its sources is missing; this brings it:" \
	    "rustup toolchain install nightly --profile minimal --component rust-src" >&2; exit 1; }
need-docker:
	@command -v $(firstword $(DOCKER)) >/dev/null || { \
	  echo "make: $(DOCKER) is missing; this brings it: $(APT) docker.io" >&2; exit 1; }
need-java:
	@{ command -v java && command -v mvn; } >/dev/null || { \
	  echo "make: java and mvn are missing; this brings them: $(BRING_JAVA)" >&2; exit 1; }

##@ Checking

.PHONY: test-unit
test-unit: $(NEEDS) $(ENGINE_READY) $(OPERATOR_READY) ## Python unit tests, for the edit loop
	cd node && $(PYTEST) --quiet -n auto --dist worksteal $(SELECT) tests/unit tests/scenarios
	cd operator && $(PYTEST) --quiet $(SELECT_OPERATOR) tests/{api,manifests,decide,observe,report}

.PHONY: test
test: $(NEEDS) test-engine test-node test-operator test-harness contracts tidy ## Test every component (a few minutes)

.PHONY: test-slow
test-slow: $(NEEDS) ## Only the tests that `make test` leaves out
	$(MAKE) --no-print-directory test-node test-operator MARK=slow

.PHONY: test-full
test-full: test test-slow ## `make test`, then `make test-slow`

.PHONY: test-engine
test-engine: need-cargo need-cc ## Tests of the Rust engine, of the threads that serve clients, and of the load generator
	cargo test --quiet $(CARGO_IN_NODE) -p raftkeeper-engine -p raftkeeper-client-io
	cargo test --quiet $(CARGO_IN_LOAD)

# Left out are the model check, which brings its own threads, and those that wait for a deliberate bug to show.
.PHONY: sanitize
sanitize: need-nightly need-cc ## Thread and address sanitizer over the threads that serve clients (half an hour)
	for sanitizer in thread address; do \
	  RUSTFLAGS=-Zsanitizer=$$sanitizer cargo +nightly test --quiet $(CARGO_IN_NODE) -p raftkeeper-client-io \
	    -Zbuild-std --target $$(uname -m)-unknown-linux-gnu -- --skip tests::model --skip late_; \
	done

# Each member is its own root for pytest; see CONTRIBUTING, "The folder operator/".
.PHONY: test-node
test-node: $(ENGINE_READY) ## Tests of the node (T=… for some of them)
	cd node && $(PYTEST) $(PARALLEL) $(SELECT) $(T)

.PHONY: test-operator
test-operator: $(ENGINE_READY) $(OPERATOR_READY) ## Tests of the operator
	cd operator && $(PYTEST) $(PARALLEL) $(SELECT_OPERATOR)

.PHONY: test-harness
test-harness: $(VENV_READY) ## Tests of the end-to-end harness itself; no cluster
	cd tests/e2e && $(PYTEST)

.PHONY: contracts
contracts: $(ENGINE_READY) $(OPERATOR_READY) ## Who may import whom (import-linter)
	$(BIN)/lint-imports --no-cache --no-logo

.PHONY: tidy
tidy: $(VENV_READY) ## Style as tests: sizes, headers, names, leftovers
	$(PYTEST) --quiet tools

.PHONY: verify
verify: $(NEEDS) need-rust-checks lint types contracts stubs clippy tidy ## Lint, format, types, contracts, stubs; never writes the tree

.PHONY: lint
lint: need-rust-checks $(VENV_READY) ## Ruff and the formatters, looking only
	$(BIN)/ruff check --no-cache .
	$(BIN)/ruff format --no-cache --check .
	cargo fmt --manifest-path node/Cargo.toml --all --check
	cargo fmt --manifest-path bench/load/Cargo.toml --check

.PHONY: types
types: $(ENGINE_READY) $(OPERATOR_READY) ## mypy, strict
	$(BIN)/mypy

.PHONY: stubs
stubs: $(ENGINE_READY) ## The stub of the engine against the compiled module
	MYPYPATH=node/python $(BIN)/stubtest raftkeeper._engine --allowlist tools/stubtest-allowlist.txt

.PHONY: clippy
clippy: need-rust-checks need-cc $(VENV_READY) ## Clippy; a warning is an error
	cargo clippy --quiet $(CARGO_IN_NODE) --workspace --all-targets -- -D warnings
	cargo clippy --quiet $(CARGO_IN_LOAD) --all-targets -- -D warnings

.PHONY: fix
fix: need-rust-checks $(VENV_READY) ## Let the formatters and the safe lint fixes write
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .
	cargo fmt --manifest-path node/Cargo.toml --all
	cargo fmt --manifest-path bench/load/Cargo.toml

.PHONY: sim
sim: $(NEEDS) $(ENGINE_READY) ## Simulate SEEDS ensembles with all their bad luck; exit 10 crash, 11 promise broken, 12 no progress
	cd node && $(CURDIR)/$(BIN)/python -m harness.sim --jobs 2 $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(ARGS)

# An explicit --target keeps the instrumentation out of build scripts and macros.
FUZZ_TRIPLE = $(shell uname -m)-unknown-linux-gnu
FUZZ_RUSTFLAGS := -Cpasses=sancov-module \
	$(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)
.PHONY: fuzz
fuzz: $(NEEDS) $(ENGINE_READY) ## Coverage-guided fuzzing of client frames, peer frames and snapshot readers
	$(BIN)/python -m pip $(QUIETLY) install --require-hashes -r requirements/fuzz.txt
	PYO3_BUILD_EXTENSION_MODULE=1 RUSTFLAGS='$(FUZZ_RUSTFLAGS)' \
	  cargo build --quiet $(CARGO_IN_NODE) --profile fuzz --target $(FUZZ_TRIPLE) --target-dir node/target
	cd node && $(CURDIR)/$(BIN)/python -m tests.fuzz --engine target/$(FUZZ_TRIPLE)/fuzz/lib_engine.so \
	  --output '$(CURDIR)/build/fuzz' --seconds $(FUZZ_SECONDS) $(ARGS) $(FUZZ)

.PHONY: kill
kill: $(NEEDS) $(ENGINE_READY) ## SIGKILL a node ROUNDS times under load; no acknowledged write may be lost
	cd node && $(CURDIR)/$(BIN)/python -m tests.faults.kill --rounds $(ROUNDS) $(if $(SEED),--seed $(SEED))

# Exit 3: this machine cannot run it (no root, no namespaces); it says what is missing.
.PHONY: faults
faults: $(NEEDS) $(ENGINE_READY) ## Three to five real nodes in network namespaces, MINUTES of faults under load, a judged history (root)
	cd node && $(CURDIR)/$(BIN)/python -m tests.faults.ensemble --minutes $(or $(MINUTES),20) $(if $(SEED),--seed $(SEED)) $(ARGS)

.PHONY: soak
soak: $(NEEDS) $(ENGINE_READY) ## Check three members limited to 256 MiB for leaks (30 minutes)
	cd node && $(CURDIR)/$(BIN)/python -m tests.faults.soak $(if $(MINUTES),--minutes $(MINUTES))

.PHONY: failover
failover: $(NEEDS) need-java $(ENGINE_READY) ## How long writes stand still when the leader goes, beside ZooKeeper 3.9 (minutes; cut-off leaders as root)
	cd node && $(CURDIR)/$(BIN)/python -m tests.faults.failover --docs ../docs/internals $(ARGS)

.PHONY: bench
bench: $(NEEDS) need-java $(ENGINE_READY) ## RaftKeeper and ZooKeeper 3.9 side by side, one each and three each (half an hour)
	$(BIN)/python bench/run.py $(BENCH)

.PHONY: compat
compat: $(NEEDS) need-java $(ENGINE_READY) ## Software of others, and docs/reference/compatibility.md of it: kazoo, Curator, HBase, ClickHouse … (half an hour)
	cd node && $(PYTEST) -m compat tests/compat --write-page $(if $(shell command -v go),tests/faults) $(T)

# A machine that cannot run it is told what is missing, and what brings that.
.PHONY: e2e
e2e: $(NEEDS) $(VENV_READY) ## The operator on a real Kubernetes of three zones: what CI runs of it (STORY=… for some, KEEP=1) (root)
	PYTHONPATH=tests $(BIN)/python -P -m e2e check
	cd tests/e2e && KEEP='$(KEEP)' $(PYTEST) --durations=0 $(if $(STORY),-k '$(STORY)',-m ci) stories

.PHONY: e2e-full
e2e-full: $(NEEDS) $(VENV_READY) ## All stories of the operator (an hour) (root)
	PYTHONPATH=tests $(BIN)/python -P -m e2e check
	cd tests/e2e && KEEP='$(KEEP)' $(PYTEST) --durations=0 stories

##@ Keeping house

.PHONY: crds
crds: $(OPERATOR_READY) ## Write CRDs and their reference anew from the operator's models (a test compares)
	$(BIN)/python -m raftkeeper_operator.api.crd crds
	$(BIN)/python -m raftkeeper_operator.api.reference docs/reference/resources.md

# The pins carry hashes and no addresses, so that any mirror of the registry serves.
LOCK := compile --quiet --generate-hashes --universal --python-version 3.11 \
	--no-emit-index-url --no-emit-find-links --no-annotate --no-header
.PHONY: lock
lock: $(VENV_READY) ## Pin requirements/*.in anew (UPGRADE=1 takes newer versions)
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -o runtime.txt runtime.in
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -c runtime.txt -o operator.txt operator.in
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -c runtime.txt -c operator.txt -o dev.txt dev.in
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -o rust.txt rust.in
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -o linker.txt linker.in
	cd requirements && ../$(BIN)/uv pip $(LOCK) $(if $(UPGRADE),--upgrade) -o fuzz.txt fuzz.in

.PHONY: dashboard
dashboard: need-python ## Write the Grafana dashboard anew from tools/make_dashboard.py
	$(PYTHON) tools/make_dashboard.py

.PHONY: install-yaml
install-yaml: need-python ## Write install.yaml anew from charts/ (HELM=…)
	$(PYTHON) tools/make_install.py --helm $(HELM)

.PHONY: clean
clean: ## Remove what was built; ./data and .toolchain stay
	rm -rf $(VENV) node/target bench/load/target build dist .mypy_cache .ruff_cache .hypothesis node/.hypothesis
	find node operator tools -name __pycache__ -prune -exec rm -rf {} +
	rm -f node/python/raftkeeper/_engine*.so
