# latchd: `make` alone prints what there is.

SHELL := /bin/bash
# Only `make quick` sets it. From the environment it would reduce the other targets to the pure core.
unexport LATCH_QUICK
.DEFAULT_GOAL := help

FORMAT := --configuration .swift-format
SWIFT_FILES = find Package.swift Sources Tests -name '*.swift' -not -path '*/Generated/*'
# Without the last packages some tests run on loopback, and say so.
SETUP_ALL := .ci/setup clients && .ci/setup java && .ci/setup etcd-short && { .ci/setup lan-short || true; }
# With a folder after it, this runs all system tests there.
FULL := Tests/System/pytest --full -v Tests/System
# The first call makes the virtual environment, as the user.
AS_ROOT = Tests/System/pytest --version >/dev/null; [ "$$(id -u)" -eq 0 ] || sudo="sudo -E"; $$sudo env "PATH=$$PATH:/usr/sbin"

# Settings of single targets, for example `make sim SEED=42`.
BENCH ?=
SEED ?=
SEEDS ?= 20000
MINUTES ?= 10
RELEASED ?=
RELEASES := f88f290 25dce99e 8e0d2f68 8c1ef503 fdc18cf7
FROM ?= $(if $(RELEASED),$(lastword $(RELEASES)),$(RELEASES))
ETCD ?=
LAN ?=
TEST_FLAGS ?=
# `second` leaves out what `make test` runs.
TIER := all

.PHONY: package examples site help setup build release test verify lint fix demo bench sim soak mutants chaos fuzz proto up down containers service clean
.PHONY: upgrade clients jdks etcd dist fresh lan model quick test-all sanitizers age api release-check

##@ Every day

demo: setup ## Three real nodes, three participants, two kill -9: who holds the latch?
	@.ci/build --product latchd
	@.ci/build --product latchctl
	@Tests/Tools/Demo/demo.sh .build/debug

quick: .build/core/Package.swift ## Build and test only the pure core: Raft and the state machine; ONLY=PauseTests selects
	@LATCH_QUICK=1 .ci/test quick --package-path $(<D) --scratch-path .build/quick

# The pure core has fewer dependencies, so it needs a Package.resolved of its own.
.build/core/Package.swift:
	@mkdir -p $(@D) && ln -sf ../../Sources ../../Tests ../../Package.swift $(@D)

test: setup ## The unit tests, real failovers, Atomix and the README; ONLY=PauseTests selects any test
	@.ci/setup python
	@.ci/test first $(TEST_FLAGS)

test-all: setup ## Also all other tests with real nodes and all libraries, in their short forms
	@$(SETUP_ALL)
	@.ci/test $(TIER) $(TEST_FLAGS)

verify: setup lint ## The gate: linters, no warnings, long tests, 10,000 seeds, the model, the budget; edits nothing
	@$(SETUP_ALL)
	@.ci/setup verify
	@.ci/setup counts
	@.ci/setup model
	@LATCH_LONG=1 .ci/test verify $(TEST_FLAGS)

fix: ## Format the sources: the only target that edits them
	@$(SWIFT_FILES) -print0 | xargs -0 swift format format --in-place $(FORMAT)

##@ Build and run

setup: ## Install the system packages that are missing (Debian, Ubuntu)
	@.ci/setup

build: setup ## Build everything without optimisation: .build/debug
	@.ci/build $(TEST_FLAGS)

release: setup ## Build latchd and latchctl for use: .build/release
	@.ci/build -c release --product latchd
	@.ci/build -c release --product latchctl

package: release ## Build a Debian package: .build/package
	@.ci/setup package
	Packaging/build-deb .build/release

dist: release ## Build all files of a release: .build/dist
	@.ci/setup dist
	Packaging/build-dist .build/release

proto: setup ## Generate the code of the .proto files
	Clients/python/generate
	Sources/LatchAPI/Protos/generate
	Clients/go/generate

up: ## Start three nodes in containers, or upgrade them one after the other
	@.ci/compose up

down: ## Stop the containers; their data stays in volumes
	@.ci/compose down

clean: ## Remove what was built
	rm -rf .build $(RELEASES:%=.build-%) .build-released .build-api .build-lint-conda .build-lint .build-go .build-java .build-jdks .build-containers Clients/java/target

help: ## Print this list
	@awk -F ':.*## ' '/^##@ / { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-10s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Single checks

lint: ## Run the linters only: Swift, Python, Go, Java and shell
	@.ci/setup lint
	@.ci/lint

model: ## Check the formal model of late renewals with spin
	@.ci/setup model
	Tests/Tools/Model/check.py

sim: setup ## Simulate: SEED=42 tells one seed's story, SEEDS=20000 runs that many
	@.ci/build -c release --product latchsim
	.build/release/latchsim $(if $(SEED),--seed $(SEED),--seeds $(SEEDS) --threads 2 --marks)

soak: setup ## Simulate new seeds for MINUTES=10
	@.ci/soak $(MINUTES)

fuzz: setup ## Coverage-guided fuzzing of every decoder for MINUTES=10 together
	Tests/Tools/Fuzz/fuzz $(MINUTES)

mutants: setup ## Prove the tests: every deliberate bug must be noticed
	python3 Tests/Tools/Mutants/mutants.py
	@.ci/setup clients
	@.ci/setup java
	python3 Tests/Tools/Mutants/clients.py

bench: release ## Lock cycles beside etcd, ZooKeeper and the last release; BENCH='cycles --seconds 1' selects
	@.ci/setup bench
	@$(if $(RELEASED),,.ci/build-released $(lastword $(RELEASES)) release latchcount)
	@.ci/build -c release --product latchbench
	@.ci/build -c release --product latchcount
	@.ci/build -c release --product latchworker
	@PYTHONPATH=Tests/System Tests/Tools/Bench/bench.py --bin .build/release --released $(or $(RELEASED),.build-$(lastword $(RELEASES))/release) $(BENCH)

##@ Long tests with real nodes

chaos: release ## Real nodes and clients, real faults, checked histories, for MINUTES=10; then 1,000 guarded events
	@.ci/setup chaos
	@.ci/build -c release --product latchchaos
	@.ci/build -c release --product latchworker
	.build/release/latchchaos --latchd .build/release/latchd --minutes $$(awk 'BEGIN { print $(MINUTES) * 0.7 }') --whole
	$(FULL)/faults/holders -s -k 'not ShortRound and not slow_programs' --bin=.build/release --round-minutes=$$(awk 'BEGIN { print $(MINUTES) * 0.3 }')

sanitizers: setup ## Real nodes with TLS and the Swift library under faults, with ThreadSanitizer and AddressSanitizer
	@$(SETUP_ALL)
	Tests/Tools/Sanitizers/sanitize thread
	Tests/Tools/Sanitizers/sanitize address

age: release ## One hour of real nodes and all libraries: memory, descriptors, threads and files must level off
	@.ci/build -c release --product latchworker
	@$(SETUP_ALL)
	$(FULL)/faults/test_age.py -s --bin=.build/release

lan: release ## Holders on a LAN whose machines fail, and the runbooks; LAN='-k runbooks' selects
	@.ci/build -c release --product latchworker
	@.ci/setup lan
	$(FULL)/faults/lan -s -m full --bin=.build/release $(LAN)

clients: build ## The libraries for Swift, Go, Python and Java in every scenario, with real nodes
	@.ci/setup clients
	LATCH_LONG=1 $(FULL)/clients/{scenarios,histories,python,go,java,testing}

JDKS ?= 21 25
jdks: build ## The Java library's tests on Java 21 and 25 from conda-forge
	@.ci/setup jdks $(JDKS)
	set -e; for version in $(JDKS); do \
		env -u LATCH_LONG "LATCH_JVM=$(CURDIR)/.build-jdks/$$version/bin/java" $(FULL)/clients/java/test_maven.py; \
	done

etcd: setup ## etcd's real clients against etcd and latchd; ETCD='-k failover' selects
	@.ci/build --product latchd
	@.ci/build --product latchctl
	@.ci/setup etcd
	$(FULL)/clients/etcd $(ETCD)

examples: release ## Run every example against a real cluster, and kill what they rely on
	@.ci/setup examples
	Examples/run-all .build/release/latchd .build/release/latchctl

site: release ## The page in a browser and the alerts in Prometheus, while nodes are killed
	@.ci/setup site
	$(FULL)/release/site --bin=.build/release

##@ Tests of a release

release-check: ## Every long target on this commit, in one table; resumes after an interruption (needs root)
	@.ci/release-check release verify api clients jdks etcd examples site chaos sanitizers age fuzz sim soak \
		service fresh upgrade containers lan bench mutants

api: setup ## Compare the public Swift API with that of the last release
	.ci/api

upgrade: release ## From each release to this tree and back, and its programs on today's libraries; FROM=25dce99e selects
	@.ci/setup upgrade
	@$(if $(RELEASED),,set -e; for commit in $(FROM); do .ci/build-released $$commit release; done)
	$(FULL)/release/upgrade --bin=.build/release --upgrade-from='$(FROM)' --upgrade-bin='$(RELEASED)'

fresh: dist ## From the files of make dist to a tested program, in an empty system and in a bare Debian (needs root)
	@.ci/setup fresh
	@$(AS_ROOT) $(FULL)/release/dist

service: package ## Install the package under a real systemd, and try every service (needs root)
	@.ci/setup service
	@$(AS_ROOT) $(FULL)/release/service

containers: ## Run the image, docker-compose.yml and the Helm chart, and break what they rely on (needs root); SEED=7 plays one day
	@.ci/setup containers
	@# Every fifth day begins on 0.4, which had the first chart.
	@$(if $(filter %0 %5,$(or $(SEED),5)),.ci/build-released $(word 4,$(RELEASES)) release)
	@$(if $(SEED),,.ci/build-released $(lastword $(RELEASES)) release)
	@$(AS_ROOT) $(FULL)/release/containers $(if $(SEED),-k RandomDays --days='$(SEED)')
