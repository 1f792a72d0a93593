# Lockstep: everything a developer does is a target here, and CI calls only these.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
# Each target uses all cores, and tests with real clocks must not compete with the others.
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

GO    ?= go
TOOL  := $(GO) tool -modfile=internal/tools/go.mod
BIN   := bin
DATA  ?= $(or $(LOCKSTEP_DATA),./data)
NODES ?= 3

# The version of this source. A test compares it with the clients, the chart and the docs.
RELEASE := 0.1.0
# A build from a commit after the tag of that release has a version such as 0.1.0-5-gabc.
VERSION ?= $(patsubst v%,%,$(shell git describe --tags --match v$(RELEASE) --dirty 2>/dev/null || echo $(RELEASE)))
LDFLAGS := -s -w -X lockstep/internal/version.version=$(VERSION)

# Binaries are built as `go test` builds, without -trimpath: the two share what the
# compiler made, and a fresh machine compiles everything once.
GO_BUILD := $(GO) build -ldflags '$(LDFLAGS)'

# The gate must give the same verdict for the same commit, so CI fixes the order of the tests and the cases of rapid.
# Elsewhere both are random, and a failure names its seed.
SEEDED = $(if $(CI),RAPID_SEED=1)
# A machine that compiles everything once sets NO_DWARF=-dwarf=false, and GOFLAGS to match, as .ci/run does. A large test that
# runs for a moment is not optimized, which saves a third of its compilation. It shares the standard library with the rest.
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false' -gcflags='std=$(NO_DWARF)'
# Large tools are not in internal/tools/go.mod, because they can be had ready-made: see their rule.
GO_SERIES := $(basename $(shell $(GO) env GOVERSION))
TOOLS := $(BIN)/tools/$(GO_SERIES)
BUF := $(TOOLS)/buf/1.66.0/bin/buf
LINTER := $(TOOLS)/golangci-lint/2.12.2/bin/golangci-lint
GORELEASER := $(TOOLS)/goreleaser/2.11.2/bin/goreleaser
HELM := $(TOOLS)/kubernetes-helm/4.2.0/bin/helm
# `make lint` does what `go test` would do with go vet.
GO_TEST = $(SEEDED) $(GO) test -json -vet=off -shuffle=$(if $(CI),1,on)
# gotestsum prints what `go test` writes into a pipe. Command skips then lists the skipped tests, and fails if no test ran.
# With STRICT=1 it also fails if a test lacked a program. gotestsum is built first, because `go test` fails if nobody reads the pipe.
REPORT = $(shell $(TOOL) -n gotestsum) --format pkgname --format-hide-empty-pkg --hide-summary skipped \
  --jsonfile $(BIN)/$@.json --raw-command -- cat && \
  $(GO) run ./internal/skips $(if $(STRICT),-strict) < $(BIN)/$@.json

# Compilers, linters and unit tests spend less time on collecting garbage, and take more memory. Nodes that run as processes do not.
build service guest native wasip1 release dist unit properties probes race race-ci cover alerts lint generate: export GOGC ?= 400

# Everything but the tests with real processes, which `make e2e` runs alone so
# that nothing else competes with their clocks.
UNIT_PACKAGES = $(call some,unit packages,$(shell $(GO) list ./... | grep -v '^lockstep/e2e'))
# These run the guest, which takes longer to compile than all other tests.
GUEST_PACKAGES = $(call some,tests with the guest,$(patsubst ./%/,lockstep/%,$(sort $(dir $(shell grep -rl --include='*_test.go' '"lockstep/sim/simtest"' .)))))

# What the simulator's guest will compile: no file and no socket may be reached.
WASIP1_PACKAGES = $(call some,packages for the guest,$(shell $(GO) list ./engine/... ./api/... ./transport/... ./nodes/... ./client/... | grep -v -e '^lockstep/nodes/disk'))

# What was looked for and not found must not pass for what was checked: `go test` without
# packages tests the root.
some = $(or $(strip $2),$(error found no $1))
PROBED_PACKAGES = $(call some,tests of probes,$(sort $(dir $(shell grep -rl --include='*_test.go' '^//go:build.*[^!]probes' .))))
FUZZED_PACKAGES = $(call some,fuzzers,$(sort $(dir $(shell grep -rl --include='*_test.go' '^func Fuzz' .))))
E2E = LOCKSTEP_E2E_BIN='$(abspath $(BIN))' $(GO_TEST) -count=1 -timeout 30m
CHOSEN = $(if $(RUN),-run '$(RUN)')

.PHONY: help
help: ## list the targets (this text)
	@awk 'BEGIN { FS = ":.*## " } \
	  /^##@ / { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z0-9-]+:.*## / { printf "  %-15s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))
	@printf '\nVariables: DATA=%s NODES=%s RUN=regexp COUNT=n TIME=duration SEED=n SEEDS=n\n' '$(DATA)' '$(NODES)'

##@ Use it

.PHONY: build
build: ## compile lockstepd, lockstep and lockstep-sim into bin/
	@mkdir -p $(BIN)
	$(GO_BUILD) -o $(BIN)/ ./cmd/lockstepd ./cmd/lockstep ./cmd/lockstep-sim

# The simulator would take as long again to compile.
.PHONY: service
service: ## compile lockstepd and lockstep alone
	@mkdir -p $(BIN)
	$(GO_BUILD) -o $(BIN)/ ./cmd/lockstepd ./cmd/lockstep

# Mutants are not in the project's files: test builds read changed copies of those.
MUTANTS := $(BIN)/mutants/overlay.json
.PHONY: woven
woven:
	@$(GO) run ./sim/mutants/weave --out $(dir $(MUTANTS))

# Nothing of the checkout is stamped into the guest, so that equal code is an equal
# guest, which is compiled to machine code once.
GUEST := $(BIN)/guest.wasm
GUEST_BUILD := GOOS=wasip1 GOARCH=wasm $(GO) build -modfile=sim/guest.mod -tags probes -overlay $(MUTANTS) -trimpath -buildvcs=false
.PHONY: guest
guest: woven ## compile the simulated world into bin/guest.wasm
	@mkdir -p $(BIN)
	$(GUEST_BUILD) -ldflags '-s -w' -o $(GUEST) ./sim/guest

# The same for this processor; see host.Native and sim/mutants/weave. The first build
# compiles the whole standard library.
NATIVE := $(BIN)/world.test
.PHONY: native
native: ## compile the simulated world for this processor: several times as fast, but no run is repeatable (lockstep-sim --native)
	@mkdir -p $(BIN) && rm -f $(NATIVE) # an old program must not pass for this one
	@$(GO) run ./sim/mutants/weave --out $(BIN)/native --runtime "$$($(GO) env GOROOT)"
	$(GO) test -c -vet=off -overlay $(BIN)/native/overlay.json -tags probes,wazero -o $(NATIVE) ./sim/program

.PHONY: run
run: service ## start a cluster on loopback in DATA (./data), NODES=3; Ctrl-C stops it
	@exec $(BIN)/lockstepd dev --data '$(DATA)' --nodes $(NODES)

.PHONY: demo
demo: service ## put a small demonstration load on the cluster of make run; Ctrl-C stops it
	@exec $(BIN)/lockstep demo --data '$(DATA)'

CLIENTS := $(BIN)/clients
.PHONY: wheel
wheel: ## pack the Python client into bin/clients (needs flit)
	@mkdir -p '$(CLIENTS)'; source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; \
	  cp -r LICENSE client/python/{README.md,pyproject.toml,lockstep} "$$source"; \
	  (cd "$$source" && FLIT_NO_NETWORK=1 flit build --format wheel); install -m 644 "$$source"/dist/*.whl '$(CLIENTS)'

TYPESCRIPT := client/typescript/node_modules/.package-lock.json
$(TYPESCRIPT): client/typescript/package.json client/typescript/package-lock.json
	cd client/typescript && npm ci --ignore-scripts --no-audit --no-fund
# The package has no script, so that installing it runs nothing.
.PHONY: npm
npm: $(TYPESCRIPT) ## compile the TypeScript client, and pack it into bin/clients
	cd client/typescript && npm run --silent build
	@mkdir -p '$(CLIENTS)'; source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; \
	  cp -r client/typescript/{LICENSE,README.md,package.json,dist} "$$source"; cd "$$source"; chmod -R u=rwX,go=rX .; \
	  npm pkg delete scripts devDependencies; npm pack --loglevel warn --pack-destination '$(abspath $(CLIENTS))'

##@ Check it

.PHONY: test
test: service ## before each commit: the quick unit and end-to-end tests; needs only Go, and lists what it skips
	@{ GOGC=400 $(GO_TEST) -short -timeout 10m $(CHOSEN) $(UNIT_PACKAGES) && $(E2E) -short $(CHOSEN) ./e2e/...; } | $(REPORT)

# docs/testing.md says what each part checks.
.PHONY: ci
ci: export CI := true
ci: test generate-check page-check lint properties e2e-ci race-ci wasip1 sim-ci plans mutants-ci tla-ci ## the gate: the same verdict for the same commit

.PHONY: nightly nightly-tests nightly-sim nightly-real
nightly: nightly-tests nightly-sim nightly-real ## all that is slow or statistical, or needs other programs (`.ci/install nightly`)
nightly-tests nightly-real: STRICT := 1
nightly-tests: unit race probes cover fuzz alerts mypy windows ## its first part: all tests within one process
nightly-sim: mutants reaches sim-nightly tla tla-trace ## its second part: the simulator and the specifications
nightly-real: e2e browser redis-clients chaos-nightly kubernetes package dist-check ## its third part: real processes, other languages and servers

.PHONY: properties
properties: ## the long property tests of the engine, against both of its models
	@$(GO_TEST) -timeout 10m -run '^TestProp' ./engine ./sim/modeltest | $(REPORT)

.PHONY: unit
unit: ## all unit, scenario and property tests (RUN=regexp chooses)
	@# The guest is compiled when the tests that need none have passed. One of its tests compiles a second host, which takes minutes at first.
	@{ $(GO_TEST) -timeout 5m $(CHOSEN) $(filter-out $(GUEST_PACKAGES),$(UNIT_PACKAGES)) && $(MAKE) guest >&2 && \
	  LOCKSTEP_GUEST='$(abspath $(GUEST))' $(GO_TEST) -timeout 15m $(CHOSEN) $(GUEST_PACKAGES) && \
	  $(GO_TEST) -tags wazero -timeout 5m $(CHOSEN) ./sim/host; } | $(REPORT)

.PHONY: probes
probes: ## the tests of test builds: coverage marks count, and unit tests catch the mutants that name one
	@$(GO_TEST) -tags probes -timeout 5m $(CHOSEN) $(PROBED_PACKAGES) | $(REPORT)
	@$(GO) run ./sim/mutants/weave --out $(dir $(MUTANTS)) --test

# Raft reads a member's address without the lock under which it changes it, when a member's disk becomes known
# (github.com/hashicorp/raft/issues/681). The detector reports that once in many runs, so these tests use a copy that takes
# the lock. Nothing depends on the value that is read: a member's name never changes.
RACE_RAFT := $(BIN)/race/raft
#
# The detector itself crashes if two processors run timers of one synctest bubble at once (go.dev/issue/78156). So each package gets
# one processor. The detector finds a race by the missing order of two accesses, which need not overlap.
#
# The detector finds races between goroutines. `make unit` has made the long random searches of a single goroutine, and has run
# other programs, into which the detector does not see: -short does less of the former, and leaves out the latter.
# These packages start no goroutine, and their tests take long under the detector.
SEQUENTIAL := internal/repotest internal/render internal/generate internal/skips sim/modeltest sim/picture tla
.PHONY: race race-ci
race: RACED = $(filter-out $(SEQUENTIAL:%=lockstep/%),$(UNIT_PACKAGES)) ## the unit tests under the race detector
race-ci: RACED = ./nodes/... ./client/... ./transport/... ./gateway/... ## the same for nodes, client, transport and gateway
race race-ci:
	@status=0; grep -nE '^\s*go [[:alpha:]]|\.Go\(|AfterFunc\(|\.Parallel\(\)' $(SEQUENTIAL:=/*.go) || status=$$?; \
	  [ $$status = 1 ] || { echo '!!! this is concurrent, or gone: take its package out of SEQUENTIAL'; exit 1; }
	@rm -rf $(BIN)/race && mkdir -p $(BIN)/race
	@cp -r --no-preserve=mode "$$($(GO) list -m -f '{{.Dir}}' github.com/hashicorp/raft)" $(RACE_RAFT)
	@GIT_CEILING_DIRECTORIES='$(abspath $(BIN)/race)' git -C $(RACE_RAFT) apply '$(abspath nodes/group/raftwire/race.patch)' # as if outside this checkout
	@grep -q 'id := s.peer.ID' $(RACE_RAFT)/replication.go
	@cp go.mod $(BIN)/race/go.mod && cp go.sum $(BIN)/race/go.sum
	@$(GO) mod edit -replace github.com/hashicorp/raft=./$(RACE_RAFT) $(BIN)/race/go.mod
	@$(GO_TEST) -short -race -cpu 1 -modfile $(BIN)/race/go.mod -timeout 15m $(CHOSEN) $(RACED) | $(REPORT)

# Debian 12 has no OpenTelemetry SDK for Python. Without micromamba, the test of its traces looks for one in python3.
OTEL_PYTHON := $(TOOLS)/opentelemetry/1.40.0/bin/python3
$(OTEL_PYTHON):
	@prefix='$(abspath $(@D)/..)'; version=$${prefix##*/}; rm -rf "$$prefix"; ! command -v micromamba > /dev/null || \
	  micromamba create --quiet --yes --prefix "$$prefix" --override-channels -c conda-forge \
	    "opentelemetry-sdk==$$version" "opentelemetry-exporter-otlp-proto-http==$$version"
e2e: export LOCKSTEP_E2E_OTEL_PYTHON := $(abspath $(OTEL_PYTHON))

.PHONY: e2e
e2e: service $(OTEL_PYTHON) $(HELM) ## real processes, real disks, QUIC: kills, stops, cuts (RUN=regexp chooses)
	@PATH="$$PATH:$(abspath $(dir $(HELM)))" $(E2E) $(CHOSEN) ./e2e/... | $(REPORT)

.PHONY: e2e-ci
e2e-ci: STRICT := 1
e2e-ci: service ## the gate's share of them: curl and Python, killed leaders, an upgrade, the command line
	@$(E2E) -run 'Readme|ServesHTTP|Curl|LeaderKilled|Upgrade|CommandLine$$' -skip '/docs' ./e2e | $(REPORT)

.PHONY: languages
languages: service ## run all programs of docs/languages.md, also Rust and C#, which e2e leaves out (needs cargo and dotnet)
	@LOCKSTEP_E2E_ALL_LANGUAGES=1 $(E2E) -run '^TestExamplesOfEveryLanguage$$' ./e2e | $(REPORT)

# A module of its own: no library for Redis gets into the product's.
FAILOVER := internal/tools/failover
REDLOCK := $(FAILOVER)/node_modules/.package-lock.json
$(REDLOCK): $(FAILOVER)/package.json $(FAILOVER)/package-lock.json
	cd $(FAILOVER) && npm ci --no-audit --no-fund
redis-clients redis-failover: export LOCKSTEP_E2E_BIN := $(abspath $(BIN))

.PHONY: redis-clients
redis-clients: service $(REDLOCK) ## libraries for Redis count under locks while nodes fail, and lose nothing (needs python3-redis)
	@cd $(FAILOVER) && $(GO_TEST) -count=1 -parallel 3 -short | (cd $(CURDIR) && $(REPORT))

.PHONY: redis-failover
redis-failover: service $(REDLOCK) ## the same beside Redis with Sentinel, as a table; each fault COUNT times (needs redis-server)
	@cd $(FAILOVER) && $(GO) test -vet=off -count=1 -parallel 2 -timeout 2h -run UnderLocks -runs $(COUNT)

# Debian has no packages of these. Without micromamba, they must be in the PATH.
KUBERNETES := $(TOOLS)/kubernetes/1.34.3
$(KUBERNETES)/bin/kube-apiserver:
	@rm -rf '$(KUBERNETES)'; ! command -v micromamba > /dev/null || \
	  micromamba create --quiet --yes --prefix '$(abspath $(KUBERNETES))' --override-channels -c conda-forge \
	    kubernetes-{server,client}==$(notdir $(KUBERNETES)) etcd==3.4.16 coredns==1.8.4 kubernetes-helm==4.2.0

.PHONY: kubernetes
kubernetes: export LOCKSTEP_E2E_KUBERNETES := $(abspath $(BIN))/kubernetes
kubernetes: service $(KUBERNETES)/bin/kube-apiserver ## the Helm chart on a real control plane, with locks held (as root; RUN=Chart/drain)
	@PATH='$(abspath $(KUBERNETES))/bin':$$PATH; rm -rf "$$LOCKSTEP_E2E_KUBERNETES"; \
	  hash kube-{apiserver,controller-manager,scheduler,proxy} kubectl etcd coredns helm || \
	    { echo 'SKIPPED: the tests of the chart need these programs, or micromamba to fetch them'; exit; }; \
	  $(E2E) -parallel 3 -exec '$(abspath e2e/kubernetes/testdata/control-plane.sh)' $(CHOSEN) ./e2e/kubernetes | $(REPORT)

# With the guest's flags, so that it compiles little that the guest has not.
.PHONY: wasip1
wasip1: woven ## everything the simulator runs compiles without files and sockets
	$(GUEST_BUILD) $(WASIP1_PACKAGES)

.PHONY: alerts
alerts: ## the alert rules fire for what they describe, and the dashboard asks for metrics that exist
	@cd internal/tools/alerts && $(GO_TEST) $(UNOPTIMIZED) -count=1 ./... | (cd $(CURDIR) && $(REPORT))

COVERED := ./engine/...
.PHONY: cover
cover: ## line coverage; fails when the engine is below 90 %
	@mkdir -p $(BIN)
	$(GO) test -vet=off -count=1 -coverprofile=$(BIN)/engine.cover -coverpkg=$(COVERED) $(CHOSEN) $(COVERED)
	@$(GO) tool cover -func=$(BIN)/engine.cover | awk '/^total:/ { share = $$3 + 0 } \
	  END { printf "engine coverage: %.1f %% of statements (at least 90 %%)\n", share; exit share < 90 }'

FUZZTIME ?= $(or $(TIME),10s)
# Go's fuzzer may call its own deadline a failure (golang/go#75804, mended in Go 1.27):
# such a run, which names no failing input, has shown nothing and is done once more.
# Fuzzers that start a cluster would spend all their time on shrinking the first input that reaches new code.
.PHONY: fuzz
fuzz: ## each fuzzer for TIME (10s; RUN=regexp chooses)
	@mkdir -p $(BIN)
	@fuzz() { $(GO) test -vet=off -run '^$$' -fuzz "^$$2\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x "$$1" 2>&1 | tee $(BIN)/fuzz.txt; }; \
	raced() { grep -q 'context deadline exceeded' $(BIN)/fuzz.txt && ! grep -q 'Failing input' $(BIN)/fuzz.txt; }; \
	for package in $(FUZZED_PACKAGES); do \
	  for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' "$$package"*_test.go | grep -E '$(RUN)'); do \
	    echo "--- $$package $$target"; \
	    fuzz "$$package" "$$target" || { raced && fuzz "$$package" "$$target"; } || exit 1; \
	    grep -q '^fuzz: elapsed' $(BIN)/fuzz.txt || { echo "!!! $$target did not fuzz"; exit 1; }; \
	  done; \
	done

##@ Simulate it

SIM := $(BIN)/lockstep-sim
SEEDS ?= 20
# How the runs are drawn, and what is done about failures: see lockstep-sim --help.
SIM_ARGS ?=
OVER = $(if $(TRANSPORT),--transport $(TRANSPORT))
ONE_OR_MANY = $(if $(SEED),run --seed $(SEED),swarm --seeds $(SEEDS)) $(if $(TIME),--time $(TIME)) $(OVER) $(SIM_ARGS)

.PHONY: sim
sim: build guest ## play 20 random seeds under faults (SEED=n replays one, SEEDS=n, TIME=virtual duration, TRANSPORT=quic)
	@$(SIM) $(ONE_OR_MANY)

# Fuzzers and property tests draw at random, too: the gate plays what they found before.
.PHONY: hunt
hunt: build guest ## fresh seeds for TIME (10m), then each fuzzer, those of requests for TIME: a failure becomes a plan to keep
	@$(MAKE) native || echo 'the native simulator does not build: playing in the guest, which is slower'
	@$(SIM) hunt --time $(or $(TIME),10m) $(SIM_ARGS)
	@$(MAKE) fuzz FUZZTIME=20s
	@$(MAKE) fuzz FUZZTIME=$(or $(TIME),10m) RUN=FuzzRequests

# Each run has about 2,450 holds.
.PHONY: holds
holds: build native ## 100,000 holds with all clocks at the bound: no validity overlap; at twice the bound some do, and fences refuse
	@$(SIM) swarm --native $(NATIVE) --scene rates-at-bound --from 1 --seeds 42 --again 0 --no-shrink $(SIM_ARGS)
	@$(SIM) swarm --native $(NATIVE) --scene rates-beyond --from 1 --seeds 4 --again 0 --no-shrink $(SIM_ARGS)

.PHONY: mutants
mutants: build native ## an oracle must catch each mutant within 300 attempts (RUN=regexp chooses, TRANSPORT=tcp, quic or auto)
	@$(SIM) mutants --native $(NATIVE) $(if $(RUN),--run '$(RUN)') $(OVER) $(SIM_ARGS)

.PHONY: mutation
mutation: build ## how many mechanical changes do the simulator and the unit tests notice? (SAMPLE=50, SEED=n, TIME, RUN=regexp chooses)
	@exec $(SIM) mutation $(if $(SAMPLE),--sample $(SAMPLE)) $(if $(SEED),--seed $(SEED)) $(if $(TIME),--time $(TIME)) \
	  $(if $(RUN),--run '$(RUN)') $(SIM_ARGS)

.PHONY: mutants-ci
mutants-ci: build guest ## each oracle catches a mutant that all others miss, within 16 schedules of a written plan
	@$(SIM) plans --claims sim/testdata/oracles $(SIM_ARGS)

.PHONY: plans
plans: build guest ## run the written plans once, without mutants: each must pass
	@$(SIM) plans $(SIM_ARGS)

.PHONY: reaches
reaches: build guest ## written plans reach their coverage marks and catch their mutants, within 16 schedules
	@$(SIM) plans --claims $(SIM_ARGS)

.PHONY: admit
admit: build guest ## check a new plan: each of its claims must hold in 10 of 20 schedules (FILE=my.plan)
	@$(SIM) plans --admit $(FILE) $(SIM_ARGS)

.PHONY: history
history: build ## judge a stored history and draw it: FILE=run.jsonl (PAGE=run.html)
	@if [ -z '$(FILE)' ]; then echo 'which history? make history FILE=run.jsonl'; exit 64; fi
	@$(SIM) check '$(FILE)' --page '$(or $(PAGE),$(basename $(FILE)).html)' $(SIM_ARGS)

.PHONY: sim-bench
sim-bench: build guest ## how fast the simulated world is on one core, against what is wanted
	@$(SIM) bench --runs $(COUNT) $(SIM_ARGS)

# The same lockstepd, but one that records what it applies, and has mutants.
.PHONY: chaos
chaos: build woven ## faults on real processes for TIME (1m): kills, stops, cuts, exchanged disks (SEED=n)
	@mkdir -p $(BIN)/chaos
	$(GO_BUILD) -tags probes -overlay $(MUTANTS) -o $(BIN)/chaos/lockstepd ./cmd/lockstepd
	@$(SIM) chaos --time $(or $(TIME),1m) $(if $(SEED),--seed $(SEED)) $(CHAOS_ARGS)

# The judges of real processes can fail: a bug in the nodes is caught.
CANARY_PLAN = sim/testdata/chaos/$(if $(RUN),cloned_and_wiped_disks,leader_dies_while_a_holder_is_paused).plan
.PHONY: chaos-canary
chaos-canary: build woven ## real processes with a mutant (RUN=name): an oracle must catch it; and without clients
	@mkdir -p $(BIN)/chaos
	$(GO_BUILD) -tags probes -overlay $(MUTANTS) -o $(BIN)/chaos/lockstepd ./cmd/lockstepd
	@for attempt in 1 2 3 4; do status=0; \
	    $(SIM) chaos --plan $(CANARY_PLAN) --with-mutant $(or $(RUN),old-deadlines-after-election) --out $(BIN)/chaos/canary || status=$$?; \
	    [ $$status = 0 ] || break; \
	  done; \
	  if [ $$status != 10 ]; then echo "!!! the mutant was not caught"; exit 1; fi; echo 'caught, as it must be'
	@printf 'plan 2\nseed 7\nset duration=1s\n' > $(BIN)/chaos/empty.plan; status=0; \
	  $(SIM) chaos --plan $(BIN)/chaos/empty.plan --out $(BIN)/chaos/canary > $(BIN)/chaos/empty.txt || status=$$?; \
	  if [ $$status != 14 ]; then echo "!!! a run without clients ended with $$status, not as vacuous"; exit 1; fi; echo 'a run without clients is vacuous, as it must be'

.PHONY: chaos-nightly
chaos-nightly: chaos-canary ## written plans on real processes, and a mutant that they must catch
	@failed=; for plan in sim/testdata/chaos/*.plan; do $(SIM) chaos --strict --plan $$plan || failed+=" $$plan"; done; \
	  [ -z "$$failed" ] || { echo "!!! failed:$$failed"; exit 1; }

# Any 16 consecutive seeds include all four transports. Seeds 1 and 9 run twice.
.PHONY: sim-ci
sim-ci: build guest ## seeds 1 to 16 break no guarantee, and two of them repeat exactly
	@$(SIM) swarm --from 1 --seeds 16 --again 8 --no-gates $(SIM_ARGS)

# `make reaches` checks the marks that written plans claim. Only the guest can show that runs repeat exactly.
.PHONY: sim-nightly
sim-nightly: build guest native ## 300 fresh seeds, and more until every fault has occurred and every coverage mark was reached
	@status=0; \
	  $(SIM) swarm --seeds 8 --again 1 --no-gates $(SIM_ARGS) || status=$$?; \
	  $(SIM) swarm --seeds 2 --again 1 --no-gates --transport auto --time 10s $(SIM_ARGS) || status=$$?; \
	  $(SIM) swarm --native $(NATIVE) --seeds 300 --coverage --extra-seeds 2700 \
	    --except-marks-of sim/testdata/plans,chaos/plan/directed $(SIM_ARGS) && exit $$status

##@ Specify it

# Installs the model checker that tla/package-lock.json names, once.
CHECKER := tla/node_modules/.package-lock.json
$(CHECKER): tla/package.json tla/package-lock.json
	cd tla && npm ci --no-audit --no-fund
.PHONY: checker
checker: $(CHECKER)

TLA_TESTS := $(wildcard tla/*.test.mjs tla/checker/*.test.mjs)

.PHONY: tla-ci
tla-ci: $(CHECKER) ## the quick part of `make tla`: test the checker, parse all configurations, check two modules and their mutants
	@node --test $(TLA_TESTS)
	@node tla/run.mjs --only Fencing
	@node tla/run.mjs --only EarlyWrite

.PHONY: tla
tla: $(CHECKER) ## check every specification, and that each of its mutants is found (RUN=Module chooses)
	@node --test $(TLA_TESTS)
	@node tla/run.mjs $(if $(RUN),--only '$(RUN)')

.PHONY: tla-large
tla-large: $(CHECKER) ## the larger configurations, which take hours (RUN=Module chooses)
	@node tla/run.mjs --large yes $(if $(RUN),--only '$(RUN)')

TRACE_LEAST ?= 200
.PHONY: tla-trace
tla-trace: build guest $(CHECKER) ## recorded runs are behaviours of the specifications, and those of mutants are not
	@rm -rf $(BIN)/histories
	@node tla/record.mjs --sim $(SIM) --out $(BIN)/histories --events $$(( 500 * $(TRACE_LEAST) )) > $(BIN)/traces.txt
	@xargs node tla/trace.mjs --least $(TRACE_LEAST) < $(BIN)/traces.txt
	@node tla/mutants.mjs --sim $(SIM) --out $(BIN)/tla-mutants

.PHONY: tla-tlc
tla-tlc: ## the larger configurations with TLC, where TLA2TOOLS names its jar (RUN=Module chooses)
	@node tla/tlc.mjs $(if $(RUN),--only '$(RUN)')

##@ Measure it

COUNT ?= 3
.PHONY: bench
bench: build ## acquire-release pairs a second of a cluster with syncs on, as a table
	$(BIN)/lockstep bench --cluster-binary $(BIN)/lockstepd --runs $(COUNT)
	@$(MAKE) -o build bench-http

.PHONY: bench-http
bench-http: build ## what a pair costs the nodes by JSON, beside the native protocol (Linux; part of make bench)
	LOCKSTEP_E2E_BIN=$(abspath $(BIN)) $(GO) test -run '^$$' -bench HTTPCost -benchtime $(COUNT)x ./e2e

.PHONY: bench-federation
bench-federation: build ## what 2 and 4 clusters gain, and how long a move pauses (Linux; root for the capped nodes)
	LOCKSTEP_E2E_BIN=$(abspath $(BIN)) $(GO) test -run '^$$' -bench Federation -benchtime 1x -count $(COUNT) -timeout 60m ./e2e

# A module of its own: nothing of etcd or Redis gets into the product's.
.PHONY: bench-peers
bench-peers: release ## measure in turns with etcd and one Redis, for 10 minutes (needs redis-server; PEERS_ARGS=--help)
	cd internal/tools/peers && $(GO) build -o $(abspath $(BIN))/peers .
	$(BIN)/peers --lockstepd $(BIN)/release/lockstepd --json $(BIN)/peers.json --picture $(BIN)/peers.svg $(PEERS_ARGS)

.PHONY: bench-go
bench-go: ## Go benchmarks of engine, codec, framing and proposer (RUN=regexp chooses)
	$(GO) test -run '^$$' -bench '$(or $(RUN),.)' -benchmem -timeout 30m ./engine/... ./transport/... ./nodes/... ./client/...

##@ Package it

# The compiler optimizes the released server for this profile (go.dev/doc/pgo). An old profile only gains less. It is not called
# default.pgo, because every build and test would then compile all packages once more.
PROFILE := cmd/lockstepd/release.pgo
.PHONY: profile
profile: release ## record the profile for `make release` anew, from a cluster under load; needs curl and redis-benchmark
	@dir=$$(mktemp -d); cp $(BIN)/release/lockstepd $$dir; export LOCKSTEP_DATA=$$dir/data; \
	$$dir/lockstepd dev --redis 127.0.0.1:0 > $$dir/log 2>&1 & trap "kill $$!; wait; rm -r $$dir" EXIT; sleep 5; \
	for admin in $$(sed -n 's/.*"admin": "\(.*\)".*/\1/p' $$dir/data/dev.json); do \
	  curl -fsS -o $$dir/$${admin##*:}.prof "http://$$admin/debug/pprof/profile?seconds=40" & recording+=($$!); \
	done; \
	$(BIN)/release/lockstep bench --clients 1,256 --each --runs 1 --duration 10s; \
	timeout 12 redis-benchmark -q -l -c 64 -r 5000 -p $$(sed -n '/"redis": /{s/.*:\([0-9]*\)".*/\1/p;q}' $$dir/data/dev.json) EVAL \
	  'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return redis.call("set", KEYS[1], ARGV[1], "nx", "px", 9999)' \
	  1 key:__rand_int__ holder > /dev/null || [ $$? = 124 ]; \
	for curl in "$${recording[@]}"; do wait $$curl; done; \
	$(GO) tool pprof -proto -output $(PROFILE) $$dir/*.prof

# The newest known patch release of each series of Go, oldest first: see go.dev/doc/devel/release.
GO_PATCHED := go1.26.10 go1.27.3
GO_VERSION = $(firstword $(shell $(GO) env GOVERSION))
.PHONY: go-check
go-check:
	@wanted=$(firstword $(filter $(basename $(GO_VERSION)).%,$(GO_PATCHED)) $(GO_PATCHED)); \
	  printf '%s\n' $$wanted $(GO_VERSION) | sort -V -C || \
	  echo "WARNING: $(GO_VERSION) lacks security fixes, and so do the programs that it builds. Set GOTOOLCHAIN=$$wanted, or a later one." >&2

# Static, so that a container needs no other file; without paths of this machine. packaging/goreleaser.yaml has the same flags.
.PHONY: release
release: go-check ## compile static lockstepd and lockstep into bin/release (GOARCH=arm64 for another processor)
	@mkdir -p $(BIN)/release
	CGO_ENABLED=0 $(GO_BUILD) -trimpath -pgo $(PROFILE) -o $(BIN)/release/ ./cmd/lockstepd ./cmd/lockstep

.PHONY: image
image: ## build the container image lockstep:VERSION with docker (DOCKER=podman, GO_DIGEST=sha256:... of golang)
	$(or $(DOCKER),docker) build -f packaging/container/Dockerfile --build-arg VERSION='$(VERSION)' --build-arg GO_DIGEST='$(GO_DIGEST)' -t 'lockstep:$(VERSION)' .

# The programs contain other modules, whose licenses must go with them.
NOTICES := $(BIN)/THIRD_PARTY_LICENSES.txt
$(NOTICES): go.mod packaging/licenses.sh
	@mkdir -p $(BIN) && GO='$(GO)' packaging/licenses.sh > $@

deb wheel chart-archive: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)

# In Debian's versions a hyphen has its own meaning: 1.2.0-5-gabc becomes 1.2.0+5.gabc.
DEB := $(BIN)/deb/lockstep
DEB_VERSION = $(shell echo '$(VERSION)' | sed 's/^v//; s/-/+/; s/-/./g')
PROGRAMS := $(BIN)/release
.PHONY: deb
deb: export TZ := UTC
# Ubuntu would choose zstd, which Debian 11 cannot unpack.
deb: export DPKG_DEB_COMPRESSOR_TYPE = $(or $(COMPRESSOR),gzip)
deb: export DPKG_DEB_COMPRESSOR_LEVEL := 6
deb: release $(NOTICES) ## build the Debian package in bin/deb; needs the package debhelper
	@rm -rf $(BIN)/deb && mkdir -p $(DEB)/usr/bin $(DEB)/docs/docs
	@cp -r packaging/debian $(DEB)/debian && mv $(DEB)/debian/node.yaml $(DEB)
	@cp packaging/systemd/lockstepd.service $(DEB)/debian/lockstep.lockstepd.service
	@cp packaging/systemd/lockstep.sysusers $(DEB)/debian/
	@mkdir $(DEB)/prometheus && cp packaging/prometheus/{alerts,prometheus}.yaml $(DEB)/prometheus && cp -r packaging/{grafana,haproxy} $(DEB)
	@cp README.md SECURITY.md $(NOTICES) $(DEB)/docs && cp docs/*.{md,png,svg} $(DEB)/docs/docs && cp CHANGELOG.md $(DEB)
	@cp --parents client/{python,typescript}/README.md client/fence/*.sql $(DEB)/docs
	@cp $(PROGRAMS)/{lockstepd,lockstep} $(DEB)/usr/bin
	@printf 'lockstep (%s-1) unstable; urgency=medium\n\n  * Built from %s. changelog.gz has the changes.\n\n -- %s  %s\n' '$(DEB_VERSION)' '$(VERSION)' \
	  "$$(sed -n 's/^Maintainer: //p' packaging/debian/control)" "$$(date -uR -d @$$SOURCE_DATE_EPOCH)" > $(DEB)/debian/changelog
	@GOARCH= $(GO_BUILD) -o $(DEB)/host/ ./cmd/lockstepd ./cmd/lockstep
	@for program in lockstepd lockstep; do \
	  $(DEB)/host/$$program manual $(DEB)/man; \
	  $(DEB)/host/$$program completion bash | install -D -m 644 /dev/stdin $(DEB)/usr/share/bash-completion/completions/$$program; \
	  $(DEB)/host/$$program completion zsh | install -D -m 644 /dev/stdin $(DEB)/usr/share/zsh/vendor-completions/_$$program; \
	  $(DEB)/host/$$program completion fish | install -D -m 644 /dev/stdin $(DEB)/usr/share/fish/vendor_completions.d/$$program.fish; \
	done
	cd $(DEB) && dpkg-buildpackage --build=binary --no-sign --host-arch="$$($(GO) env GOARCH)"
	@ls $(BIN)/deb/*.deb

# Nobody stores this package, so it is not compressed.
.PHONY: package
package: COMPRESSOR := none
package: deb ## install the Debian package under systemd, in a namespace, and do what docs/install.md says (as root)
	@LOCKSTEP_E2E_DEB="$$(ls $(abspath $(BIN))/deb/*.deb)" $(GO_TEST) -count=1 -timeout 5m -run '^TestPackage' ./e2e | $(REPORT)

# The same commit and the same tools give the same bytes. The Debian packages come from debhelper and not from GoReleaser,
# because debhelper writes the scripts that create the user and restart the service.
DIST := $(BIN)/dist
STAGE := $(BIN)/stage
.PHONY: dist
dist: $(GORELEASER) $(NOTICES) vulncheck-if-online ## build all files of a release into bin/dist (PLATFORMS=linux_amd64,darwin_arm64 chooses)
	@for program in git dh flit npm; do command -v $$program > /dev/null || { echo "make dist needs $$program: see CONTRIBUTING.md"; exit 1; }; done
	@rm -rf $(DIST) $(STAGE) && mkdir -p $(STAGE)/dist
	@{ echo 'dist: $(STAGE)/go'; sed '$(if $(PLATFORMS),s/targets: .*/targets: [$(PLATFORMS)]/)' packaging/goreleaser.yaml; } > $(STAGE)/goreleaser.yaml
	VERSION='$(VERSION)' NOTICES='$(NOTICES)' $(GORELEASER) release --snapshot --parallelism 1 --timeout 2h --config $(STAGE)/goreleaser.yaml
	@mv $(STAGE)/go/*.tar.gz $(STAGE)/dist
	@shopt -s nullglob; for archive in $(STAGE)/dist/*_linux_*.tar.gz; do \
	  name=$$(basename $$archive .tar.gz); tar -xzf $$archive -C $(STAGE); \
	  GOARCH=$${name##*_} $(MAKE) deb -o release -o $(NOTICES) PROGRAMS=$(STAGE)/$$name; \
	  mv $(BIN)/deb/*.deb $(STAGE)/dist; \
	done
	@$(MAKE) wheel npm chart-archive CLIENTS=$(STAGE)/dist CHARTS=$(STAGE)/dist
	@export LC_ALL=C; cd $(STAGE)/dist; sums=$$(sha256sum -- *); echo "$$sums" | tee SHA256SUMS
	@mv $(STAGE)/dist $(DIST) && rm -r $(STAGE)
	@[ -z "$$(git status --porcelain)" ] || echo 'WARNING: this checkout has uncommitted changes, which the source archive lacks.' >&2
	@$(MAKE) go-check

# Helm stores the time of each file.
CHARTS := $(BIN)/charts
.PHONY: chart-archive
chart-archive: $(HELM) ## pack the Helm chart into bin/charts
	@source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; cp -rL packaging/helm/lockstep/. LICENSE "$$source"; \
	  find "$$source" -exec touch -d @$$SOURCE_DATE_EPOCH {} +; $(HELM) package "$$source" --destination '$(CHARTS)'

.PHONY: dist-check
dist-check: ## build the last commit's release in two different clones, compare the files, and install them as the README says (as root)
	@clones=$$(mktemp -d); trap 'rm -rf "$$clones"' EXIT; \
	  build() { git clone --quiet . "$$clones/$$1"; $(MAKE) -C "$$clones/$$1" dist BIN=bin TOOLS='$(abspath $(TOOLS))' VERSION=$(RELEASE) VULNDB=; }; \
	  build first; (umask 077; TZ=Asia/Tokyo build second); diff "$$clones"/{first,second}/bin/dist/SHA256SUMS; \
	  LOCKSTEP_E2E_DIST="$$clones/second/bin/dist" $(GO_TEST) -count=1 -timeout 20m -run '^TestRelease$$' ./e2e | $(REPORT)

.PHONY: windows
windows: ## the Go client compiles for Windows
	GOOS=windows $(GO) build -gcflags='all=-N -l -dwarf=false' $(filter-out %/clienttest,$(shell $(GO) list ./client/...))

# What later versions must still understand: see docs/compatibility.md.
SCHEMA := api/testdata/releases/$(RELEASE)/schema.binpb.gz
.PHONY: fixtures
fixtures: service $(BUF) ## before a release: record its data, frames and schema in testdata/releases
	@[ -z "$$(git tag --list v$(RELEASE))" ] || { echo '$(RELEASE) is released, so its fixtures must stay: raise RELEASE first'; exit 1; }
	@mkdir -p $(dir $(SCHEMA)) && $(BUF) build --exclude-source-info --output $(SCHEMA)
	LOCKSTEP_RECORD=$(RELEASE) LOCKSTEP_E2E_BIN='$(abspath $(BIN))' \
	  $(GO) test -vet=off -count=1 -run 'OfEveryRelease$$' ./engine ./nodes/group/raftwire ./e2e/compatibility

##@ Keep it clean

# Compiling one of these takes minutes. Where micromamba is installed, the same versions come from conda-forge.
# That linter was built with Go 1.26, and cannot read the standard library of a later Go.
$(BUF): SOURCE := github.com/bufbuild/buf/cmd/buf
$(LINTER): SOURCE := github.com/golangci/golangci-lint/v2/cmd/golangci-lint
$(GORELEASER): SOURCE := github.com/goreleaser/goreleaser/v2
$(HELM): SOURCE := helm.sh/helm/v4/cmd/helm
$(BUF) $(LINTER) $(GORELEASER) $(HELM):
	@prefix='$(abspath $(@D)/..)'; version=$${prefix##*/}; rm -rf "$$prefix"; \
	  { [[ $(GO_SERIES) = go1.26 || $(@F) != golangci-lint ]] && command -v micromamba > /dev/null && \
	    micromamba create --quiet --yes --prefix "$$prefix" --override-channels -c conda-forge "$(notdir $(abspath $(@D)/../..))==$$version"; } || \
	  { echo "compiling $(@F) $$version, which takes minutes"; GOBIN="$$prefix/bin" $(GO) install "$(SOURCE)@v$$version"; }

# The linter caches findings with the absolute paths of their files. In another checkout those paths match no exclusion, and
# the findings fail it. So each checkout has its own cache, and another one after it has moved.
lint fmt: export GOLANGCI_LINT_CACHE := $(abspath $(BIN))/lint$(CURDIR)

.PHONY: lint
lint: tidy-check $(LINTER) $(BUF) ## golangci-lint (formatting too), buf lint, buf breaking and tidy-check
	$(LINTER) run --allow-parallel-runners ./...
	$(BUF) lint
	for schema in api/testdata/releases/*/schema.binpb.gz; do $(BUF) breaking --against $$schema; done

.PHONY: mypy
mypy: ## check the types of the Python client (`make npm` checks those of the TypeScript client)
	cd client/python && mypy --strict --cache-dir '$(abspath $(BIN))/mypy' lockstep tests

.PHONY: fmt
fmt: $(LINTER) $(BUF) ## format Go and protobuf
	$(LINTER) fmt ./...
	$(BUF) format -w

# The guest's module is the project's with replacements; a test in sim/disk compares them.
MODULES = $(call some,modules,$(dir $(shell git ls-files '*go.mod')))
.PHONY: tidy
tidy: ## make each go.mod name what its module imports
	@for module in $(MODULES); do (cd "$$module" && $(GO) mod tidy); done
	@cp go.mod sim/guest.mod && cp go.sum sim/guest.sum
	@$(GO) mod edit -replace go.etcd.io/bbolt=./sim/stubs/bbolt -replace github.com/coreos/etcd=./sim/stubs/etcd sim/guest.mod

.PHONY: tidy-check
tidy-check: ## fail when `make tidy` would change a go.mod
	@for module in $(MODULES); do (cd "$$module" && $(GO) mod tidy -diff) || { echo "!!! $$module is not tidy: run make tidy"; exit 1; }; done

.PHONY: generate
generate: $(BUF) ## regenerate the protobuf code with the pinned tools, and what repeats its nouns (internal/generate)
	$(BUF) generate
	$(GO) run ./internal/generate

.PHONY: generate-check
generate-check: generate ## fail when the generated code differs from what is committed
	@git diff --exit-code --stat -- api '*.gen.go' && [ -z "$$(git ls-files --others --exclude-standard -- api '*.gen.go')" ] || { echo 'generated code is stale: commit what make generate wrote'; exit 1; }

PAGE := gateway/page
PAGE_TOOLS := $(PAGE)/node_modules/.package-lock.json
$(PAGE_TOOLS): $(PAGE)/package.json $(PAGE)/package-lock.json
	cd $(PAGE) && npm ci --ignore-scripts --no-audit --no-fund

.PHONY: page
page: $(PAGE_TOOLS) $(BUF) ## format the web page's source, check its types against the API, and build the bundle (needs npm)
	$(BUF) generate --template $(PAGE)/buf.gen.yaml
	cd $(PAGE) && npx prettier --log-level warn --write build.mjs src test '!src/gen' && npx tsc && node build.mjs

.PHONY: page-check
page-check: page ## fail when the page's bundle differs from what is committed
	@git diff --exit-code --stat -- $(PAGE) || { echo 'the page is stale: commit what make page wrote'; exit 1; }

browser screenshots: export LOCKSTEP_E2E_BIN := $(abspath $(BIN))

.PHONY: browser
browser: service $(PAGE_TOOLS) ## test the page in headless Chromium, against real clusters (needs chromium, nginx and openssl)
	cd $(PAGE) && node --test --test-concurrency=1 --test-reporter=spec test/*.test.mjs

.PHONY: screenshots
screenshots: service $(PAGE_TOOLS) ## photograph each view of the page in five situations into bin/screenshots, and time it
	cd $(PAGE) && node test/screenshots.mjs '$(abspath $(BIN))/screenshots'

VULNDB ?= https://vuln.go.dev
VULNCHECK = $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.10.0 -db '$(VULNDB)'
.PHONY: vulncheck vulncheck-if-online
vulncheck: ## look for known vulnerabilities in the dependencies (asks vuln.go.dev)
	$(VULNCHECK) ./...

vulncheck-if-online:
	@if [ -n '$(VULNDB)' ] && curl --fail --silent --show-error --max-time 10 --output /dev/null '$(VULNDB)/index/db.json'; then \
	  $(VULNCHECK) ./cmd/lockstepd ./cmd/lockstep || { echo '!!! govulncheck failed: upgrade what it names, or skip it with VULNDB='; exit 1; }; \
	else echo 'WARNING: govulncheck did not run, because it has no database (VULNDB=$(VULNDB)).' >&2; fi

.PHONY: clean
clean: ## remove binaries and caches of this tree (never DATA)
	rm -rf $(BIN)
