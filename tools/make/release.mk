##@ Packaging and releases

# The newest known patch release of each Go series, oldest first: see go.dev/doc/devel/release.
GO_PATCHED := go1.27.5
GO_VERSION = $(firstword $(shell $(GO) env GOVERSION))

# The profile for PGO (go.dev/doc/pgo). Naming it default.pgo would make every development build
# compile all packages a second time.
PROFILE := cmd/lockstepd/release.pgo
NOTICES := $(BIN)/THIRD_PARTY_LICENSES.txt
CLIENTS := $(BIN)/clients
CHARTS  := $(BIN)/charts
VULNDB  ?= https://vuln.go.dev
VULNCHECK = $(GO) run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db '$(VULNDB)'

deb dist wheel chart-archive: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)

.PHONY: release profile image deb wheel npm chart-archive dist fixtures unreleased-check
.PHONY: quickstart install-check upgrade package docker dist-check go-check vulncheck vulncheck-if-online

# packaging/goreleaser.yaml has the same flags.
release: go-check ## build static, optimized binaries into bin/release (GOARCH=arm64)
	CGO_ENABLED=0 $(GO_BUILD) -trimpath -pgo $(PROFILE) -o $(BIN)/release/ ./cmd/lockstepd ./cmd/lockstep

profile: release ## record a new PGO profile; needs curl and redis-benchmark
	@$(SCRIPTS)/profile.sh $(PROFILE)

image: ## build the container image (DOCKER=podman, GO_DIGEST=sha256:...)
	$(or $(DOCKER),docker) build -f packaging/container/Dockerfile -t 'lockstep:$(VERSION)' \
	  --build-arg VERSION='$(VERSION)' --build-arg GO_DIGEST='$(GO_DIGEST)' .

$(NOTICES): go.mod packaging/licenses.sh
	@mkdir -p $(BIN) && GO='$(GO)' packaging/licenses.sh > $@

deb: release $(NOTICES) ## build the Debian package into bin/deb; needs debhelper
	@$(SCRIPTS)/deb.sh '$(VERSION)' $(BIN)/release $(COMPRESSOR)

wheel: ## pack the Python client into bin/clients; needs pip
	@tools/scripts/pack.sh wheel '$(abspath $(CLIENTS))'

npm: client/typescript/node_modules/.package-lock.json ## pack the TypeScript client into bin/clients
	@tools/scripts/pack.sh npm '$(abspath $(CLIENTS))'

chart-archive: $(HELM) ## pack the Helm chart into bin/charts
	@HELM='$(HELM)' tools/scripts/pack.sh chart '$(abspath $(CHARTS))'

dist: $(GORELEASER) $(NOTICES) vulncheck-if-online ## build all release files into bin/dist (PLATFORMS=linux_amd64,...)
	@GORELEASER='$(GORELEASER)' NOTICES='$(NOTICES)' $(SCRIPTS)/dist.sh '$(VERSION)' '$(PLATFORMS)'
	@$(MAKE) go-check

SCHEMA := api/testdata/releases/$(RELEASE)/schema.binpb.gz
fixtures: unreleased-check service $(BUF) ## record the release's data, frames and schema for compatibility tests
	@mkdir -p $(dir $(SCHEMA)) && $(BUF) build --exclude-source-info --output $(SCHEMA)
	LOCKSTEP_RECORD=$(RELEASE) LOCKSTEP_E2E_BIN='$(abspath $(BIN))' \
	  $(GO) test -vet=off -count=1 -run 'OfEveryRelease$$|^TestReleasedLogsReplayIdentically$$' \
	    ./engine ./nodes/group/raftwire ./e2e/compatibility

# The changelog decides, because 0.2.0 has no tag, and a clone may lack the others.
unreleased-check:
	@grep -qxF '## $(RELEASE) (unreleased)' CHANGELOG.md && [ -z "$$(git tag --list v$(RELEASE))" ] || \
	  { echo '$(RELEASE) is not marked as unreleased in CHANGELOG.md, or is tagged, so its fixtures must stay: raise RELEASE first'; exit 1; }

quickstart: ## follow the README's quick start in a fresh clone with empty caches
	@tools/scripts/quickstart.sh

UV := $(BIN)/tools/uv/0.14.1
$(UV)/bin/uv:
	@python3 -m pip install --quiet --disable-pip-version-check --upgrade --target $(UV) uv==$(notdir $(UV))

install-check: $(UV)/bin/uv $(PNPM)
install-check: private export PATH := $(abspath $(UV))/bin:$(abspath $(dir $(PNPM))):$(PATH)
install-check: service ## follow docs/clients/install.md with a bare clone of the last commit (RUN=/maven)
	@LOCKSTEP_E2E_INSTALL=1 $(E2E) -run '^TestInstallGuide$$$(RUN)' ./e2e | $(REPORT)

# The previous release, 0.2.0. After a release, set this to its tag.
upgrade: FROM ?= a95c31c31
upgrade: service ## upgrade a running cluster from an earlier revision to this one (FROM=commit or tag)
	@$(SCRIPTS)/build-revision.sh '$(FROM)' '$(abspath $(BIN))/earlier'
	@LOCKSTEP_E2E_EARLIER_BUILD='$(abspath $(BIN))/earlier' $(E2E) -run '^TestUpgradeUnderLoad$$' ./e2e | $(REPORT)

package: COMPRESSOR := none
package: deb ## install the Debian package under systemd and follow docs/deploy/linux.md (as root)
	@LOCKSTEP_E2E_DEB="$$(ls $(abspath $(BIN))/deb/*.deb)" $(GO_TEST) -count=1 -timeout 5m -run '^TestPackage' ./e2e | $(REPORT)

COMPOSE := $(TOOLS)/docker-compose/5.5.1
$(COMPOSE)/bin/docker-compose:
	@$(CONDA_INSTALL) docker-compose==$(notdir $(COMPOSE))

docker: $(CLIENT_VENV)/installed
docker: private export PATH := $(abspath $(CLIENT_VENV))/bin:$(abspath $(COMPOSE))/bin:$(PATH)
docker: $(COMPOSE)/bin/docker-compose ## build the image and follow docs/deploy/docker.md under private daemons (as root)
	@hash dockerd docker docker-compose iptables || { echo 'install docker.io, iptables, and docker-compose or micromamba'; exit 1; }
	@$(GO) mod download
	@LOCKSTEP_E2E_DOCKER=1 $(GO_TEST) -count=1 -timeout 30m -run '^TestDockerGuide$$' ./e2e | $(REPORT)

dist-check: ## check that the release builds reproducibly, and install it (as root)
	@$(SCRIPTS)/dist-twice.sh TOOLS='$(abspath $(TOOLS))' VERSION=$(RELEASE)
	@LOCKSTEP_E2E_DIST='$(abspath $(BIN))/dist-check' $(GO_TEST) -count=1 -timeout 20m -run '^TestReleaseArtifacts$$' ./e2e | $(REPORT)

go-check:
	@wanted=$(firstword $(filter $(basename $(GO_VERSION)).%,$(GO_PATCHED)) $(GO_PATCHED)); \
	  printf '%s\n' $$wanted $(GO_VERSION) | sort -V -C || \
	  echo "WARNING: $(GO_VERSION) lacks security fixes. Set GOTOOLCHAIN=$$wanted or later." >&2

vulncheck: ## check the dependencies for known vulnerabilities; needs network access
	$(VULNCHECK) ./...

vulncheck-if-online:
	@if [ -n '$(VULNDB)' ] && curl --fail --silent --show-error --max-time 10 --output /dev/null '$(VULNDB)/index/db.json'; then \
	  $(VULNCHECK) ./cmd/lockstepd ./cmd/lockstep || { echo 'govulncheck failed: upgrade these modules, or skip it with VULNDB='; exit 1; }; \
	else echo 'WARNING: skipped govulncheck, because its database is unreachable (VULNDB=$(VULNDB)).' >&2; fi
