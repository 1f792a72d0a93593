##@ Benchmarks (COUNT=3 repetitions)

.PHONY: bench bench-outage bench-http bench-federation bench-peers bench-clients worker-check

bench-outage bench-http bench-federation: export LOCKSTEP_E2E_BIN := $(abspath $(BIN))

bench: service ## acquire/release throughput of a local cluster, followed by bench-http
	$(BIN)/lockstep bench --cluster-binary $(BIN)/lockstepd --runs $(COUNT)
	@$(MAKE) bench-http

bench-outage: service ## the longest outage under each node or link fault (RUN=regexp); needs Linux, root, nft and strace
	$(GO) test -exec 'unshare --net' -run '^$$' -bench 'Outage/$(RUN)' -benchtime 1x -count $(COUNT) -timeout 60m ./e2e

bench-http: service ## server CPU cost of the JSON API and the native protocol (Linux)
	$(GO) test -run '^$$' -bench HTTPCost -benchtime $(COUNT)x ./e2e

bench-federation: service ## scaling to 2 and 4 clusters, and the pause during a move (Linux, as root)
	$(GO) test -run '^$$' -bench Federation -benchtime 1x -count $(COUNT) -timeout 60m ./e2e

WORKERS := $(BIN)/workers
WORKER_SOURCES := tools/comparebench/workers
PEER_JARS := $(WORKERS)/java/peers/installed
PYTHON_WORKER := $(WORKERS)/python/worker.py
TYPESCRIPT_WORKER := $(WORKERS)/typescript/worker.js
JAVA_WORKER := $(WORKERS)/java/classes/Worker.class

# A separate module keeps the other services out of the product's dependencies.
bench-peers: release $(PEER_JARS) ## compare with ZooKeeper, NATS, etcd and Redis; needs Maven and redis-server (PEERS_ARGS=--help)
	cd tools/comparebench && $(GO) build -o $(abspath $(BIN))/peers .
	$(BIN)/peers --lockstepd $(BIN)/release/lockstepd --workers $(WORKERS) --json $(BIN)/peers.json --picture $(BIN)/peers.svg $(PEERS_ARGS)

bench-clients: $(PYTHON_WORKER) $(TYPESCRIPT_WORKER) $(JAVA_WORKER)
bench-clients: service ## compare each client with ZooKeeper and NATS clients; needs Linux, Python, Node.js and Maven (PEERS_ARGS=--help)
	cd tools/comparebench && $(GO) build -o $(abspath $(BIN))/peers . && $(GO) build -o $(abspath $(WORKERS))/ ./workers/golang
	$(BIN)/peers libraries --lockstepd $(BIN)/lockstepd --workers $(WORKERS) --json $(BIN)/clients.json $(PEERS_ARGS)

# Each worker gets its Lockstep client as an installed package, like an application.
$(PYTHON_WORKER): $(wildcard $(WORKER_SOURCES)/python/*.* client/python/pyproject.toml client/python/lockstep/*.py)
	test -d $(@D) || python3 -m venv $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --requirement $(WORKER_SOURCES)/python/requirements.txt ./client/python
	cp $(WORKER_SOURCES)/python/worker.py $@

$(TYPESCRIPT_WORKER): $(wildcard $(WORKER_SOURCES)/typescript/*.* $(addprefix client/typescript/,*.json *.mjs src/*.ts src/*/*.ts))
	rm -rf $(@D) && mkdir -p $(@D) && cp $(WORKER_SOURCES)/typescript/*.* $(@D)
	@$(MAKE) npm CLIENTS=$(@D)
	cd $(@D) && npm install --prefer-offline --ignore-scripts --no-audit --no-fund ./*.tgz
	client/typescript/node_modules/.bin/tsc --project $(@D) --typeRoots client/typescript/node_modules/@types

COPY_JARS = dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory=$(abspath $(WORKERS))/java
$(PEER_JARS): $(WORKER_SOURCES)/java/pom.xml
	rm -rf $(@D)
	mvn -B -q -f $(WORKER_SOURCES)/java $(COPY_JARS)/peers
	touch $@

$(JAVA_WORKER): $(PEER_JARS) $(wildcard $(WORKER_SOURCES)/java/*.java client/java/pom.xml client/java/src/main/java/lockstep/client/*.java)
	rm -rf $(@D) $(WORKERS)/java/lockstep
	mvn -B -q -f client/java package -Dmaven.test.skip $(COPY_JARS)/lockstep
	cp client/java/target/lockstep-client-$(RELEASE).jar $(WORKERS)/java/lockstep
	javac -Xlint:all,-try,-classfile,-path -Werror -cp '$(WORKERS)/java/lockstep/*:$(WORKERS)/java/peers/*' -d $(@D) \
	  $(WORKER_SOURCES)/java/*.java

# Part of client-lint. Building the TypeScript and Java workers checks their types. The Go test
# names its files to avoid compiling etcd and NATS.
worker-check: $(PYTHON_LINTERS)/installed $(TYPESCRIPT_WORKER) $(JAVA_WORKER)
	$(PYTHON_LINTERS)/bin/ruff check --no-cache --config client/python/ruff.toml $(WORKER_SOURCES)/python
	MYPYPATH=client/python $(PYTHON_LINTERS)/bin/mypy --strict --cache-dir '$(abspath $(BIN))/mypy-worker' $(WORKER_SOURCES)/python
	client/typescript/node_modules/.bin/oxlint --config client/typescript/.oxlintrc.json $(WORKER_SOURCES)/typescript
	cd tools/comparebench && $(GO) test worker.go worker_test.go

.PHONY: bench-growth
bench-growth: export LOCKSTEP_E2E_BIN := $(abspath $(BIN))
bench-growth: service ## CPU time of each feature at two sizes, to find superlinear growth (RUN=regexp); needs Linux
	$(GO) test -p 1 -run '^$$' -bench 'Growth/$(RUN)' -benchtime 1x -timeout 120m ./e2e ./e2e/conformance
