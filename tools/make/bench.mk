##@ Benchmarks (COUNT=3 repetitions)

.PHONY: bench bench-outage bench-http bench-federation bench-peers bench-java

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

# A separate module keeps etcd and Redis out of the product's dependencies.
bench-peers: release ## compare with etcd and Redis; needs redis-server (PEERS_ARGS=--help)
	cd tools/comparebench && $(GO) build -o $(abspath $(BIN))/peers .
	$(BIN)/peers --lockstepd $(BIN)/release/lockstepd --json $(BIN)/peers.json --picture $(BIN)/peers.svg $(PEERS_ARGS)

JAVA_BENCH := tools/javabench/bench/target
bench-java: service ## compare the Java client with Curator on ZooKeeper; needs Maven (ROUNDS=5, ROUND_SECONDS=3)
	mvn -B -q -f tools/javabench compile
	java -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp "$(JAVA_BENCH)/classes:$$(cat $(JAVA_BENCH)/classpath)" \
	  lockstep.bench.Main $(BIN)/lockstepd $(or $(ROUNDS),5) $(or $(ROUND_SECONDS),3)
