# Settings and tools that the other files share.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
# Each target uses all cores, and tests with real clocks must not compete with the compiler.
.NOTPARALLEL:
MAKEFLAGS += --no-print-directory

GO    ?= go
BIN   := bin
DATA  ?= $(or $(LOCKSTEP_DATA),./data)
NODES ?= 3
COUNT ?= 3

# A commit after the release tag has a version such as 0.3.0-5-gabc.
VERSION ?= $(patsubst v%,%,$(shell git describe --tags --match v$(RELEASE) --dirty 2>/dev/null || echo $(RELEASE)))
LDFLAGS := -s -w -X lockstep/cmd/internal/version.version=$(VERSION)
# No -trimpath, so that binaries share the build cache with `go test`.
GO_BUILD := $(GO) build -ldflags '$(LDFLAGS)'

SCRIPTS := GO='$(GO)' BIN='$(abspath $(BIN))' tools/scripts
COMPILE := tools/scripts/compile.sh
TIER = exec $(BIN)/tier -make '$(MAKE)' -name $@ -skip '$(SKIP)' -findings '$(abspath $(BIN))/$@-findings.txt'
HELP := awk -F ':.*\#\# ' '/^\#\#@ / { print "\n" substr($$0, 5) } /^[a-z0-9-]+:.*\#\# / { printf "  %-17s %s\n", $$1, $$2 }'

# Trade memory for speed in compilers, linters and unit tests. Node processes keep Go's default.
unit-short unit-tools unit stress properties hunt-properties mutants-operator race race-all cover alerts wazero wasip1: export GOGC ?= 400
lint generate fuzz release dist: export GOGC ?= 400

# Fail on an empty list; otherwise go test would silently test the root package.
nonempty = $(or $(strip $2),$(error found no $1))

%/node_modules/.package-lock.json: %/package.json %/package-lock.json
	cd $* && npm ci --ignore-scripts --no-audit --no-fund

# These tools take minutes to compile, so they are installed prebuilt where possible.
TOOLS := $(BIN)/tools/$(basename $(shell $(GO) env GOVERSION))
LINTER := $(TOOLS)/golangci-lint/2.16.0/bin/golangci-lint
GORELEASER := $(TOOLS)/goreleaser/2.11.2/bin/goreleaser
HELM := $(TOOLS)/kubernetes-helm/4.3.3/bin/helm
$(LINTER): SOURCE := github.com/golangci/golangci-lint/v2/cmd/golangci-lint
$(GORELEASER): SOURCE := github.com/goreleaser/goreleaser/v2
$(HELM): SOURCE := helm.sh/helm/v4/cmd/helm
$(LINTER) $(GORELEASER) $(HELM):
	@$(SCRIPTS)/install-tool.sh '$(abspath $(@D)/..)' $(SOURCE)

# The makers of these tools publish them on npm.
BUF := $(TOOLS)/buf/1.76.0/bin/buf
PNPM := $(TOOLS)/pnpm/12.32.0/bin/pnpm
$(BUF): PACKAGE := @bufbuild/buf
$(PNPM): PACKAGE := pnpm
$(BUF) $(PNPM):
	@npm install --global --loglevel error --no-audit --no-fund --prefix '$(abspath $(@D)/..)' $(PACKAGE)@$(notdir $(abspath $(@D)/..))

# Builds a virtual environment with the Python client's dependencies and the .txt prerequisites. The
# client itself is not installed, so that tests choose between the source tree and the wheel.
define BUILD_VENV
python3 -m venv --clear $(@D)
$(@D)/bin/pip install --quiet --disable-pip-version-check --only-deps ./client/python
$(foreach file,$(filter %.txt,$^),$(@D)/bin/pip install --quiet --disable-pip-version-check --requirement $(file))
@touch $@
endef

# These targets run the Python client, with a virtual environment first in the PATH.
CLIENT_VENV := $(BIN)/tools/python-client
CLIENT_VENV_TARGETS := e2e-ci conformance conformance-ci mutants-clients upgrade
$(CLIENT_VENV_TARGETS): $(CLIENT_VENV)/installed
$(CLIENT_VENV_TARGETS): private export PATH := $(abspath $(CLIENT_VENV))/bin:$(PATH)
$(CLIENT_VENV)/installed: client/python/pyproject.toml
	$(BUILD_VENV)

# These targets also need application servers and other libraries.
VENV := $(BIN)/tools/python
VENV_TARGETS := e2e languages redis-clients redis-failover
$(VENV_TARGETS): $(VENV)/installed
$(VENV_TARGETS): private export PATH := $(abspath $(VENV))/bin:$(PATH)
$(VENV)/installed: client/python/pyproject.toml e2e/testdata/requirements.txt
	$(BUILD_VENV)

# Installs conda-forge packages next to the target. Without micromamba, tests search the PATH instead.
CONDA_INSTALL = rm -rf '$(abspath $(@D)/..)'; ! command -v micromamba > /dev/null || \
  micromamba create --quiet --yes --prefix '$(abspath $(@D)/..)' --override-channels -c conda-forge

##@ Partial builds

.PHONY: service simulator python-env tier

service: ## build only lockstepd and lockstep
	@$(COMPILE) 'lockstepd and lockstep' 3 $(GO_BUILD) -v -o $(BIN)/ ./cmd/lockstepd ./cmd/lockstep

simulator: ## build only lockstep-sim
	@$(COMPILE) lockstep-sim 1 $(GO_BUILD) -v -o $(BIN)/ ./cmd/lockstep-sim

python-env: $(CLIENT_VENV)/installed ## install the Python client's dependencies into bin/tools/python-client

tier:
	@$(GO) build -o $(BIN)/ ./tools/tier
