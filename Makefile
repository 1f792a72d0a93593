# Everyday targets. The rest are in tools/make, and `make help-all` lists them.

# The version of this source tree. A test compares it with the clients, the chart and the docs.
RELEASE := 0.3.0

include tools/make/common.mk
include tools/make/test.mk tools/make/sim.mk tools/make/tla.mk tools/make/lint.mk
include tools/make/bench.mk tools/make/release.mk

.PHONY: run demo build test ci nightly release-check sim sim-demo chaos tla fmt lint generate docs clean help help-all

##@ Build and run

run: service ## start a local cluster (NODES=3, DATA=./data); Ctrl-C stops it
	@exec $(BIN)/lockstepd dev --data '$(DATA)' --nodes $(NODES)

demo: service ## generate sample traffic on that cluster
	@exec $(BIN)/lockstep demo --data '$(DATA)'

build: service simulator ## build lockstepd, lockstep and lockstep-sim into bin/

##@ Test tiers (SKIP=part,part leaves parts out)

# Each part is a make target, followed by its time limit. The limits stop a hung part, and leave
# enough time for an empty build cache on two cores. `make help-all` describes the parts.

TEST_PARTS := unit-short:20m smoke:10m
test: tier ## unit and smoke tests (RUN=regexp); needs only Go, make and git
	@$(TIER) $(if $(RUN),selected:20m,$(TEST_PARTS))

ci: export CI := true
ci: tier ## the checks for every merge (setup: .ci/install ci)
	@$(TIER) $(TEST_PARTS) unit-tools:15m e2e-short:10m generate-check:10m ui-check:5m docs:5m lint:20m \
	  client-lint:5m properties:5m e2e-ci:10m client-api:10m java-ci:10m conformance-ci:15m sim-ci:20m wasip1:5m tla-ci:5m

nightly: export CI := true
nightly: export STRICT := 1
nightly: export SHARD ?= $(shell date -u +%u)/7
nightly: tier ## slow tests and random searches (as root; setup: .ci/install nightly)
	@$(TIER) plans:20m sim-replay:10m unit:25m race:25m e2e:50m redis-clients:10m chaos-plans:10m \
	  java-test:10m conformance:30m mutants:20m mutants-operator:15m sim-demo:15m hunt:25m hunt-properties:5m fuzz:15m \
	  stress:25m

release-check: export STRICT := 1
release-check: tier ## packaging, Docker, Kubernetes, browser, all of TLA+, all mutants; takes hours
	@$(TIER) quickstart:40m install-check:40m upgrade:20m package:20m docker:40m dist-check:90m windows:10m kubernetes:40m \
	  browser:20m alerts:20m tla:60m tla-trace:60m mutants:90m mutants-tla:20m mutants-chaos:20m mutants-clients:20m \
	  reaches:30m sim-coverage:4h wazero:20m race-all:60m cover:10m fuzz:60m

##@ Verify

sim: sim-build-notice simulator guest ## simulate clusters under faults for two minutes (SEED=n replays, SEEDS=n runs more)
	@$(SIM) $(SIM_COMMAND) --timeline $(BIN)/timeline.html $(if $(TIME),--time $(TIME)) $(if $(TRANSPORT),--transport $(TRANSPORT)) $(SIM_ARGS)

sim-demo: sim-build-notice simulator mutant-guest ## plant a bug, catch it, shrink the failure and write its timeline
	@$(SIM) demo

chaos: simulator chaos-node ## inject faults into real processes (TIME=1m, SEED=n)
	@$(SIM) chaos --time $(or $(TIME),1m) $(if $(SEED),--seed $(SEED)) $(CHAOS_ARGS)

tla: tla-checker ## model-check the TLA+ specifications (RUN=Module); needs Node.js
	@node tla/run.mjs $(TLA_MODULE)

##@ Maintain

fmt: $(LINTER) $(BUF) ## format Go and protobuf
	$(LINTER) fmt ./...
	$(BUF) format -w

lint: tidy-check proto-lint $(LINTER) ## run the linters
	$(LINTER) run --allow-parallel-runners ./...

generate: $(BUF) ## regenerate code after changing a .proto file or an engine command
	$(BUF) generate
	$(GO) run ./tools/generate

docs: export LOCKSTEP_CLI_PAGES := $(abspath $(BIN))/cli-pages
docs: ## build the documentation site into bin/site, and check its links; needs MkDocs Material
	@rm -rf '$(LOCKSTEP_CLI_PAGES)' && mkdir -p '$(LOCKSTEP_CLI_PAGES)'
	$(GO) test -count=1 -vet=off -run '^TestSitePages$$' ./cmd/lockstep ./cmd/lockstepd
	mkdocs build --site-dir '$(abspath $(BIN))/site'
	@echo 'To browse and search the site, run: mkdocs serve'

clean: ## remove bin/; keeps the cluster data
	rm -rf $(BIN)

help:
	@$(HELP) Makefile

help-all: ## also list the specialist targets
	@$(HELP) $(MAKEFILE_LIST)
