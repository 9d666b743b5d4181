# Development tasks. Run `make help` for a list.
#
# The only prerequisite is Python with the venv module. Rust and a C linker are installed into
# .toolchain if they are missing. Everything else is installed into .venv.

# make splits the names of targets at spaces, and would create files outside the checkout.
ifneq ($(words $(CURDIR)),1)
$(error the path "$(CURDIR)" contains a space, which make cannot handle. Move the checkout to a path without spaces)
endif

VENV := .venv
BIN  := $(VENV)/bin

# The oldest supported Python. The images have it, and every development tool runs on it.
PYTHON_PINNED := $(shell cat .python-version)
IS_SUITABLE := -c 'import ensurepip, sys, venv; sys.exit(sys.version_info < ($(shell tr . , <.python-version)))' 2>/dev/null

# Keep the interpreter of an existing .venv, and otherwise prefer the pinned one. Run each candidate, because version
# managers leave broken shims in PATH.
ifndef PYTHON
SUPPORTED_PYTHONS := $(shell sed -n 's/.*Python :: \(3\.[0-9]*\)".*/python\1/p' node/pyproject.toml)
PYTHON := $(shell for python in $(BIN)/python $(SUPPORTED_PYTHONS) python3; do \
  $$python $(IS_SUITABLE) && echo $$python && break; done)
endif
PRINT_VERSION := -c 'import sysconfig; print(sysconfig.get_python_version())' 2>/dev/null
PYTHON_VERSION := $(shell $(or $(PYTHON),false) $(PRINT_VERSION))

PORT   ?= 2181
DATA   ?= ./data
NODES  ?= 1
SEEDS  ?= 10000
# Only the command line sets this, because some systems export the host's name as NAME.
NAME   :=
# Only the command line sets this too, so that the environment cannot narrow the tests.
PART   :=
HELM   ?= helm
DOCKER ?= docker
# No image can be pulled from this name, so a node never runs someone else's image by mistake.
REGISTRY ?= localhost
# The Python version of the image's base, which may differ from the one in .venv.
WHEELS_PYTHON ?= $(PYTHON_PINNED)
ARCHES ?= amd64 arm64
# `dev` and `release` are the profiles in node/Cargo.toml. `wheel` installs the built wheel instead of the sources.
PROFILE := $(if $(filter bench,$(MAKECMDGOALS)),release,dev)

SHELL       := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# Targets share .venv and Cargo's target directory, and each is parallel internally.
.NOTPARALLEL:

TOOLCHAIN := $(CURDIR)/.toolchain
# Stamp files that record completed steps.
VENV_READY     := $(VENV)/.ready-python-$(PYTHON_VERSION)
RUNTIME_READY  := $(VENV)/.ready-runtime
TOOLS_READY    := $(VENV)/.ready-tools
ENGINE_READY   := $(VENV)/.ready-engine-$(PROFILE)
WHEELS_READY   := dist/wheels/.ready-$(WHEELS_PYTHON)
KERBEROS_READY := build/kerberos/.ready-$(WHEELS_PYTHON)
ASSETS := $(addprefix node/python/raftkeeper/console/static/vendor/,htmx.min.js uplot.js uplot.css)

# The tag of both images.
VERSION := $(shell sed -n 's/^appVersion: //p' charts/raftkeeper-operator/Chart.yaml)
IMAGE_ARGS := $(if $(BASE),--build-arg BASE=$(BASE))

RUST_SOURCES := $(shell find node/crates -name '*.rs' -o -name Cargo.toml) node/Cargo.toml node/Cargo.lock rust-toolchain.toml
PYTHON_SOURCES := $(shell find node/python operator/src docs/runbook -name __pycache__ -prune -o -type f ! -name '*.so' -print) \
	node/pyproject.toml operator/pyproject.toml
PIP     := $(BIN)/python -m pip --quiet --disable-pip-version-check
INSTALL := $(BIN)/uv pip install --quiet --python $(BIN)/python
STEP    := '$(CURDIR)/tools/step.sh'
CARGO_IN_NODE := --manifest-path node/Cargo.toml --locked
IN_VENV := VIRTUAL_ENV='$(abspath $(VENV))' PATH='$(abspath $(BIN))':"$$PATH"
# Trust the system's certificate authorities, as pip and Cargo do.
export UV_SYSTEM_CERTS ?= 1
# maturin does not recognize that the node's build backend wraps it, and would warn that pip cannot use it.
export MATURIN_NO_MISSING_BUILD_BACKEND_WARNING := 1
# The interpreter that PyO3 builds against.
export PYO3_PYTHON := $(abspath $(BIN))/python
# uv compiles no bytecode, so without a cache every process would compile everything that it imports.
unexport PYTHONDONTWRITEBYTECODE

##@ Running and building

.PHONY: help
help: ## Show this help
	@awk 'BEGIN { FS = ":.*## "; print "Usage: make TARGET [VARIABLE=value]" } \
	  /^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 } \
	  /^#: / { printf "  %-14s   %s\n", "", substr($$0, 4) }' $(MAKEFILE_LIST)
	@printf '\nCommon variables\n'
	@printf '  %-14s %s\n' \
	  'ARGS=' 'Extra flags for the program that the target runs' \
	  'SEED=' 'Random seed, to reproduce a failure or to search for new ones' \
	  'PROFILE=dev' 'Engine build: dev compiles faster, and release runs faster' \
	  'PYTHON=' 'Interpreter for .venv, $(PYTHON_PINNED) or later'

.PHONY: run
run: $(ENGINE_READY) ## Build and start a node on 127.0.0.1, with its console
#: PORT=2181 (the other ports follow it) DATA=./data NODES=1
ifeq ($(NODES),1)
	@exec $(BIN)/raftkeeper server --client-listen 127.0.0.1 --client-port $(PORT) --storage-data-dir '$(DATA)' \
	  --http-port $$(($(PORT) + 8080 - 2181)) --admin-port $$(($(PORT) + 8081 - 2181)) \
	  --console --console-port $$(($(PORT) + 8090 - 2181)) $(ARGS)
else
	@exec $(BIN)/python -P tools/run_ensemble.py --nodes $(NODES) --port $(PORT) --data '$(DATA)' $(ARGS)
endif

.PHONY: engine
engine: $(TOOLS_READY) $(ENGINE_READY) ## Install the node, the operator and the test tools into .venv

# An environment of another Python version is replaced.
$(VENV_READY): requirements/installer.txt | need-python
	@test -x $(BIN)/pip -a "$$($(BIN)/python $(PRINT_VERSION))" = $(PYTHON_VERSION) \
	  || $(STEP) 'creating $(VENV) with Python $(PYTHON_VERSION)' \
	    "$$($(PYTHON) -c 'import os, sys; print(os.path.realpath(sys.executable))')" -m venv --clear $(VENV)
	@$(STEP) 'installing uv' $(PIP) install --require-hashes -r $<
	@touch $@

$(RUNTIME_READY): $(VENV_READY) requirements/runtime.txt requirements/build.txt
	@$(STEP) 'installing the Python dependencies' \
	  $(INSTALL) --require-hashes -r requirements/runtime.txt -r requirements/build.txt
	@touch $@

$(TOOLS_READY): $(RUNTIME_READY) requirements/dev.txt operator/pyproject.toml tests/pyproject.toml
	@$(STEP) 'installing the development tools' $(INSTALL) --require-hashes -r requirements/dev.txt
	@$(STEP) 'installing the operator and the test harness' $(INSTALL) --no-deps --no-build-isolation -e operator -e tests
	@touch $@

$(VENV)/.ready-engine-dev $(VENV)/.ready-engine-release: $(RUNTIME_READY) node/pyproject.toml $(RUST_SOURCES) | $(ASSETS) need-rust
	@rm -f node/python/raftkeeper/_engine.*.so $(VENV)/.ready-engine-*
	@cd node && $(IN_VENV) $(STEP) 'compiling the engine with the $(PROFILE) profile' \
	  maturin develop --uv --profile $(PROFILE) --locked --quiet
	@touch $@

$(VENV)/.ready-engine-wheel: $(RUNTIME_READY) $(WHEELS_READY)
	@rm -f $(VENV)/.ready-engine-*
	@$(STEP) 'installing the wheel' $(INSTALL) --no-deps --reinstall dist/wheels/node/raftkeeper-*.whl
	@touch $@

$(VENV)/.ready-engine-%:
	$(error PROFILE is "$*"; expected dev, release or wheel)

$(ASSETS): node/build_backend/console_assets.py | $(VENV_READY)
	@$(BIN)/python $< && touch $@

DOWNLOAD := $(PIP) download --require-hashes --only-binary=:all: --python-version $(WHEELS_PYTHON)

# With these files, building an image needs neither Rust nor access to PyPI.
.PHONY: wheels
wheels: $(WHEELS_READY) $(KERBEROS_READY)

# The Dockerfile compiles gssapi. Even to download it, pip runs its setup.py, which gets the pinned build requirements,
# and variables that keep it from looking for Kerberos on this machine.
$(KERBEROS_READY): requirements/kerberos.txt requirements/kerberos-build.txt | $(VENV_READY)
	rm -rf $(@D) $(@D)-tools
	$(DOWNLOAD) -r requirements/kerberos-build.txt -d $(@D)
	$(INSTALL) --require-hashes -r requirements/kerberos-build.txt --target $(@D)-tools
	PYTHONPATH=$(abspath $(@D))-tools GSSAPI_LINKER_ARGS= GSSAPI_COMPILER_ARGS= GSSAPI_SUPPORT_DETECT=false \
	  $(PIP) download --require-hashes --no-build-isolation --no-binary=gssapi -r requirements/kerberos.txt -d $(@D)
	@touch $@

$(WHEELS_READY): $(ASSETS) node/THIRD-PARTY-NOTICES requirements/runtime.txt requirements/operator.txt $(RUST_SOURCES) $(PYTHON_SOURCES) | $(RUNTIME_READY) need-rust
	rm -rf dist/wheels && mkdir -p dist/wheels
	$(DOWNLOAD) -r requirements/runtime.txt -d dist/wheels/node
	$(DOWNLOAD) -r requirements/operator.txt -d dist/wheels/operator
	@cd node && $(IN_VENV) $(STEP) 'compiling the wheel of the node' \
	  maturin build --release --locked --quiet --out ../dist/wheels/node
	cd operator && $(IN_VENV) hatchling build --target wheel --directory ../dist/wheels/operator
	@touch $@

# The default names match install.yaml and the charts. No images are published.
.PHONY: images
images: need-docker ## Build the images of the node, its variants and the operator
#: REGISTRY=localhost BASE=python:3.14-slim-trixie
	$(DOCKER) build $(IMAGE_ARGS) --target node --tag $(REGISTRY)/raftkeeper:$(VERSION) .
	$(DOCKER) build $(IMAGE_ARGS) --target operator --tag $(REGISTRY)/raftkeeper-operator:$(VERSION) .
	$(DOCKER) build $(IMAGE_ARGS) --target zookeeper --tag $(REGISTRY)/raftkeeper:$(VERSION)-zookeeper .
	$(DOCKER) build $(IMAGE_ARGS) --target bitnami-zookeeper --tag $(REGISTRY)/raftkeeper:$(VERSION)-bitnami .

.PHONY: release
release: $(RUNTIME_READY) $(KERBEROS_READY) need-pinned-rust ## Build the release in dist (docs/internals/releasing.md)
	$(IN_VENV) VERSION='$(VERSION)' REGISTRY='$(REGISTRY)' BASE='$(BASE)' ARCHES='$(ARCHES)' \
	  WHEELS_PYTHON='$(WHEELS_PYTHON)' HELM='$(HELM)' tools/release.sh $(STEPS)

# Prerequisites that need root are not installed automatically; the error shows the command.
SUDO := $(if $(filter 0,$(shell id -u)),,sudo )
APT := $(SUDO)apt-get update && $(SUDO)apt-get install -y

RUST_PINNED := $(shell sed -n 's/^channel = "\(.*\)"/\1/p' rust-toolchain.toml)
RUST_OLDEST := $(shell sed -n 's/^rust-version = "\(.*\)"/\1/p' node/crates/bindings/Cargo.toml)
RUST_FOUND  := $(word 2,$(shell RUSTUP_AUTO_INSTALL=0 cargo --version 2>/dev/null))
# A rustup that has a toolchain can add the pinned one. Without rustup, any Rust that is recent enough can build.
HAS_RUST := $(shell rustup toolchain list 2>/dev/null | grep -q -- - \
  || printf '%s\n' $(RUST_OLDEST) '$(RUST_FOUND)' | sort -CV && echo yes)
HAS_CC := $(shell command -v cc)
ifeq ($(HAS_RUST),)
export RUSTUP_HOME := $(TOOLCHAIN)/rustup
export CARGO_HOME := $(TOOLCHAIN)/cargo
export PATH := $(TOOLCHAIN)/cargo/bin:$(PATH)
endif
ifeq ($(HAS_CC),)
export PATH := $(TOOLCHAIN)/bin:$(PATH)
endif

.PHONY: need-python need-rust need-pinned-rust need-nightly need-java need-docker
need-python:
	@$(or $(PYTHON),false) $(IS_SUITABLE) || { \
	  echo "make: $(if $(PYTHON),$(PYTHON) is not,found no) Python $(PYTHON_PINNED) or later with venv." \
	    "Set PYTHON, or install it, for example with: uv python install $(PYTHON_PINNED)" >&2; exit 1; }
need-rust: $(if $(HAS_RUST),,$(TOOLCHAIN)/cargo/bin/cargo) $(if $(HAS_CC),,$(TOOLCHAIN)/bin/cc)
	@RUSTUP_AUTO_INSTALL=0 cargo --version >/dev/null 2>&1 \
	  || $(STEP) 'installing Rust $(RUST_PINNED)' \
	    rustup toolchain install $(RUST_PINNED) --no-self-update --profile minimal --component clippy,rustfmt || { \
	  echo "make: failed to install Rust $(RUST_PINNED). To build with an installed version, $(RUST_OLDEST) or later," \
	    "set RUSTUP_TOOLCHAIN=stable" >&2; exit 1; }
need-pinned-rust: need-rust
	@found=$$(rustc --version | cut -d ' ' -f 2); test "$$found" = $(RUST_PINNED) || { \
	  echo "make: found Rust $$found, but lints and releases need $(RUST_PINNED). Use rustup (https://rustup.rs)," \
	    "which selects it unless RUSTUP_TOOLCHAIN is set" >&2; exit 1; }
	@{ cargo fmt --version && cargo clippy --version; } >/dev/null 2>&1 || rustup component add clippy rustfmt

# Install Rust with rustup, and use zig from PyPI as the C linker. Both stay inside .toolchain.
$(TOOLCHAIN)/cargo/bin/cargo: | $(VENV_READY)
	@echo "make: Rust $(RUST_OLDEST) or later not found; installing $(RUST_PINNED) into .toolchain (about 900 MB)" >&2
	@$(STEP) 'downloading the Rust installer' \
	  $(INSTALL) --require-hashes -r requirements/rust.txt --target $(TOOLCHAIN)/installer
	@# Without a default toolchain, the installer would download the latest stable one too.
	@mkdir -p $(RUSTUP_HOME) && printf 'version = "12"\ndefault_toolchain = "$(RUST_PINNED)"\n[overrides]\n' >$(RUSTUP_HOME)/settings.toml
	@RUSTUP_AUTO_INSTALL=1 PYTHONPATH=$(TOOLCHAIN)/installer $(STEP) 'installing Rust' \
	  $(BIN)/python -m puccinialin --location $(TOOLCHAIN) || { \
	  echo "make: failed to install Rust. Behind a proxy with its own CA, set SSL_CERT_FILE." \
	    "Or install Rust from https://rustup.rs and add it to PATH" >&2; exit 1; }
# Crates with C code pass a Rust target triple, which zig rejects. These builds are native, so drop it.
WITHOUT_TARGET := for word do shift; case $$word in --target=*) ;; *) set -- "$$@" "$$word" ;; esac; done
$(TOOLCHAIN)/bin/cc: | $(VENV_READY)
	@echo "make: C linker (cc) not found; installing one into .toolchain (about 400 MB)" >&2
	@$(STEP) 'installing the linker' $(INSTALL) --require-hashes -r requirements/linker.txt --target $(TOOLCHAIN)/linker
	@mkdir -p $(@D)
	@printf '#!/bin/sh\n%s\nexec "%s/linker/ziglang/zig" cc -fno-sanitize=undefined "$$@"\n' '$(WITHOUT_TARGET)' '$(TOOLCHAIN)' >$@
	@printf '#!/bin/sh\nexec "%s/linker/ziglang/zig" ar "$$@"\n' '$(TOOLCHAIN)' >$(@D)/ar
	@chmod +x $@ $(@D)/ar

need-nightly: need-rust
	@test -d "$$(rustc +nightly --print sysroot 2>/dev/null)/lib/rustlib/src/rust/library" || { \
	  echo "make: nightly Rust with rust-src not found. Install it with:" \
	    "rustup toolchain install nightly --profile minimal --component rust-src" >&2; exit 1; }
need-docker:
	@command -v $(firstword $(DOCKER)) >/dev/null || { \
	  echo "make: $(DOCKER) not found. Install it with: $(APT) docker.io" >&2; exit 1; }
need-java:
	@printf '%s\n' 25 "$$("$${JAVA_HOME:+$$JAVA_HOME/bin/}javac" --version 2>/dev/null | cut -d ' ' -f 2)" | sort -CV || { \
	  echo "make: found no JDK 25 or later. Set JAVA_HOME, or install one, for example with:" \
	    "micromamba install -c conda-forge openjdk=25" >&2; exit 1; }
	@printf '%s\n' 3.10 "$$(mvn -B --version 2>/dev/null | awk '/Apache Maven/ { print $$3 }')" | sort -CV || { \
	  echo "make: found no Maven 3.10 or later. Install it from https://maven.apache.org" >&2; exit 1; }
need-%:
	@command -v $* >/dev/null || { \
	  echo "make: $* not found. Install it, for example with: micromamba install -c conda-forge $*" >&2; exit 1; }

##@ Checking a change

RUN_TESTS = tools/test.sh $(abspath $(BIN))/python $(T) -- $(ARGS)

.PHONY: test
test: engine need-rust ## Run the quick tests of every component
#: T=PATH runs directories or files, with their longer tests;
#: MARK=slow or MARK=all selects the slow tests
	@PART=$(or $(PART),$(if $(T)$(MARK)$(filter -k%,$(ARGS)),,quick)) $(RUN_TESTS)

.PHONY: test-all
test-all: engine need-rust ## Run the quick tests and the longer ones
#: PART=rest omits the quick tests; MARK=all adds the slow ones
	@PART=$(PART) $(RUN_TESTS)

# The hooks run ruff, rumdl, rustfmt and ShellCheck.
.PHONY: verify
verify: need-shellcheck $(TOOLS_READY) need-pinned-rust ## Run the formatters, linters, type checks and import rules
	$(BIN)/pre-commit run --files $$(git ls-files --cached --others --exclude-standard)
	PYTHONPATH=node/python $(BIN)/lint-imports --no-cache --no-logo
	$(BIN)/mypy
	cargo clippy --quiet $(CARGO_IN_NODE) --workspace --all-targets -- -D warnings
	@$(MAKE) --no-print-directory --silent engine
	MYPYPATH=node/python $(BIN)/stubtest raftkeeper._engine --allowlist tools/stubtest-allowlist.txt

.PHONY: fix rustfmt
fix: $(TOOLS_READY) rustfmt ## Format the code and the pages, and apply safe lint fixes
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .
	$(BIN)/rumdl fmt --silent $$(git ls-files --cached --others --exclude-standard '*.md' '*.md.in')
rustfmt: need-pinned-rust
	cargo fmt --manifest-path node/Cargo.toml --all

.PHONY: hooks
hooks: $(TOOLS_READY) ## Install the pre-commit hooks
	$(BIN)/pre-commit install

# The Rust report combines the Rust tests with the Python tests, which run an instrumented engine.
.PHONY: coverage
coverage: need-cargo-llvm-cov engine ## Write Python and Rust coverage reports to build/coverage
	@! command -v rustup >/dev/null || rustup component add llvm-tools
	PYTHON='$(abspath $(BIN))/python' tools/coverage.sh

.PHONY: audit
audit: need-cargo-deny $(TOOLS_READY) need-rust ## Check dependencies for vulnerabilities and licenses
	$(BIN)/pip-audit --strict --disable-pip --require-hashes -r requirements/runtime.txt -r requirements/operator.txt \
	  -r requirements/kerberos.txt
	cargo deny $(CARGO_IN_NODE) check

##@ Long-running suites

# .ci/run sets REPORTS to collect the results.
PYTEST = $(abspath $(BIN))/python -P -m pytest $(if $(REPORTS),--junitxml='$(REPORTS)/$@.xml') $(ARGS)

.PHONY: sim
sim: engine ## Run the deterministic simulator
#: SEEDS=10000
	cd node && $(abspath $(BIN))/python -m harness.sim --jobs 2 $(if $(SEED),--seed $(SEED),--seeds $(SEEDS)) $(ARGS)

.PHONY: explore
explore: engine ## Visit every state of small ensembles of Raft cores
#: NAME= selects searches; ARGS=--large runs the larger ones
	$(BIN)/python -P -m harness.explorer $(NAME) $(ARGS)

.PHONY: operator-model
operator-model: SEEDS = 1000
operator-model: engine ## Run the operator's model with late and too few nodes
#: NAME=outages, pools, sieges, pairs or seeds; SEEDS=1000 fixed seeds,
#: or new ones with ARGS=--first=N, at about a second each
	cd operator && PYTHONPATH=. $(abspath $(BIN))/python -P -m tests.model.scenarios \
	  $(if $(SEED),--only seeds --first $(SEED) --seeds 1,$(if $(NAME),--only $(NAME)) --seeds $(SEEDS)) $(ARGS)

.PHONY: faults
faults: engine ## Inject faults into real nodes, and check what clients saw
#: NAME=ensemble (requires root) or soak, with MINUTES=;
#: NAME=kill or power (root), with ARGS=--rounds=100;
#: or NAME=volume or diagnosis (root)
	$(BIN)/python -P -m harness.faults $(or $(NAME),ensemble) $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(ARGS)

# An explicit --target keeps the instrumentation out of build scripts and macros.
FUZZ_TRIPLE = $(shell uname -m)-unknown-linux-gnu
FUZZ_RUSTFLAGS := -Cpasses=sancov-module \
	$(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)
.PHONY: fuzz
fuzz: engine ## Fuzz the protocol and snapshot parsers
#: NAME= selects targets; MINUTES=1 for each
	$(INSTALL) --require-hashes -r requirements/fuzz.txt
	PYO3_BUILD_EXTENSION_MODULE=1 RUSTFLAGS='$(FUZZ_RUSTFLAGS)' \
	  cargo build --quiet $(CARGO_IN_NODE) --profile fuzz --target $(FUZZ_TRIPLE) --target-dir node/target
	cd node && $(abspath $(BIN))/python -m tests.fuzz --engine target/$(FUZZ_TRIPLE)/fuzz/lib_engine.so \
	  --output '$(CURDIR)/build/fuzz' --seconds $$((60 * $(or $(MINUTES),1))) $(ARGS) $(NAME)

# Skips the model check, which has its own scheduler, and the tests that wait for an injected bug.
.PHONY: sanitize
sanitize: need-nightly ## Run the client I/O tests under TSan and ASan (30 minutes)
	for sanitizer in thread address; do \
	  RUSTFLAGS=-Zsanitizer=$$sanitizer cargo +nightly test --quiet $(CARGO_IN_NODE) -p raftkeeper-client-io \
	    -Zbuild-std --target $$(uname -m)-unknown-linux-gnu -- --skip tests::model --skip late_; \
	done

.PHONY: compat
compat: need-java engine ## Test against real clients and applications (1 hour)
	cd node && $(PYTEST) -m compat tests/compat $(if $(shell command -v go),tests/faults)

.PHONY: upgrade
upgrade: engine ## Upgrade real members from an earlier commit, and return to it
#: FROM=COMMIT; the default is in tests/harness/previous_release.py
	cd tests/upgrade && $(if $(FROM),RAFTKEEPER_PREVIOUS='$(FROM)') $(PYTEST)

# Uses kind if Docker and kind work, and otherwise a local cluster, which requires root.
.PHONY: e2e
e2e: engine ## Run the main end-to-end tests on Kubernetes
#: T=FILES or K=EXPRESSION runs others, MARK=all runs all (hours),
#: and KEEP=1 keeps the cluster
	$(BIN)/python -P -m e2e check
	cd tests/e2e && $(if $(T)$(K)$(MARK),,RAFTKEEPER_E2E_NEGATIVE_CACHE=0) \
		$(PYTEST) --durations=0 $(if $(K),-k '$(K)',$(if $(T)$(filter all,$(MARK)),,-m '$(or $(MARK),ci)')) \
		$(or $(T),test_*.py)

BENCH_latency      := -m latency
BENCH_failover     := -m failover
BENCH_availability := -m failover.availability
BENCH_clickhouse   := -m clickhouse
BENCH_trees        := -m trees
BENCH_clients      := many_clients.py
BENCH_page         := -m page
BENCH = $(or $(BENCH_$(or $(NAME),latency)),$(error NAME is "$(NAME)"; expected latency, failover, availability, clickhouse, trees, clients or page))
.PHONY: bench need-benchmark
need-benchmark:
	@: $(BENCH)
bench: need-benchmark need-java engine ## Run a benchmark on a release build (bench/README.md)
#: NAME=latency, failover, availability, clickhouse, trees, clients or page
	cd bench && $(abspath $(BIN))/python $(BENCH) $(ARGS)

.PHONY: release-check
release-check: ## Run every CI stage that a release must pass (10 hours, resumable)
	@.ci/run --release $(ARGS)

##@ Documentation and maintenance

.PHONY: docs
docs: $(TOOLS_READY) ## Build the site in build/docs/site, and check its links
	$(BIN)/python -P tools/build_docs.py

.PHONY: docs-serve
docs-serve: docs ## Build the site and serve it on 127.0.0.1:8000
	$(BIN)/python -m http.server --bind 127.0.0.1 --directory build/docs/site 8000

# Helm comes last, so that the other files are current even without it.
.PHONY: generate
generate: engine ## Regenerate the CRDs, install.yaml and the reference pages
	$(BIN)/python tools/make_openapi.py node/python/raftkeeper/admin/openapi.json
	$(BIN)/raftkeeper config reference >docs/reference/configuration.md
	$(BIN)/python tools/make_cli_reference.py >docs/reference/cli.md
	$(BIN)/python tools/make_crds.py crds
	$(BIN)/python tools/make_crds.py charts/raftkeeper-crds/templates
	$(BIN)/python tools/make_resource_reference.py docs/reference/resources.md
	$(BIN)/python tools/make_dashboard.py
	$(BIN)/python tools/make_alerts.py
	$(BIN)/python tools/make_install.py --helm $(HELM)

# Not part of `generate`, because few changes need cargo-about. The tests fail while the file is outdated.
.PHONY: notices
notices: need-rust ## Regenerate the license notices after a change of Cargo.lock
	@cargo about --version >/dev/null 2>&1 || { \
	  echo "make: cargo-about not found. Install it with: cargo install --locked --features cli cargo-about" >&2; exit 1; }
	cargo fetch --quiet $(CARGO_IN_NODE)
	cd node && text=$$(cargo about generate --frozen --fail --workspace about.hbs | sed 's/[[:space:]]*$$//') \
	  && echo "$$text" >THIRD-PARTY-NOTICES

# Prints the name and version of each third-party crate in the released engine, for the tests of the notices. It fails
# if it finds none.
.PHONY: linked-crates
linked-crates:
	@$(MAKE) --silent need-rust >&2
	@cargo tree --quiet $(CARGO_IN_NODE) --package raftkeeper-bindings --edges normal,no-proc-macro --prefix none \
	  --target x86_64-unknown-linux-gnu --target aarch64-unknown-linux-gnu \
	  | awk 'NF { print $$1, substr($$2, 2) }' | grep -v '^raftkeeper-' | sort -u

# The pins contain hashes but no URLs, so they work with any package mirror.
LOCK := $(BIN)/uv pip compile --quiet --generate-hashes --universal --python-version $(PYTHON_PINNED) \
	--no-emit-index-url --no-emit-find-links --no-annotate --no-header $(if $(UPGRADE),--upgrade)
.PHONY: lock
lock: $(VENV_READY) ## Regenerate requirements/*.txt (UPGRADE=1 for newer versions)
	$(LOCK) node/pyproject.toml -o requirements/runtime.txt
	$(LOCK) operator/pyproject.toml -c requirements/runtime.txt -o requirements/operator.txt
	$(LOCK) node/pyproject.toml operator/pyproject.toml --group dev \
	  -c requirements/runtime.txt -c requirements/operator.txt -o requirements/dev.txt
	for group in installer build; do $(LOCK) --group $$group -c requirements/dev.txt -o requirements/$$group.txt; done
	for group in rust linker fuzz kerberos kerberos-build; do $(LOCK) --group $$group -o requirements/$$group.txt; done

.PHONY: clean
clean: ## Remove build output, keeping ./data and .toolchain
	rm -rf $(VENV) .venv-wheel node/target build dist .mypy_cache .ruff_cache .hypothesis node/.hypothesis
	find node operator tests tools -name __pycache__ -prune -exec rm -rf {} +
	rm -f node/python/raftkeeper/_engine*.so
