# Each check is one target. verify runs those that a change must pass, and .ci/run runs all.
# Outputs go to bin. See CONTRIBUTING.md.

SIMULATION = ./internal/test/simulation
# The packages that decide. The simulation must execute most of each of their files.
DECIDING   = ./internal/core,./internal/procedure,./internal/replica,./internal/host,./internal/pulse

GO           ?= go
FUZZTIME     ?= 1m
BENCH        ?= .
HISTORIES    ?= 300
RUNS         ?= 3000
HOST_RUNS    ?= $(RUNS)
FIRST_SEED   ?= 1
STATES       ?= 1000000
KILLROUNDS   ?= 10
REPLACEMENTS ?= 5
ROUNDS       ?= 5
ROWS         ?=
MUTANTS      ?= .
# Seconds after which a fuzz target counts as hung. Empty means no limit.
FUZZLIMIT    ?=

SHELL       = bash
STATICCHECK = $(GO) run honnef.co/go/tools/cmd/staticcheck@v0.8.2

# The commits of versions 0.1.0 and 0.2.0.
RELEASES = 192f7d211d652fd95622a6da45c9977b7ccb2bfe 9588e156ea3e03c0347adb2582197452f1c1a790

# Selects the full sweeps, and the tests that kill real processes.
FULL = RAFT_TEST_FULL=1

# The modules below the main one, each a directory with a go.mod.
NESTED = $(patsubst ./%/go.mod,%,$(sort $(shell find . -mindepth 2 -name go.mod ! -path './bin/*' ! -path './.*')))

# $(call in_each,DIRECTORIES,COMMAND) stops at the first failure.
in_each = for dir in $(1); do echo "in $$dir"; (cd "$$dir" && $(2)) || exit; done

# $(call one_test,TEST,PACKAGE,FLAGS) also fails if the test is missing or skipped.
one_test = mkdir -p bin && set -o pipefail && \
	$(FULL) $(GO) test -count=1 -timeout 20m -v -run '^$(1)$$' $(2) $(3) 2>&1 | tee bin/$@.log && \
	grep -q '^--- PASS: $(1) ' bin/$@.log

.PHONY: all verify fix build format tidy vet vet-platforms staticcheck doc test test-full race nested nested-race \
	simcover simulation simulation-nodes simulation-hosts lincheck explore fuzz kill replace releases bench bench-headline bench-peers bench-groups bench-sleep mutants

# Tests with deadlines fail on a machine that other checks keep busy.
.NOTPARALLEL:

all: verify

verify: format tidy vet staticcheck doc race nested-race

fix:
	gofmt -w .
	$(GO) mod tidy

build:
	$(GO) build ./...

format:
	@files=$$(gofmt -l .) || exit; [ -z "$$files" ] || { echo "not formatted:"; echo "$$files"; exit 1; }

tidy:
	$(call in_each,. $(NESTED),$(GO) mod tidy -diff && $(GO) mod verify)

vet:
	$(call in_each,. $(NESTED),$(GO) vet ./...)

vet-platforms:
	GOOS=darwin $(GO) vet ./...
	GOOS=windows $(GO) vet ./...
	GOARCH=386 $(GO) vet ./...
	GOARCH=arm $(GO) vet ./...

staticcheck:
	$(call in_each,. $(NESTED),$(STATICCHECK) ./...)

doc:
	@text=$$($(GO) doc -all .) || exit; [ $$(wc -l <<<"$$text") -gt 100 ] || { echo "go doc prints 100 lines or fewer"; exit 1; }

test:
	$(GO) test ./...

# race does not replace this, because some sweeps stay small under the race detector.
test-full:
	$(FULL) $(GO) test -timeout 10m ./...

race:
	$(FULL) bash .ci/retry-race $(GO) test -race -timeout 40m ./...

nested:
	$(call in_each,$(NESTED),$(FULL) $(GO) test -count=1 -timeout 5m ./...)

nested-race:
	$(call in_each,$(NESTED),$(FULL) $(GO) test -race ./...)

# Checks that the simulation executes the code that decides. The profile stays, for go tool cover.
simcover:
	$(call one_test,TestSimulation,$(SIMULATION),-sim.seeds=$(RUNS) -coverpkg=$(DECIDING) -coverprofile=bin/simulation.out)
	$(call one_test,TestHostSimulation,$(SIMULATION),-sim.seeds=$(HOST_RUNS) -coverpkg=$(DECIDING) -coverprofile=bin/hosts.out)
	tail -n +2 bin/hosts.out >>bin/simulation.out
	$(GO) run ./internal/test/simcover bin/simulation.out

# Faster than simcover, because it takes no profile.
simulation: simulation-nodes simulation-hosts

simulation-nodes:
	$(call one_test,TestSimulation,$(SIMULATION),-sim.first=$(FIRST_SEED) -sim.seeds=$(RUNS))

# 100,000 runs take longer than the usual timeout.
simulation-hosts:
	$(call one_test,TestHostSimulation,$(SIMULATION),-sim.first=$(FIRST_SEED) -sim.seeds=$(HOST_RUNS) -timeout 0)

# Checks the histories of simulated runs and of real processes. They stay, with a page for
# each register that is not linearizable.
lincheck:
	rm -rf bin/histories
	mkdir -p bin/histories
	$(FULL) $(GO) test -count=1 -timeout 10m -run '^TestSimulation$$' $(SIMULATION) -sim.seeds=$(HISTORIES) -sim.histories="$(CURDIR)/bin/histories"
	$(FULL) $(GO) test -count=1 -timeout 10m -run '^TestHostSimulation$$' $(SIMULATION) -sim.seeds=$$(($(HISTORIES) / 5 + 1)) -sim.histories="$(CURDIR)/bin/histories"
	$(call one_test,TestProcessesHealUnderLoad,./examples/kv_store,-healing 10s -history "$(CURDIR)/bin/histories/processes.jsonl")
	cd internal/test/lincheck && $(GO) run . -html "$(CURDIR)/bin/histories" "$(CURDIR)/bin/histories"

explore:
	$(call one_test,TestExploration,./internal/core,-explore.states=$(STATES))

# Go fuzzes one target of one package at a time. The targets come from the source, because
# go test -list builds the tests of every package.
fuzz:
	@set -eo pipefail; count=0; \
	files=$$($(GO) list -f '{{range .TestGoFiles}}{{$$.Dir}}/{{println .}}{{end}}{{range .XTestGoFiles}}{{$$.Dir}}/{{println .}}{{end}}' ./...); \
	IFS=$$'\n'; for file in $$files; do \
		for target in $$(sed -nE 's/^func (Fuzz[[:alnum:]_]*)\(.*/\1/p' "$$file"); do \
			echo "$$target, $(FUZZTIME)"; count=$$((count + 1)); \
			$(FULL) $(if $(FUZZLIMIT),timeout -k 5 $(FUZZLIMIT)) $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 100x "$${file%/*}"; \
		done; \
	done; \
	[ $$count -gt 0 ] || { echo "there is no fuzz target"; exit 1; }

kill:
	$(call one_test,TestKilledProcessesLoseNothing,./examples/kv_store,-rounds $(KILLROUNDS))

replace:
	$(call one_test,TestProcessesAreReplacedUnderLoad,./examples/kv_store,-replacements $(REPLACEMENTS))

releases:
	for commit in $(RELEASES); do bash .ci/release $$commit || exit; done

bench:
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem ./...

# Four rows of bench-peers, measured anew each time.
bench-headline:
	rm -rf bin/headline
	cd internal/bench && $(GO) run . -rows headline -rounds 3 -out ../../bin/headline

# This library beside others, for ROUNDS rounds. When it is started again it goes on.
bench-peers:
	cd internal/bench && $(GO) run . -rows '$(ROWS)' -rounds $(ROUNDS) -page ../../docs/performance.md
	grep . bin/bench/results.jsonl >docs/performance.jsonl

# Hosts beside dragonboat, likewise. A command may take a tenth of a second there, so the cells are longer. A shared
# machine changes its speed between such cells, so there are more rounds.
bench-groups: ROUNDS = 15
bench-groups:
	cd internal/bench && $(GO) run . -rows '^groups' -rounds $(ROUNDS) -seconds 5 -out ../../bin/groups -page ../../docs/performance.md
	grep . bin/groups/results.jsonl >docs/performance-groups.jsonl

# Sleeping groups beside dragonboat with quiesce, likewise.
bench-sleep: ROUNDS = 7
bench-sleep:
	cd internal/bench && $(GO) run . -rows '^sleep' -rounds $(ROUNDS) -seconds 5 -out ../../bin/sleep -page ../../docs/performance.md
	grep . bin/sleep/results.jsonl >docs/performance-sleep.jsonl

# Whether the tests notice mistakes: one after another is made in a copy.
mutants:
	$(GO) run ./internal/test/mutants -run '$(MUTANTS)'
