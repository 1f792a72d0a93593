##@ Static checks and generated files

# The linter caches findings by absolute path, and another checkout's paths match no exclusion.
lint fmt: export GOLANGCI_LINT_CACHE := $(abspath $(BIN))/lint$(CURDIR)

MODULES = $(call nonempty,modules,$(dir $(shell git ls-files '*go.mod')))

.PHONY: proto-lint client-lint tidy tidy-check generate-check docs-reference ui ui-check windows

proto-lint: $(BUF)
	$(BUF) lint
	@for schema in api/testdata/releases/*/schema.binpb.gz; do $(BUF) breaking --against $$schema; done

PYTHON_LINTERS := $(abspath $(BIN))/tools/python-lint
$(PYTHON_LINTERS)/installed: client/python/pyproject.toml client/python/requirements-lint.txt
	$(BUILD_VENV)

PARTITIONS_EXAMPLE := docs/examples/partitions

client-lint: $(PYTHON_LINTERS)/installed client/typescript/node_modules/.package-lock.json ## run Ruff, mypy, oxlint, tsc and Error Prone
	cd client/python && $(PYTHON_LINTERS)/bin/ruff check --no-cache
	$(PYTHON_LINTERS)/bin/ruff check --no-cache --config client/python/ruff.toml $(PARTITIONS_EXAMPLE)
	cd client/python && $(PYTHON_LINTERS)/bin/mypy --strict --cache-dir '$(abspath $(BIN))/mypy' lockstep tests ../../$(PARTITIONS_EXAMPLE)
	cd client/typescript && npx oxlint && npx tsc
	client/typescript/node_modules/.bin/oxlint --config client/typescript/.oxlintrc.json $(PARTITIONS_EXAMPLE)
	client/typescript/node_modules/.bin/tsc --project $(PARTITIONS_EXAMPLE)
	mvn -B --no-transfer-progress -f client/java -P error-prone test-compile
	@$(MAKE) worker-check

tidy: ## run go mod tidy in every module, and derive sim/guest.mod
	@for module in $(MODULES); do (cd "$$module" && $(GO) mod tidy); done
	@cp go.mod sim/guest.mod && cp go.sum sim/guest.sum
	@$(GO) mod edit -replace go.etcd.io/bbolt=./sim/stubs/bbolt -replace github.com/coreos/etcd=./sim/stubs/etcd sim/guest.mod

tidy-check:
	@for module in $(MODULES); do (cd "$$module" && $(GO) mod tidy -diff) || { echo "$$module is not tidy: run make tidy"; exit 1; }; done

generate-check: generate ## fail if the generated code is stale
	@git diff --exit-code --stat -- api '*.gen.go' && [ -z "$$(git ls-files --others --exclude-standard -- api '*.gen.go')" ] || \
	  { echo 'generated code is stale: commit the output of make generate'; exit 1; }

# Run one package at a time, because several of them update the same page.
docs-reference: ## regenerate docs/reference after changing commands, options, metrics, limits or errors
	LOCKSTEP_UPDATE_DOCS=1 $(GO) test -p 1 -count=1 -vet=off -run '^TestReferenceDocs$$' \
	  ./client ./cmd/lockstep ./cmd/lockstepd ./gateway/httpapi ./nodes/fairshare

ui: gateway/webui/node_modules/.package-lock.json $(BUF) ## format, type-check and bundle the web UI
	$(BUF) generate --template gateway/webui/buf.gen.yaml
	cd gateway/webui && npx prettier --log-level warn --write *.mjs src test '!src/gen' && npx tsc
	cd gateway/webui && node check-imports.mjs && node build.mjs

ui-check: ui ## fail if the web UI bundle is stale
	@git diff --exit-code --stat -- gateway/webui || { echo 'the web UI bundle is stale: commit the output of make ui'; exit 1; }

windows: ## check that the Go client compiles for Windows
	GOOS=windows $(GO) build -gcflags='all=-N -l -dwarf=false' $(filter-out %/clienttest,$(shell $(GO) list ./client/...))
