# Each check is one target, and runs alone. Outputs go to bin. See docs/internals/testing.md.

# The steps of verify, which each change must pass.
QUICK = format tidy vet staticcheck workflows test lincheck kill manual upgrade race

# The parts of long.
LONG = releases full-api full-rest nested simulation explore fuzz processes fleet-kills witness-kills vet-platforms

# The tag of each release whose programs and peers are served, or its commit if it has none. The newest comes first.
# Releases up to 0.4.0 have no tags, so the changelog names their commits too, and fromhashicorp requires a pseudo-version.
RELEASES = c1eda191

GO           ?= go
# A count, because fuzzing by time can fail on a busy machine.
FUZZTIME     ?= 10000x
# Seconds after which a fuzz target counts as hung. Empty means no limit.
FUZZLIMIT    ?= $(if $(filter 10000x,$(FUZZTIME)),180)
BENCH        ?= .
HISTORIES    ?= 500
RUNS         ?= 1000
HOST_RUNS    ?= $(RUNS)
FIRST_SEED   ?= 1
STATES       ?= 1000000
KILLMINUTES  ?= 1
ROUNDS       ?= 7
# The cells of docs/reference/performance.md.
ROWS         ?= ^((Call/.*/on=(leader|all)/with=nothing|Call/.*=256/on=all/with=session|Propose/.*(callers=1|outstanding=4096|64KiB/callers=16)|Read/.*|Election/.*|Sleep/.*=1000)/lib=(ours|hashicorp-wal|etcd|dragon)|Sleep/.*=10000/lib=ours|Move/.*400MiB/writes)
MUTANTS      ?= .

SHELL       = bash
STATICCHECK = $(GO) run honnef.co/go/tools/cmd/staticcheck@v0.8.2
ACTIONLINT  = $(GO) run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
BENCHSTAT   = $(GO) run golang.org/x/perf/cmd/benchstat@v0.0.0-20260929162123-406019bb8b68
ONE_TEST    = bash .ci/one-test
# By default the race detector waits a second at the end of each package.
RACE        = GORACE=atexit_sleep_ms=0 bash "$(CURDIR)/.ci/retry-race" $(GO) test -race -count=1 -vet=off -timeout 20m
LINCHECK    = $(GO) run -C internal/test/lincheck .

# Selects the full sweeps, and the tests that kill real processes.
FULL = RAFT_TEST_FULL=1
unexport RAFT_TEST_FULL

ACCEPTANCE = ./internal/test/acceptance/...
HOSTS      = ./internal/test/hosts
KVSTORE    = ./internal/test/kvstore
SIMULATION = ./internal/test/simulation

# The packages that decide. The report of simcover shows how much of them the simulation executes.
DECIDING = ./internal/core,./internal/core/raftlog,./internal/driver/...,./internal/procedure,./internal/replica,./internal/host,./internal/host/pulse,./internal/reach

# The packages whose goroutines share nothing of the library. Only race-full gives them to the race detector.
SEQUENTIAL = $(SIMULATION) $(addprefix ./internal/,core core/raftlog driver/... host/pulse ops/health procedure proto proto/quorum reach sim \
	store/quarantine wire/crc32c test/conventions test/manual test/mutants)

# These are slow under the race detector, and other tests start the same goroutines. So race leaves them to race-rest.
RACE_LATER = $(addprefix ./internal/test/acceptance/,links members repair snapshots) $(HOSTS) ./cmd/raftctl

# Other parts of long run these tests in larger sizes.
LARGER_ELSEWHERE = ^Test(Simulation|HostSimulation|Exploration|KilledProcessesLoseNothing|TwoAndAWitnessLoseNothing|FleetOutlastsKillsAndWipes|.*Are(Replaced|Upgraded)UnderLoad)$$

# The modules below the main one, each a directory with a go.mod.
NESTED = $(patsubst ./%/go.mod,%,$(sort $(shell find . -mindepth 2 -name go.mod ! -path './bin/*' ! -path './.*')))

# Those that users import or copy.
PUBLIC = $(filter-out internal/%,$(NESTED))

# $(call in_each,DIRECTORIES,COMMAND) stops at the first failure.
in_each = for dir in $(1); do echo "in $$dir"; (cd "$$dir" && $(2)) || exit; done

# $(call all_but,PACKAGES) lists the other packages of the main module.
all_but = $(filter-out $(shell $(GO) list -e $(1)),$(shell $(GO) list -e ./...))

.PHONY: $(QUICK) $(LONG) all verify long fix build need-cc need-programs race-rest race-full host-jobs simcover simulation-nodes simulation-hosts \
	bench bench-peers mutants

# Tests with deadlines fail on a machine that other checks keep busy.
.NOTPARALLEL:

all: verify

verify:
	@bash .ci/steps $(QUICK)

long:
	@SETTINGS='$(FIRST_SEED) $(STATES) $(FUZZTIME) $(KILLMINUTES) $(MAKEOVERRIDES)' bash .ci/steps -resume bin/long $(LONG)

need-cc:
	@bash .ci/need "$$($(GO) env CC)" gcc libc6-dev

need-programs:
	@bash .ci/need prometheus prometheus
	@bash .ci/need tc iproute2
	@bash .ci/need strace strace
	@bash .ci/need chromium,chromium-browser,google-chrome chromium fonts-dejavu-core

fix:
	gofmt -w .
	$(GO) mod tidy

build:
	$(GO) build ./...

# The steps of verify.

format:
	@files=$$(gofmt -l .) || exit; [ -z "$$files" ] || { echo "not formatted:"; echo "$$files"; exit 1; }

tidy:
	$(call in_each,. $(NESTED),$(GO) mod tidy -diff && $(GO) mod verify)

vet:
	$(call in_each,. $(NESTED),$(GO) vet ./...)

staticcheck:
	$(call in_each,. $(NESTED),$(STATICCHECK) ./...)

workflows:
	$(ACTIONLINT)

test:
	$(call in_each,. $(PUBLIC),$(GO) test ./...)

# The packages with goroutines or locks, in small sizes.
race: need-cc
	@$(RACE) $(call all_but,$(SEQUENTIAL) $(RACE_LATER))

# Runs both simulations, and checks the histories of those runs. They stay, with a page for each register that is not linearizable.
lincheck:
	rm -rf bin/histories
	mkdir -p bin/histories
	$(ONE_TEST) TestSimulation $(SIMULATION) -sim.first=$(FIRST_SEED) -sim.seeds=$(HISTORIES) -sim.histories="$(CURDIR)/bin/histories"
	$(ONE_TEST) TestHostSimulation $(SIMULATION) -sim.first=$(FIRST_SEED) -sim.seeds=$(HISTORIES) -sim.histories="$(CURDIR)/bin/histories"
	$(LINCHECK) -html "$(CURDIR)/bin/histories" "$(CURDIR)/bin/histories"

# Each fault of processes and of witness-kills once.
kill:
	$(ONE_TEST) TestKilledProcessesLoseNothing $(KVSTORE)
	$(MAKE) witness-kills KILLMINUTES=0

# The commands in the pages on operations, on real processes.
manual:
	@bash .ci/need curl curl
	$(ONE_TEST) TestCommandsOfTheManual ./internal/test/manual

# A rolling upgrade from the latest release, and that fromhashicorp requires that release.
upgrade:
	bash .ci/release $(firstword $(RELEASES)) requirement nodes

# The parts of long.

# The tests of nodes and hosts through the public API, in full sizes.
full-api:
	$(FULL) $(GO) test -count=1 -timeout 15m $(ACCEPTANCE) $(HOSTS)

# All other packages, in full sizes.
full-rest:
	@$(FULL) $(GO) test -count=1 -timeout 15m -skip '$(LARGER_ELSEWHERE)' $(call all_but,$(ACCEPTANCE) $(HOSTS))

# Two at a time, because most of them wait for other programs.
nested: need-programs
	printf '%s\n' $(NESTED) | $(FULL) xargs -P 2 -I DIR $(GO) test -C DIR -count=1 -timeout 8m -skip '$(LARGER_ELSEWHERE)' ./...

explore:
	$(ONE_TEST) TestExploration ./internal/driver -explore.states=$(STATES)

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

# Real processes are killed, frozen and wiped under load, and then replaced. The histories must be linearizable.
processes:
	rm -rf bin/processes
	$(ONE_TEST) TestKilledProcessesLoseNothing $(KVSTORE) -kill-for $(KILLMINUTES)m -histories "$(CURDIR)/bin/processes" -timeout $$((2 * $(KILLMINUTES) + 10))m
	$(ONE_TEST) TestProcessesAreReplacedUnderLoad $(KVSTORE) -kill-for 15s
	$(LINCHECK) -html "$(CURDIR)/bin/processes" "$(CURDIR)/bin/processes"

# Hosts of the ledger are killed, frozen, wiped, added and retired. The test has each of its faults once, however short the time.
fleet-kills:
	cd examples/ledger && bash "$(CURDIR)/.ci/one-test" TestFleetOutlastsKillsAndWipes . -kill-for $(KILLMINUTES)m -timeout $$(($(KILLMINUTES) + 10))m

# Two data members and a witness are killed and wiped. The test has each of its faults once, however short the time.
witness-kills:
	$(ONE_TEST) TestTwoAndAWitnessLoseNothing $(KVSTORE) -kill-for $(KILLMINUTES)m -histories "$(CURDIR)/bin/witness" -timeout $$(($(KILLMINUTES) + 10))m
	$(LINCHECK) -html "$(CURDIR)/bin/witness" "$(CURDIR)/bin/witness"

# The nodes, hosts and programs of each release, with this checkout.
releases:
	for release in $(RELEASES); do bash .ci/release $$release || exit; done

vet-platforms:
	GOOS=darwin GOARCH=arm64 $(GO) vet ./...
	GOOS=windows $(GO) vet ./...
	GOARCH=arm $(GO) vet ./...

# Checks of any length, and measurements.

# The jobs of an operator on hosts. full-rest runs them with 64 groups.
host-jobs:
	$(ONE_TEST) TestEachJobIsOneCommandAndOutlastsKills ./examples/sharded_kv -job-groups 1000

race-rest: need-cc
	$(RACE) $(RACE_LATER)
	$(call in_each,$(PUBLIC),$(RACE) ./...)

race-full: need-cc need-programs
	$(RACE) $(SEQUENTIAL)
	@$(FULL) $(RACE) -timeout 3h $(call all_but,$(SEQUENTIAL))
	$(call in_each,$(NESTED),$(FULL) $(RACE) ./...)

# Lists the functions that decide, and of which no run of either simulation has executed half. The profile stays, for go tool cover.
simcover:
	mkdir -p bin
	$(GO) test $(SIMULATION) -run '^Test(Host)?Simulation$$' -sim.seeds=1000 -coverpkg=$(DECIDING) -coverprofile=bin/simulation.out
	$(GO) tool cover -func bin/simulation.out | awk '$$NF + 0 < 50 || /^total/'

simulation: simulation-nodes simulation-hosts

# 100,000 runs take longer than the usual timeout.
simulation-nodes:
	$(ONE_TEST) TestSimulation $(SIMULATION) -sim.first=$(FIRST_SEED) -sim.seeds=$(RUNS) -timeout $$((1200 + $(RUNS)))s

simulation-hosts:
	$(ONE_TEST) TestHostSimulation $(SIMULATION) -sim.first=$(FIRST_SEED) -sim.seeds=$(HOST_RUNS) -timeout $$((1200 + $(HOST_RUNS)))s

# Whether the tests notice mistakes.
mutants:
	$(GO) run ./internal/test/mutants -run '$(MUTANTS)'

bench:
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchmem ./...

# This library beside others: the cells whose names match ROWS. See internal/bench/README.md.
bench-peers:
	mkdir -p bin
	set -o pipefail; $(GO) run -C internal/bench . -rows '$(ROWS)' -rounds $(ROUNDS) | tee bin/bench.txt
	$(BENCHSTAT) -col /lib bin/bench.txt
