##@ TLA+ (RUN=Module selects a specification; see tla/README.md for TLA_FLAGS)

TLA_MODULE = $(if $(RUN),--only '$(RUN)') $(TLA_FLAGS)
TRACE_LEAST ?= 200

.PHONY: tla-checker tla-ci tla-large tla-trace tla-tlc

tla-checker: ## test the model checker
	@node --test --test-reporter=spec tla/*.test.mjs tla/checker/*.test.mjs

tla-ci: tla-checker ## parse every configuration and mutant, and check two small specifications
	@node tla/run.mjs --only Fencing
	@node tla/run.mjs --only EarlyWrite

tla-large: tla-checker ## check the large configurations; takes hours
	@node tla/run.mjs --large $(TLA_MODULE)

tla-trace: simulator guest tla-checker ## validate simulator traces against the specifications
	@rm -rf $(BIN)/histories
	@node tla/record.mjs --sim $(SIM) --out $(BIN)/histories --events $$(( 500 * $(TRACE_LEAST) )) > $(BIN)/traces.txt
	@xargs node tla/trace.mjs --least $(TRACE_LEAST) < $(BIN)/traces.txt

tla-tlc: ## check safety and liveness with TLC (TLA2TOOLS=path/to/tla2tools.jar)
	@node tla/tlc.mjs $(TLA_MODULE)
