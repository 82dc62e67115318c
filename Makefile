# Make targets. Each needs only Rust, a C compiler and make; `ui` also needs Node.js, its tests Chromium, and `sdks` the
# languages. `demo` and `test` install what is missing if they run as root on Debian, and print the command otherwise.
#
#   make demo         run three nodes on this machine with sample schedules and a receiver; Ctrl-C ends it
#   make ui           build the dashboard if its sources have changed; the next build of the program contains it
#   make check        format, lints of all languages, links, docs and licences; changes no source file
#   make fix          fix what `check` can fix by itself
#   make test         run all tests; reports where the time went
#   make test-long    run the other seeds of the simulation and the longer soak test, as CI does
#   make test-portable  run the worker's tests with the code for macOS; needs Linux
#   make check-macos  type-check and lint for macOS on Apple silicon; needs Linux and micromamba
#   make test-all     run the long versions too: more faults and seeds
#   make sdks         check and test the Python, Go and TypeScript SDKs; skips a language that is not installed
#   make adapters     compare the adapters with the schedulers of Django and NestJS in generated projects; SHORT=1 for CI
#   make compat       upgrade a cluster of each release under load, and run its workers and SDK programs; RELEASES=5 selects one
#   make dist         build the archive, the Debian package, the wheel and the packages of the SDKs into target/packages
#   make test-deploy  test the packages, image and manifests, and against real servers; says what it skips; parts need root
#   make test-publishing  test install.sh, and the scripts that set the address and tag the Go module; needs Go
#   make test-keycloak  sign in at a real Keycloak, in a browser and on the command line; KEYCLOAK=directory; needs Java
#   make screenshots  write pictures of the dashboard with 60 schedules to target/screens
#   make bench        benchmark three processes of the release build; also writes target/bench.json
#   make bench-peers  run the same loads against Campanile and NATS; NATS=path names nats-server 2.14 or newer; needs Go
#   make sim          simulate 200 clusters with random faults; SEED=7 runs one of them, TRACE=1 prints its events
#   make determinism  run ten seeds with a debug and a release build, and compare the traces
#   make soak         simulate 60 days of three nodes and 1,000 schedules without faults
#   make model        compare replicas of the state machine that apply one log in different batches, for RUNS seeds
#   make random       apply SEQUENCES random sequences of all operations to the state machine; SEED=7 runs one of them
#   make mutants      enable known bugs one at a time; each must violate its expected invariant within 200 seeds
#   make newcomer     do the first tasks of a new user with documented commands; also needs curl, Python 3 and Node.js
#   make operate      grow, restart, renew, lose and restore a cluster with TLS while 100 schedules run; also needs Python 3
#   make fuzz-api     send random requests to the API for five minutes; installs schemathesis from PyPI
#   make crash-tests  kill nodes KILLS times, cut the power of the log CUTS times; the latter needs root and loop devices
#   make network-faults  cut, delay and lose packets between real nodes, and start them with wrong disks; needs root

# macOS has make 3.81, which ignores .SHELLFLAGS. Without -e, a step that is timed could not fail.
SHELL       := bash -euo pipefail
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help demo ui check fix test test-all sdks adapters compat dist test-deploy test-publishing test-keycloak screenshots bench bench-peers sim determinism soak model random mutants newcomer operate fuzz-api crash-tests network-faults audit tools demo-setup test-setup
.PHONY: check-macos test-portable test-waiting test-computing test-long test-docs test-dashboard
# Prerequisites run in their order. Cargo uses all cores by itself.
.NOTPARALLEL:

# .ci/setup installs cargo-deny and cargo-nextest into target/tools. The tests of power cuts need programs from sbin.
export PATH := $(CURDIR)/target/tools/bin:$(PATH):/usr/sbin:/sbin

# Without incremental files and debug information, the tests build faster and take a quarter of the disk space.
export CARGO_INCREMENTAL ?= 0
export CARGO_PROFILE_DEV_DEBUG ?= none

# Sizes of the long runs. `make test` always uses its own, smaller ones.
KILLS ?= 200
CUTS  ?= 30
RUNS  ?= 2000
# One run if SEED is set.
SEEDS ?= $(if $(SEED),1,200)
# MUTANTS="a b" runs these two. core/src/primitives/mutant.rs has the names.
MUTANTS ?= all

# Cargo.lock is part of the tree: no target except `fix` may change it.
CARGO := cargo
TIMES := target/times.txt

# $(call timed,name,command) runs a command and records its duration.
timed = @mkdir -p target; SECONDS=0; echo "== $(1)"; $(2); \
	printf '%6d s  %s\n' "$$SECONDS" "$(1)" >> $(TIMES)

help:
	@sed -n '3,/^$$/s/^# *//p' Makefile

# In a fresh clone, node/server/build.rs builds the dashboard, beside the crates. One that exists is brought up to date.
demo: demo-setup $(if $(wildcard node/ui/dist/index.html),ui)
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --profile demo --locked -p campanile --bin campanile
	@$(CARGO) run --profile demo --locked --quiet -p campanile --bin campanile -- demo

# The program embeds the dashboard. Without npm, the other targets continue and the program has none; with CI=true, that is
# an error.
UI := node/ui/dist/index.html
HAS_NODE := command -v npm >/dev/null && node -e 'const [a, b] = process.versions.node.split("."); process.exit(+(a * 1000 + +b < 20019))'

ui: $(UI)

$(UI): $(shell find node/ui -maxdepth 1 -type f; find node/ui/src -type f ! -name schema.ts) node/tests/openapi.json
	@if $(HAS_NODE); then \
		echo "Building the dashboard ..."; cd node/ui; \
		[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit --no-fund --loglevel=error; \
		npm run --silent build; \
	else \
		echo "npm is missing or too old, so the dashboard is not built. Install Node.js 20.19 or newer, then run: make ui"; \
		[ "$(MAKECMDGOALS)" != ui ] && [ "$${CI:-}" != true ]; \
	fi

# Tests can run beside it, and come first.
check: CARGO := nice $(CARGO)
check: tools
	$(call timed,format,$(CARGO) fmt --all --check)
	$(call timed,scripts and dashboard,nice .ci/lint)
	$(call timed,lints,$(CARGO) clippy --workspace --all-targets --locked -- -D warnings)
	$(call timed,docs,RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps --locked --quiet)
	$(call timed,licences and bans,if $(CARGO) deny --version >/dev/null 2>&1; \
		then $(CARGO) deny --locked check bans licenses sources; \
		else echo "cargo-deny is not installed: licences and bans are NOT checked; run: .ci/setup cargo-deny"; \
		[ "$${CI:-}" != true ]; fi)

check-macos:
	.ci/check-macos

fix: tools
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

HAS_BROWSER := [ -f $(UI) ] && command -v chromium >/dev/null

# The steps of `test` use the programs that it has listed, so none waits for the lock of Cargo.
NEXTEST := $(CARGO) nextest run --binaries-metadata target/tests.json --cargo-metadata target/packages.json

# The driver of the Rust SDK for the conformance suite.
DRIVER := target/debug/examples/driver

# Steps with real clocks take turns, and the others use the rest of the processor. WITH="check sdks test-long" adds
# these targets, each after the steps of its kind.
test: test-setup ui
	@mkdir -p target; : > $(TIMES)
	$(call timed,building the tests,$(CARGO) nextest list --workspace --tests --locked --list-type binaries-only \
		--message-format json > target/tests.json)
	@$(CARGO) metadata --locked --format-version 1 --no-deps > target/packages.json
	@$(if $(filter sdks,$(WITH)),$(MAKE) --no-print-directory $(DRIVER))
	@.ci/steps "test-waiting test-dashboard $(filter sdks,$(WITH))" "test-computing $(filter test-long,$(WITH))" \
		"test-docs $(filter-out sdks test-long,$(WITH))"

# These tests watch processes in /proc, or use loop devices, limits, systemd and further loopback addresses.
ifneq ($(shell uname -s),Linux)
NEED_LINUX := test(/^(log_faults|snapshot_memory|consensus::tls)::/) | test(pieces_of_a_value_are_hidden)
NEED_LINUX += | (binary(node_tests) & test(/^(worker::|serve::|dispatch::egress::|cli::import::(systemd|machine))/))
NEED_LINUX += | (binary(cluster_tests) & test(/^(cluster|examples|compat)::/))
endif

test-waiting:
	@$(if $(NEED_LINUX),echo 'NOT TESTED: these tests need Linux: $(NEED_LINUX)')
	$(call timed,tests that wait,$(NEXTEST) --profile waiting $(if $(NEED_LINUX),-E 'not ($(NEED_LINUX))'))

# It replaces target/debug/campanile, so it cannot run beside other tests.
test-portable: test-setup
	$(call timed,portable worker,$(CARGO) nextest run --workspace --locked --test node_tests --features campanile/portable --profile portable)

test-computing:
	$(call timed,tests that compute,nice $(NEXTEST) --profile computing)

# Beside `make test`, it uses the binaries that were listed there.
test-long: test-setup
	$(call timed,long tests,nice $(if $(filter test-long,$(WITH)),$(NEXTEST),$(CARGO) nextest run --workspace --tests --locked) --profile long)

test-docs:
	$(call timed,examples in comments,nice $(CARGO) test --workspace --doc --locked --quiet)

test-dashboard:
	$(call timed,dashboard,if $(HAS_BROWSER); \
		then CHROMIUM=$${CHROMIUM:-$$(command -v chromium)} node --test --test-concurrency=1 --test-reporter=spec node/ui/test/*.test.js; \
		else echo "npm or Chromium is not installed: the dashboard is NOT tested"; [ "$${CI:-}" != true ]; fi)

test-all:
	@FAILOVER_SECONDS=90 FAILOVER_KILLS=5 SAME_SEEDS=10 FRESH_SEEDS=20 $(MAKE) test WITH=test-long

# With CI=true, a missing language is an error.
sdks: target/debug/campanile $(DRIVER)
	$(call timed,SDKs,deploy/sdk/check.sh)

adapters: target/debug/campanile
	@.ci/setup python3 venv node npm redis-server initdb
	$(call timed,Celery,deploy/sdk/python/tests/adapters.sh)
	$(call timed,NestJS,deploy/sdk/typescript/test/adapters.sh)

compat:
	$(call timed,compatibility,cluster-tests/compat/run.sh)

# BINARY names an existing static binary. Without it, one is built with the profile `dist`, which is slow.
dist:
	deploy/build-dist.sh $(BINARY)

test-deploy: ui
	$(call timed,deployment files,deploy/test.sh $(BINARY))

test-publishing:
	@.ci/setup python3 git go dash curl wget shasum
	$(call timed,install.sh,python3 -B deploy/tests/install_script.py)
	$(call timed,address of the repository,python3 -B deploy/tests/address.py)

# The archive is at keycloak.org, and in Maven Central as org.keycloak:keycloak-quarkus-dist.
test-keycloak: test-setup ui
	@[ -x "$(KEYCLOAK)/bin/kc.sh" ] || { echo "error: name an unpacked Keycloak: make test-keycloak KEYCLOAK=/path" >&2; exit 2; }
	@$(CARGO) build --workspace --locked --bin campanile
	KEYCLOAK="$(abspath $(KEYCLOAK))" node --test --test-reporter=spec node/ui/test/sign-in.test.js

screenshots: test-setup ui
	@$(CARGO) build --workspace --locked --bin campanile
	node node/ui/test/screenshots/take.js

# Built only if it is older than its sources, because a build of one package can recompile what `make test` has built.
target/debug/campanile: $(shell find core storage raft node -path '*/src/*.rs')
	$(CARGO) build --locked -p campanile --bin campanile

# `--workspace` gives the dependencies the features that they have in the tests, so none is built again.
$(DRIVER): $(shell find core/src node/api/src node/client -name '*.rs')
	$(CARGO) build --workspace --locked --example driver

# BINARY names an existing binary, such as that of deploy/build-release.sh. Without it, a plain release build is measured.
bench: export CAMPANILE_BINARY = $(abspath $(or $(BINARY),target/release/campanile))
bench: ui
	@echo "Building the release binaries (some minutes the first time) ..."
	@$(if $(BINARY),,$(CARGO) build --release --locked -p campanile --bin campanile)
	@$(CARGO) build --release --locked -p campanile-cluster-tests --bin bench
	target/release/bench
	@if $(HAS_BROWSER); then node node/ui/test/speed.js; fi

# LOADS="burst million" runs only these. LOADS="teams ten-million schedules" needs no NATS, and 10 GB of memory.
bench-peers:
	@[ -n "$(NATS)$(LOADS)" ] || { echo "error: name the peer: make bench-peers NATS=/path/to/nats-server" >&2; exit 2; }
	@$(if $(BINARY),,echo "Building the release binary (some minutes the first time) ..."; \
		$(CARGO) build --release --locked -p campanile --bin campanile)
	go -C cluster-tests/peers run . -campanile "$(abspath $(or $(BINARY),target/release/campanile))" -nats "$(abspath $(NATS))" $(LOADS)

SIM := -p campanile-sim --bin sim
DETERMINISM := -p campanile-sim --test simulation same_seed -- --nocapture

# Complete nodes with a simulated network, disks and clocks. docs/development/simulation.md lists MINUTES, THREADS, FAULTS and
# the other variables.
sim:
	@echo "Building the simulation (some minutes the first time) ..."
	@$(CARGO) build --release --locked $(SIM)
	@SEEDS=$(SEEDS) $(CARGO) run --release --locked --quiet $(SIM)

# A seed must have the same trace in every build. Each build also runs each seed twice.
determinism:
	@mkdir -p target
	@SAME_SEEDS=10 $(CARGO) test --locked --quiet $(DETERMINISM) > target/determinism-debug.txt
	@SAME_SEEDS=10 $(CARGO) test --locked --quiet --release $(DETERMINISM) > target/determinism-release.txt
	@diff <(grep ^seed target/determinism-debug.txt) <(grep ^seed target/determinism-release.txt)
	@grep ^seed target/determinism-release.txt; echo "the same in debug and in release"

# DAYS and SCHEDULES change the size.
soak:
	@$(CARGO) build --release --locked $(SIM)
	@SOAK=1 $(CARGO) run --release --locked --quiet $(SIM)

# Replicas of the state machine in one thread apply one log in random batches and must stay equal.
model:
	SEEDS=$(RUNS) $(CARGO) test --release --locked -p campanile-core --test core_tests model:: -- --nocapture

random:
	SEQUENCES=$(or $(SEQUENCES),$(if $(SEED),1,100000)) $(CARGO) test --release --locked -p campanile-core --test core_tests transcripts::random -- --nocapture

# Each bug must violate the invariant that cluster-tests/src/sim/mutants.rs expects of it.
mutants:
	@MUTANT="$(or $(MUTANTS),all)" SEEDS=$(SEEDS) MINUTES=$(or $(MINUTES),3) $(CARGO) run --release --locked $(SIM) --features mutants
	$(if $(filter all,$(MUTANTS)),$(CARGO) test --release --locked -p campanile-core --features mutants --test core_tests known_bugs -- --nocapture)

newcomer: ui
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --profile demo --locked -p campanile --bin campanile
	@cluster-tests/newcomer/run.sh target/demo/campanile

operate:
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --release --locked -p campanile --bin campanile
	@cluster-tests/operate/run.py target/release/campanile

fuzz-api:
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --profile demo --locked -p campanile --bin campanile
	@cluster-tests/fuzz-api.sh target/demo/campanile

crash-tests:
	KILLS=$(KILLS) CUTS=$(CUTS) $(CARGO) test --locked -p campanile-storage --test storage_tests log_faults:: -- --nocapture
	KILLS=$(KILLS) $(CARGO) test --locked -p campanile-cluster-tests --test cluster_tests -- cluster::at_most_once cluster::kills --nocapture

# SCENARIOS="delay stop" runs those whose names begin so. The scenarios with wrong disks need no namespaces, and are also
# part of `make test`.
network-faults:
	@.ci/setup cc ip
	@$(CARGO) test --workspace --locked --quiet --no-run
	CAMPANILE_BINARY=$(abspath $(or $(BINARY),target/debug/campanile)) target/debug/examples/network-faults $(SCENARIOS)
	$(if $(SCENARIOS),,$(CARGO) test --workspace --locked --quiet --test cluster_tests cluster::wrong_disks)

# Known vulnerabilities. Not part of `check`, because it downloads the advisory database.
audit:
	$(CARGO) deny --locked check advisories

demo-setup:
	@.ci/setup cc node npm

test-setup:
	@.ci/setup cc node npm chromium python3 ps xz ssh-keygen cargo-nextest $(if $(NEED_LINUX),,mkfs.ext4 losetup)

tools:
	@$(CARGO) fmt --version >/dev/null 2>&1 || rustup component add rustfmt
	@$(CARGO) clippy --version >/dev/null 2>&1 || rustup component add clippy
