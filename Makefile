# Each target installs what is missing if it runs as root on Debian, and prints the command otherwise.
#
#   make demo      run three nodes on this machine with sample jobs; Ctrl-C ends it
#   make test      run the quick suite; T=freeze runs only the tests with that word in their name
#   make test-all  run the full suite, which adds faults, the simulation, the dashboard and the SDKs; also takes T
#   make check     check the format, the lints of all languages, links and licences
#   make fix       fix what `check` can fix by itself
#   make dist      build the packages into target/packages
#
#   docs/development/testing.md lists the other targets.

# macOS has make 3.81, which ignores .SHELLFLAGS. Without -e, a step that is timed could not fail.
SHELL       := bash -euo pipefail
MAKEFLAGS   += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help demo ui manual check fix test test-all sdks adapters spring compat dist test-deploy test-publishing test-keycloak screenshots bench bench-peers bench-report bench-spring growth sim determinism soak model random mutants newcomer operate fuzz-api crash-tests network-faults failover audit tools demo-setup test-setup
.PHONY: check-macos test-gate test-nightly test-short test-failover test-dashboard test-dashboard-long test-new-seeds test-computing test-long test-slow
.PHONY: test-smoke test-docs test-recipes test-real-clock test-waiting test-portable test-binaries program optimized
# Prerequisites run in their order. Cargo uses all cores by itself.
.NOTPARALLEL:

# .ci/setup installs cargo-deny, cargo-nextest and mdBook into target/tools. The tests of power cuts need programs from sbin.
export PATH := $(CURDIR)/target/tools/bin:$(PATH):/usr/sbin:/sbin:/usr/local/go/bin

ifdef SEED_BASE
export PROPTEST_RNG_SEED := $(SEED_BASE)
endif

# Sizes of the long runs. The test suites use their own, smaller ones.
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
# `make test-all` and CI need the optimized build anyway, and use it for everything, which saves a second build.
export TEST_PROFILE ?= dev
BUILD := --locked --profile $(TEST_PROFILE)
BUILT := $(abspath $(or $(CARGO_TARGET_DIR),target))
PROGRAM := "$(BUILT)/debug/campanile"

# $(call timed,name,command) runs a command and records its duration.
timed = @mkdir -p target; SECONDS=0; echo "== $(1)"; $(2); \
	printf '%6d s  %s\n' "$$SECONDS" "$(1)" >> $(TIMES)

help:
	@sed -n '3,/^$$/s/^# *//p' Makefile

demo: program
	@$(PROGRAM) demo

# `--examples` gives the dependencies the features that they have in the tests, so `make test` builds none of them again.
program: demo-setup ui
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --locked --bin campanile --examples

# The program embeds the dashboard. Without npm, the other targets continue and the program has none; with CI=true, that is
# an error.
UI := node/ui/dist/index.html
HAS_NODE := command -v npm >/dev/null && node -e 'const [a, b] = process.versions.node.split("."); process.exit(+(a * 1000 + +b < 20019))'

# It also embeds the manual, if mdBook is installed. `make manual` installs it.
MANUAL := node/ui/dist/docs/index.html

ui: $(UI) $(MANUAL)

manual:
	@.ci/setup python3 mdbook
	@$(MAKE) $(MANUAL)

$(MANUAL): deploy/build-manual.py CHANGELOG.md $(wildcard deploy/*/README.md deploy/sdk/*/README.md) \
		$(shell find docs -type f ! -path 'docs/development/*')
	@if command -v mdbook >/dev/null; then echo "Building the manual ..."; MDBOOK_LOG=warn deploy/build-manual.py $(@D); fi

$(UI): $(shell find node/ui -maxdepth 1 -type f; find node/ui/src -type f ! -name schema.ts) node/tests/openapi.json
	@if $(HAS_NODE); then \
		echo "Building the dashboard ..."; cd node/ui; \
		[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit --no-fund --loglevel=error; \
		npm run --silent build; \
	else \
		echo "npm is missing or too old, so the dashboard is not built. Install Node.js 20.19 or newer, then run: make ui"; \
		[ "$(MAKECMDGOALS)" != ui ] && [ "$${CI:-}" != true ]; \
	fi

check: tools
	$(call timed,format,$(CARGO) fmt --all --check)
	$(call timed,scripts and dashboard,.ci/lint)
	$(call timed,source tree,$(CARGO) test -p campanile-lints --lib $(BUILD) --quiet)
	$(call timed,lints,$(CARGO) clippy --workspace --all-targets $(BUILD) -- -D warnings; \
		$(CARGO) clippy --workspace --test process_tests $(BUILD) -- -D warnings)
	$(call timed,docs,RUSTDOCFLAGS="-D warnings" $(CARGO) doc --workspace --no-deps $(BUILD) --quiet)
	$(call timed,licences and bans,if $(CARGO) deny --version >/dev/null 2>&1; \
		then $(CARGO) deny --locked check bans licenses sources; \
		else echo "cargo-deny is not installed: licences and bans are NOT checked; run: .ci/setup cargo-deny"; \
		[ "$${CI:-}" != true ]; fi)

check-macos:
	.ci/check-macos

fix: tools
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) clippy --workspace --test process_tests --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all

HAS_BROWSER := [ -f $(UI) ] && command -v chromium >/dev/null

# WITH="check sdks" runs these targets afterwards.
test: demo-setup ui
	@.ci/quick-tests $(T)
	@$(if $(WITH),$(MAKE) $(WITH) WITH=)

test-all:
	@FULL_SUITE=1 $(MAKE) test TEST_PROFILE=optimized WITH=
ifneq ($(T),)
	@$(MAKE) test-binaries
	@.ci/steps "test-short test-failover test-computing test-long test-slow test-real-clock test-waiting"
else
	@$(MAKE) test-gate WITH=
	@$(MAKE) test-nightly
endif

# In both parts, two lanes compute first. Then the steps with real clocks have the machine to themselves.
#
# What every commit must pass, in addition to `test`. Its seeds are fixed. WITH=check adds the linters.
test-gate: test-binaries
	@.ci/steps test-short $(if $(WITH),"$(WITH)") --then "test-failover test-dashboard test-recipes sdks"

# All other tests, with new seeds. SEED_BASE repeats those of an earlier run.
test-nightly: test-binaries
	@export SEED_BASE=$${SEED_BASE:-$$(date +%s)}; \
	echo "SEED_BASE=$$SEED_BASE repeats the seeds of this run"; \
	SHORT=1 .ci/steps "test-long test-docs test-publishing" "test-computing test-slow test-smoke" \
		--then "test-new-seeds test-real-clock test-waiting test-dashboard-long adapters test-portable"

test-binaries: test-setup optimized
	@$(CARGO) test --locked --profile optimized $(SUITES) --no-run

# .config/nextest.toml divides the tests among the steps.
NEXTEST := $(CARGO) nextest run --locked --cargo-profile optimized $(if $(T),--no-tests pass $(T))
IGNORED := $(NEXTEST) --tests --run-ignored only
SUITES  := --workspace --exclude campanile-lints --lib --test '*'
ALL     := LONG=1 $(NEXTEST) $(SUITES) --run-ignored all

# The example is the driver of the Rust SDK for the conformance suite.
optimized: demo-setup ui
	@$(CARGO) build --locked --profile optimized --workspace --bin campanile --example driver

# `-p` leaves out the features that only test dependencies turn on. The profile `dev` builds fastest.
test-smoke: demo-setup ui
	$(call timed,binary without test dependencies,$(CARGO) build --locked -p campanile --bin campanile; \
		CAMPANILE_BINARY=$(PROGRAM) python3 -B deploy/tests/smoke.py)

test-short: test-setup ui
	$(call timed,short simulation and released logs,$(ALL) --profile short)

test-failover: test-setup ui
	$(call timed,failovers of real processes,$(ALL) --profile failover)

test-new-seeds: test-setup ui
	$(call timed,quick suite with new seeds,FULL_SUITE=1 TEST_PROFILE=optimized .ci/quick-tests)

test-computing: test-setup ui
	$(call timed,tests that compute,$(ALL) --profile computing)

test-long: test-setup ui
	$(call timed,long tests,$(ALL) --profile long)

test-waiting: test-setup ui
	$(call timed,other faults of real processes,$(ALL) --profile waiting)

test-slow: test-setup ui
	$(call timed,slow tests,$(IGNORED) --profile slow)

test-real-clock: test-setup ui
	$(call timed,tests with real clocks,$(IGNORED) --profile real-clock)

# It replaces target/optimized/campanile, so it cannot run beside other tests.
test-portable: test-setup ui
	$(call timed,portable worker,$(NEXTEST) --test process_tests --features campanile/portable --profile portable)

test-docs:
	$(call timed,examples in comments,$(CARGO) test --doc --locked --profile optimized --quiet)

test-dashboard test-recipes sdks adapters spring screenshots: export CAMPANILE_BINARY ?= $(BUILT)/optimized/campanile

test-dashboard: test-setup optimized
	$(call timed,dashboard,if $(HAS_BROWSER); \
		then CHROMIUM=$${CHROMIUM:-$$(command -v chromium)} node --test --test-concurrency=1 --test-reporter=spec node/ui/test/*.test.js; \
		else echo "npm or Chromium is not installed: the dashboard is NOT tested"; [ "$${CI:-}" != true ]; fi)

# Also every theme, width and kind of token, and many more random forms.
test-dashboard-long:
	@LONG=1 SEED=$${SEED:-$${SEED_BASE:-$$(date +%s)}} $(MAKE) test-dashboard

test-recipes: optimized
	@.ci/setup python3 jq
	$(call timed,recipes of the manual,for test in recipes pipeline alert_signature; do python3 -B cluster-tests/manual/test_$$test.py || exit; done)

# With CI=true, a missing language is an error.
sdks: export CAMPANILE_RUST_DRIVER ?= $(BUILT)/optimized/examples/driver
sdks: optimized
	$(call timed,SDKs,deploy/sdk/check.sh)

adapters: optimized
	@.ci/setup python3 venv node npm redis-server initdb
	$(call timed,Celery,deploy/sdk/python/tests/adapters.sh)
	$(call timed,NestJS,deploy/sdk/typescript/test/adapters.sh)
	@$(MAKE) spring

spring: optimized
	@.ci/setup python3 venv javac mvn
	$(call timed,Spring Boot,deploy/sdk/spring/test.sh)

compat:
	$(call timed,compatibility,cluster-tests/compat/run.sh)

# BINARY names an existing static binary. Without it, one is built with the profile `dist`, which is slow.
dist:
	@.ci/setup javac mvn
	deploy/build-dist.sh $(BINARY)

test-deploy: ui
	@.ci/setup javac mvn
	$(call timed,deployment files,deploy/test.sh $(BINARY))

test-publishing:
	@.ci/setup python3 git go dash curl wget shasum
	$(call timed,install.sh,python3 -B deploy/tests/install_script.py)
	$(call timed,address of the repository,python3 -B deploy/tests/address.py)

# The archive is at keycloak.org, and in Maven Central as org.keycloak:keycloak-quarkus-dist.
test-keycloak: test-setup program
	@[ -x "$(KEYCLOAK)/bin/kc.sh" ] || { echo "error: name an unpacked Keycloak: make test-keycloak KEYCLOAK=/path" >&2; exit 2; }
	KEYCLOAK="$(abspath $(KEYCLOAK))" node --test --test-reporter=spec node/ui/test/sign-in.test.js

screenshots: test-setup optimized
	node node/ui/test/screenshots/take.js

# BINARY names an existing binary, such as that of deploy/build-release.sh. Without it, a plain release build is measured.
bench: export CAMPANILE_BINARY = $(abspath $(or $(BINARY),target/release/campanile))
bench: ui
	@echo "Building the release binaries (some minutes the first time) ..."
	@$(if $(BINARY),,$(CARGO) build --release --locked -p campanile --bin campanile)
	@$(CARGO) build --release --locked -p campanile-cluster-tests --bin bench
	target/release/bench
	@if $(HAS_BROWSER); then node node/ui/test/speed.js; fi

# LOADS="burst million" runs only these, and CLIENTS=Go,Python only with those.
# LOADS="teams ten-million schedules report" needs no NATS, and 10 GB of memory.
bench-peers:
	@[ -n "$(NATS)$(LOADS)" ] || { echo "error: name the peer: make bench-peers NATS=/path/to/nats-server" >&2; exit 2; }
	@$(if $(BINARY),,echo "Building the release binary (some minutes the first time) ..."; \
		$(CARGO) build --release --locked -p campanile --bin campanile)
	@python3 -m venv target/peers-python
	@target/peers-python/bin/pip install --quiet --requirement cluster-tests/peers/drivers/requirements.txt
	@npm --silent --prefix cluster-tests/peers/drivers ci
	@npm --silent --prefix deploy/sdk/typescript ci && npm --silent --prefix deploy/sdk/typescript run build
	PYTHONPATH=$(abspath deploy/sdk/python/src) go -C cluster-tests/peers run . $(if $(CLIENTS),-clients $(CLIENTS)) \
		-campanile "$(abspath $(or $(BINARY),target/release/campanile))" -nats "$(abspath $(NATS))" $(LOADS)

# Installs the starter into the local Maven repository. ROWS="cron Campanile" measures only the rows with all these words.
bench-spring:
	@.ci/setup python3 javac mvn initdb
	@$(if $(BINARY),,echo "Building the release binary (some minutes the first time) ..."; \
		$(CARGO) build --release --locked -p campanile --bin campanile)
	@mvn --batch-mode --quiet --file deploy/sdk/spring install -DskipTests
	@mvn --batch-mode --quiet --file cluster-tests/spring-peers clean package \
		-Dcampanile.version=$$(sed -n 's|^  <version>\(.*\)</version>|\1|p' deploy/sdk/spring/pom.xml)
	CAMPANILE_BINARY=$(abspath $(or $(BINARY),target/release/campanile)) PYTHONPATH=deploy/tests \
		python3 -B cluster-tests/spring-peers/run.py $(ROWS)

# DIMENSIONS="workers bursts" measures only these. cluster-tests/growth/sites.py has the names.
growth: test-setup ui
	@$(if $(BINARY),,$(CARGO) build --release --locked -p campanile --bin campanile)
	CAMPANILE_BINARY=$(abspath $(or $(BINARY),target/release/campanile)) PYTHONPATH=deploy/tests \
		python3 -B cluster-tests/growth/run.py $(DIMENSIONS)

bench-report:
	@for runs in 1000000 10000000; do echo "$$runs runs in a week"; \
		$(CARGO) run --release --locked --quiet -p campanile-sim --bin report-speed $$runs; done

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
	@SAME_SEEDS=10 $(CARGO) test --locked --quiet --profile optimized $(DETERMINISM) > target/determinism-debug.txt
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

# Each bug must violate the invariant that cluster-tests/sim/src/mutants.rs expects of it.
mutants:
	@MUTANT="$(or $(MUTANTS),all)" SEEDS=$(SEEDS) MINUTES=$(or $(MINUTES),3) $(CARGO) run --release --locked $(SIM) --features mutants
	$(if $(filter all,$(MUTANTS)),$(CARGO) test --release --locked -p campanile-core --features mutants --test core_tests known_bugs -- --nocapture)

newcomer: program
	@cluster-tests/newcomer/run.sh $(PROGRAM)

operate:
	@echo "Building Campanile (some minutes the first time) ..."
	@$(CARGO) build --release --locked -p campanile --bin campanile
	@cluster-tests/operate/run.py target/release/campanile

fuzz-api: program
	@cluster-tests/fuzz-api.sh $(PROGRAM)

crash-tests:
	KILLS=$(KILLS) CUTS=$(CUTS) $(CARGO) test --locked --profile optimized --test storage_tests log_faults:: -- --include-ignored --nocapture
	KILLS=$(KILLS) $(CARGO) test --locked --profile optimized --workspace --test cluster_tests -- cluster::at_most_once cluster::kills --nocapture

# SCENARIOS="delay stop" runs those whose names begin so. The scenarios with wrong disks need no namespaces, and are also
# part of `make test-all`.
network-faults: ui
	@.ci/setup cc ip
	@$(CARGO) build --locked --profile optimized --workspace --bin campanile --example driver --example network-faults
	CAMPANILE_BINARY=$(abspath $(or $(BINARY),target/optimized/campanile)) target/optimized/examples/network-faults $(SCENARIOS)
	$(if $(SCENARIOS),,$(CARGO) test --locked --quiet --profile optimized --workspace --test cluster_tests cluster::wrong_disks)

# The failover matrix of docs/operations/failover.md. SCENARIOS=jobs-suspend runs one row.
failover: export CAMPANILE_RUST_DRIVER ?= $(BUILT)/optimized/examples/driver
failover:
	@.ci/setup python3 venv node npm go redis-server haproxy nginx
	@python3 -m venv target/sdk-python-adapters
	@cd deploy/sdk/python; ../../../target/sdk-python-adapters/bin/pip install --quiet --disable-pip-version-check \
		--editable '.[celery]' --requirement tests/adapters/requirements.txt
	@cd deploy/sdk/typescript; [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci; npm run --silent build
	@go -C deploy/sdk/go build -o "$(CURDIR)/target/go-driver" ./internal/driver
	@JOBS=1 $(MAKE) network-faults SCENARIOS="$(or $(SCENARIOS),jobs-)"

# Known vulnerabilities. Not part of `check`, because it downloads the advisory database.
audit:
	$(CARGO) deny --locked check advisories

demo-setup:
	@.ci/setup cc node npm ps

test-setup:
	@.ci/setup cc node npm chromium python3 venv go javac mvn ps xz ssh-keygen systemd-analyze mkfs.ext4 losetup cargo-nextest mdbook

tools:
	@$(CARGO) fmt --version >/dev/null 2>&1 || rustup component add rustfmt
	@$(CARGO) clippy --version >/dev/null 2>&1 || rustup component add clippy
