##@ Tests (RUN=regexp selects tests)

# CI=true fixes rapid's random cases, and shuffles the tests with a fixed seed. Other runs do not
# shuffle, because that would disable Go's test cache. `make lint` runs go vet.
GO_TEST = $(if $(CI),RAPID_SEED=1) $(GO) test -json -vet=off -tags '$(TEST_TAGS)' $(if $(CI),-shuffle=1) $(if $(RUN),-run '$(RUN)')
E2E = LOCKSTEP_E2E_BIN='$(abspath $(BIN))' $(GO_TEST) -count=1 -timeout 45m

# SQLite takes a minute to compile, so `make test` skips the tests that need it.
TEST_TAGS := sqlite
unit-short smoke stress: TEST_TAGS :=
unit-short smoke stress: STRICT :=

# REPORT formats the output of GO_TEST and lists the skipped tests. It fails if no test ran, and with
# STRICT=1 also if a test lacked a dependency. gotestsum is built first, because `go test` fails if
# its pipe stays unread for too long.
REPORT = $(shell $(GO) tool -modfile=tools/deps/go.mod -n gotestsum) \
  --format pkgname --format-hide-empty-pkg --hide-summary skipped --jsonfile $(BIN)/$@.json --raw-command -- cat && \
  $(GO) run ./tools/skips $(if $(STRICT),-strict) < $(BIN)/$@.json

# The unit tests of `make test`: the product, and the simulated run in sim/runner. TOOL_PACKAGES is the rest.
PRODUCT_PACKAGES = $(patsubst %,./%/...,api client cmd/internal cmd/lockstep cmd/lockstepd engine gateway internal nodes transport) ./sim/runner
TOOL_PACKAGES = $(call nonempty,tool packages,$(filter-out $(shell $(GO) list $(PRODUCT_PACKAGES)),$(UNIT_PACKAGES)))
UNIT_PACKAGES = $(call nonempty,unit packages,$(shell $(GO) list ./... | grep -v '^lockstep/e2e'))
E2E_PACKAGES = $(call nonempty,e2e packages,$(shell $(GO) list ./e2e/... | grep -v /conformance))
PROPERTY_PACKAGES = $(call nonempty,property tests,$(sort $(dir $(shell grep -rl --include='*_test.go' '^func TestProp' .))))

.PHONY: unit-short unit-tools smoke selected stress unit properties hunt-properties race race-all cover fuzz alerts
.PHONY: e2e e2e-short e2e-ci client-api conformance conformance-ci mutants-clients languages
.PHONY: java-ci java-test redis-clients redis-failover kubernetes browser screenshots

unit-short: ## the product's quick unit tests, and one simulated run
	@$(GO_TEST) -short -timeout 10m $(PRODUCT_PACKAGES) | $(REPORT)

unit-tools: ## the quick unit tests of the simulator, checkers and tools, and those that need SQLite
	@$(GO_TEST) -short -timeout 10m $(TOOL_PACKAGES) ./client/fence | $(REPORT)

SMOKE_TESTS := ^Test(DevClusterRunsReadmeCommands|KilledClientLockExpiresAfterTTL|AllNodesKilledAtOnceAndRestarted)$$
smoke: service ## a few tests on real processes
	@$(E2E) -short -run '$(SMOKE_TESTS)' ./e2e | $(REPORT)

# `make test RUN=...` needs a single report, because the pattern may match in only one of its parts.
selected: service
	@$(E2E) -short ./... | $(REPORT)

# Goroutine order and Raft's timeouts vary between runs, even under synctest.
stress: COUNT := 5
stress: REPEAT = -short -shuffle=on -count $(COUNT) -timeout $$((10 + $(COUNT)))m
stress: service ## repeat the tests of `make test` in random order to find flaky ones (COUNT=5)
	@{ $(GO_TEST) $(REPEAT) $(PRODUCT_PACKAGES) $(if $(RUN),,&& $(E2E) $(REPEAT) -run '$(SMOKE_TESTS)' ./e2e); } | $(REPORT)

unit: export LOCKSTEP_GUEST = $(abspath $(GUEST))
unit: guest ## all unit tests, including the slow ones
	@{ $(GO_TEST) -timeout 15m -skip '$(WAZERO_TEST)' $(UNIT_PACKAGES) && \
	  $(GO_TEST) -tags probes,wazero ./internal/testprobe ./sim/wasm; } | $(REPORT)

properties: ## the engine's long property tests, against both of its models
	@$(GO_TEST) -timeout 10m -run '^TestProp' ./engine ./engine/tokenbucket ./sim/modeltest | $(REPORT)

hunt-properties: ## all property tests with fresh random cases (SEED=n replays)
	@$(SCRIPTS)/hunt-properties.sh '$(SEED)' $(PROPERTY_PACKAGES)

race: RACED = ./nodes/... ./client/... ./transport/... ./gateway/... ## the race detector on nodes, client, transport and gateway
race-all: RACED = $(UNIT_PACKAGES) ## the race detector on all packages
race race-all:
	@$(SCRIPTS)/race-module.sh
	@$(GO_TEST) -short -race -modfile $(BIN)/race/go.mod -timeout 20m $(RACED) | $(REPORT)

COVERED := ./engine/...
cover: ## fail if the engine's statement coverage is below 90%
	@mkdir -p $(BIN)
	$(GO) test -vet=off -count=1 -coverprofile=$(BIN)/engine.cover -coverpkg=$(COVERED) -run '$(RUN)' $(COVERED)
	@$(GO) tool cover -func=$(BIN)/engine.cover | awk '/^total:/ { share = $$3 + 0 } \
	  END { printf "engine coverage: %.1f %% of statements (at least 90 %%)\n", share; exit share < 90 }'

fuzz: ## run each fuzzer (TIME=10s, SHARD=3/7)
	@$(SCRIPTS)/fuzz.sh '$(or $(TIME),10s)' '$(RUN)' '$(or $(SHARD),1/1)'

# Prometheus is large and the test is short, so it is compiled without optimizations.
alerts: ## test the alert rules and the dashboard
	@cd tools/alerttest && $(GO_TEST) -gcflags='all=-N -l -dwarf=false' -gcflags=std= -count=1 ./... | (cd '$(CURDIR)' && $(REPORT))

e2e: service $(HELM) ## all end-to-end tests, with real databases and application servers
	@PATH="$$PATH:$(abspath $(dir $(HELM)))" $(E2E) $(E2E_PACKAGES) | $(REPORT)

e2e-short: service ## the quick end-to-end tests
	@$(E2E) -short $(E2E_PACKAGES) | $(REPORT)

e2e-ci: STRICT := 1
e2e-ci: service ## the end-to-end tests for CI: curl, Python, leader kills, an upgrade, the CLI
	@$(E2E) -run 'Readme|ServesHTTP|Curl|LeaderKilled|Upgrade|CommandLine$$' -skip '/docs' ./e2e | $(REPORT)

client-api: STRICT := 1
client-api: service ## the API tests of the Python and TypeScript clients (RUN=/python)
	@$(E2E) -run '^TestClientAPIs$$$(RUN)' ./e2e | $(REPORT)

conformance conformance-ci mutants-clients: client/typescript/node_modules/.package-lock.json
conformance: service ## all client scenarios, and 1,000 random programs per client (SEED=n generates others)
	@$(E2E) ./e2e/conformance -seed $(or $(SEED),0) | $(REPORT)

conformance-ci: STRICT := 1
conformance-ci: service ## the quick client scenarios, and 75 random programs per client
	@$(E2E) -short ./e2e/conformance | $(REPORT)

mutants-clients: service ## check that the conformance suite catches known client bugs
	@$(GO) test -vet=off -c -o $(BIN)/conformance.test ./e2e/conformance
	@$(SCRIPTS)/mutants-clients.sh '$(RUN)'

java-ci: JAVA_TESTS := -DexcludedGroups=slow ## the Java client's quick tests; needs Maven
java-test: ## all tests of the Java client and its adapters
java-ci java-test: service
	@LOCKSTEP_E2E_BIN='$(abspath $(BIN))' mvn -B --no-transfer-progress -f client/java test $(JAVA_TESTS)

languages: service ## run every example in docs/clients/other-languages.md; needs cargo and dotnet
	@LOCKSTEP_E2E_ALL_LANGUAGES=1 $(E2E) -run '^TestExamplesOfEveryLanguage$$' ./e2e | $(REPORT)

redis-clients redis-failover browser screenshots: export LOCKSTEP_E2E_BIN := $(abspath $(BIN))

# A separate module keeps Redis libraries out of the product's dependencies.
FAILOVER := tools/redistest
redis-clients: service $(FAILOVER)/node_modules/.package-lock.json ## test Redis lock libraries while nodes fail
	@cd $(FAILOVER) && $(GO_TEST) -count=1 -parallel 3 -short | (cd '$(CURDIR)' && $(REPORT))

redis-failover: service $(FAILOVER)/node_modules/.package-lock.json ## compare failover with Redis Sentinel (COUNT=3)
	@cd $(FAILOVER) && $(GO) test -vet=off -count=1 -parallel 2 -timeout 2h -run MutualExclusionUnderFaults -runs $(COUNT)

KUBERNETES := $(TOOLS)/kubernetes/1.34.3
$(KUBERNETES)/bin/kube-apiserver:
	@$(CONDA_INSTALL) kubernetes-{server,client}==$(notdir $(KUBERNETES)) etcd==3.4.16 coredns==1.8.4

kubernetes: export LOCKSTEP_E2E_KUBERNETES := $(abspath $(BIN))/kubernetes
kubernetes: export PATH := $(abspath $(KUBERNETES))/bin:$(abspath $(dir $(HELM))):$(PATH)
kubernetes: service $(HELM) $(KUBERNETES)/bin/kube-apiserver ## test the Helm chart on a real control plane (as root)
	@hash kube-{apiserver,controller-manager,scheduler,proxy} kubectl etcd coredns helm || \
	  { echo 'install the missing binaries, or micromamba to fetch them'; exit 1; }
	@rm -rf "$$LOCKSTEP_E2E_KUBERNETES"
	@$(E2E) -parallel 3 -exec '$(abspath e2e/kubernetes/testdata/control-plane.sh)' ./e2e/kubernetes | $(REPORT)

browser: service python-env gateway/webui/node_modules/.package-lock.json ## test the web UI in headless Chromium
	cd gateway/webui && node --test --test-concurrency=1 --test-reporter=spec test/*.test.mjs

screenshots: service gateway/webui/node_modules/.package-lock.json ## save screenshots of the web UI in bin/screenshots
	cd gateway/webui && node test/screenshots.mjs '$(abspath $(BIN))/screenshots'
