# Everything here needs Go and make, which tools/test installs. A target that needs more says so.
SHELL := /bin/bash
# Below sshd, bash would read ~/.bashrc, which fails with -u.
.SHELLFLAGS := --norc -eu -o pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

# make splits paths at spaces, and rm would get the parts.
ifneq ($(words $(CURDIR)),1)
$(error The path "$(CURDIR)" has a space, which make cannot handle. Move the checkout)
endif

# tools/demo and tools/test link bin/go to a Go that fits. The PATH of sudo lacks /usr/local/go/bin,
# where go.dev's instructions put Go.
GO       ?= $(or $(realpath bin/go),$(shell command -v go),$(wildcard /usr/local/go/bin/go),go)
BIN      := $(CURDIR)/bin
RESULTS  := $(BIN)/test
TOOL     := $(GO) tool -modfile=tools/go.mod
FUZZTIME ?= 20s
ARGS     ?=

# The parts of make soak, and the benchmarks of make bench. Each is a target soak-NAME or bench-NAME.
PARTS := seeds order faults sim judge outside takeovers restarts conformance workloads protect stream chaos release qemu packages wide accept
NAMES := everyday

# make soak draws a new seed, unless the command line has one. DURATION is for tests without a natural end.
SEED     := $(shell echo $$((RANDOM * 32768 + RANDOM + 1)))
DURATION := 30m

# With one setting for the linters and the tests, they share compiled packages. Only the race detector needs 1.
export CGO_ENABLED := 0

# Property tests draw the same inputs in each run. With RAPID_SEED=0 they draw new ones.
export RAPID_SEED ?= 1

# By default, a program with the race detector sleeps for a second before it exits.
test-race test-kernel test-heavy-race: export GORACE ?= atexit_sleep_ms=0

# Packages by what their tests need. Packages that are in neither list need nothing. Tests of the
# two lists always run (-count=1), because Go's test cache does not notice a change of the kernel or
# of the agents.
KERNEL_DIRS  := internal/feature internal/replace internal/kern internal/boost internal/stub internal/region internal/tracer internal/keeper \
                migrator/libc migrator/pages migrator/snapshot migrator/freeze migrator/thaw lab
# The long ones come first, so that the short ones fill the end.
CLUSTER_DIRS := test/workloads test/conformance test/outage test/accept test/usage test/survive test/judge test/contain test/released test/cluster test/chaos test/vm

# These packages start no goroutines (floors_test.go checks it), so the race detector would only
# slow them down.
PURE_DIRS    := gossip balancer migrator homeproxy balancer/sim test/order balancer/agent balancer/leave balancer/load \
                homeproxy/burst homeproxy/files homeproxy/ledger homeproxy/namecache internal/image internal/wire

PACKAGES = $(shell $(GO) list ./...)
KERNEL   = $(filter $(KERNEL_DIRS:%=mosix/%),$(PACKAGES))
CLUSTER  = $(CLUSTER_DIRS:%=mosix/%)
UNIT     = $(filter-out $(KERNEL) $(CLUSTER) mosix/test/core,$(PACKAGES))
# The tests of test/repo only read the tree.
PURE     = $(filter mosix/test/repo $(PURE_DIRS:%=mosix/%),$(UNIT))

# The unit and kernel tests that begin with heavy.Test, and their packages. test-full runs them.
HEAVY_FILES = $(shell grep -l 'heavy\.Test(t)' $(wildcard $(patsubst mosix/%,%/*_test.go,$(UNIT) $(KERNEL))))
HEAVY_TESTS = ^($(shell grep -h -B1 'heavy\.Test(t)' $(HEAVY_FILES) | grep -oP '^func \KTest\w+' | paste -sd'|'))$$
HEAVY       = $(sort $(patsubst %/,mosix/%,$(dir $(HEAVY_FILES))))

# The cluster tests that move threads, signals and families. test-agents runs them with agents that
# are built with the race detector.
AGENT_TESTS := ^TestEndsOnTheMove$$|^TestAnchored$$|^TestMoved(Unprotected)?$$/^(threads|signals|children|family|disorder)$$

# Only the race detector needs a C compiler. Unit and kernel tests use it. Cluster tests run without
# it, and so do their agents, as in a release; test-agents runs some of them again with it.
RACE = $(shell command -v $${CC:-cc} >/dev/null 2>&1 && echo -race)

# The built-in version comes from git, which refuses a clone that belongs to another user (sudo).
export GIT_CONFIG_COUNT   := 1
export GIT_CONFIG_KEY_0   := safe.directory
export GIT_CONFIG_VALUE_0 := $(CURDIR)
TESTSUM = $(BIN)/gotestsum

# The command that gives root to the tests that need it, such as sudo.
AS_ROOT ?=

# $(call gotest,NAME,FLAGS,PACKAGES) runs tests and keeps their events. No test gets a second try.
# The target lint runs go vet, so the tests do not.
define gotest
@mkdir -p $(RESULTS)
@echo "--- $(1) tests $(2)"
@CGO_ENABLED=$(if $(findstring -race,$(2)),1,0) $(TESTSUM) --format-hide-empty-pkg --format-icons text --jsonfile $(RESULTS)/$(1).json $(SUMMARY) \
	--raw-command -- $(GO) test -json -vet=off $(2) $(3)
endef

.PHONY: help build lab-programs demo check test test-quick test-full test-core test-heavy-pure test-heavy-race test-unit test-pure test-race test-kernel test-tracing test-rounds test-cluster test-agents test-protected lint fuzz soak bench bench-everyday bench-move bench-harm bench-usage bench-parallel bench-protect bench-checkpoint programs chaos accept balance-report install uninstall package screenshots dashboard clean go

help: ## show this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / {printf "  make %-16s %s\n", $$1, $$2}' Makefile

build: go ## build bin/mosixd and bin/mosixctl, static, without a C compiler
	@mkdir -p $(BIN)
	$(GO) build -trimpath -o $(BIN)/ ./cmd/mosixd ./cmd/mosixctl

PREFIX  ?= /usr/local
DESTDIR ?=
SHARE   := $(DESTDIR)$(PREFIX)/share
SERVICE := $(DESTDIR)$(PREFIX)/lib/systemd/system/mosixd.service
CONF    := $(DESTDIR)/etc/mosix/mosixd.toml
PROFILE := $(DESTDIR)/etc/profile.d/mosix.sh
PRE_DOWN := $(DESTDIR)$(if $(filter /usr,$(PREFIX)),/usr/lib,/etc)/NetworkManager/dispatcher.d/pre-down.d/mosix
COMPLETIONS := $(SHARE)/bash-completion/completions/mosixctl $(SHARE)/zsh/site-functions/_mosixctl $(SHARE)/fish/vendor_completions.d/mosixctl.fish

# Prints the recipe of uninstall as a script, which works without the checkout.
UNINSTALLER = { echo '\#!/bin/bash -e'; MAKEFLAGS= $(MAKE) --no-print-directory -n uninstall PREFIX=$(PREFIX) DESTDIR='$$$$DESTDIR'; }

install: ## install the programs, systemd unit, manual pages, completions and bindings below PREFIX (needs root; builds if a source is newer than bin)
	@test -x $(BIN)/mosixd -a -x $(BIN)/mosixctl && \
		test -z "$$(find * -path bin -prune -o -type f -newer $(BIN)/mosixd -print -quit)" || $(MAKE) build
	@if [ -z "$(DESTDIR)" ]; then MOSIXCTL=$(PREFIX)/bin/mosixctl packaging/scripts/preinstall; fi
	install -D -m 755 -t $(DESTDIR)$(PREFIX)/bin $(BIN)/mosixd $(BIN)/mosixctl
	install -d $(dir $(SERVICE) $(COMPLETIONS)) $(SHARE)/man/man{1,5,8}
	umask 022; sed 's|/usr/local/bin/|$(PREFIX)/bin/|' packaging/mosixd.service >$(SERVICE)
	test -e $(CONF) || install -D -m 644 packaging/etc.toml $(CONF)
	test -d $(dir $(CONF))conf.d || install -d $(dir $(CONF))conf.d
	install -D -m 644 packaging/profile.sh $(PROFILE)
	install -D -m 755 packaging/pre-down $(PRE_DOWN)
	install -D -m 644 -t $(DESTDIR)$(PREFIX)/include bindings/mosix.h
	packaging/install-manual $(SHARE)/mosix
	$(UNINSTALLER) | install -m 755 /dev/stdin $(SHARE)/mosix/uninstall
	sed -i 's|/usr/share/|$(PREFIX)/share/|' $(SHARE)/mosix/dashboards/provisioning/dashboards/mosix.yml
	umask 022; $(BIN)/mosixctl docs man $(SHARE)/man/man1
	mv $(SHARE)/man/man1/mosixd.toml.5 $(SHARE)/man/man5
	mv $(SHARE)/man/man1/mosixd.8 $(SHARE)/man/man8
	umask 022; set -- $(COMPLETIONS); for shell in bash zsh fish; do $(BIN)/mosixctl completion $$shell >$$1; shift; done
	@if [ -z "$(DESTDIR)" -a -d /run/systemd/system ]; then systemctl daemon-reload; fi
	@if [ -z "$(DESTDIR)" -a -e /run/mosix-upgrade ]; then rm /run/mosix-upgrade; $(PREFIX)/bin/mosixctl agent start; fi

uninstall: ## stop the agent and remove the installed files; configuration and keys stay
	@if [ -z "$(DESTDIR)" -a -x $(PREFIX)/bin/mosixctl ]; then $(PREFIX)/bin/mosixctl agent stop || true; fi
	@if [ -z "$(DESTDIR)" -a -d /run/systemd/system ]; then systemctl disable --now mosixd || true; fi
	rm -f $(DESTDIR)$(PREFIX)/{bin/mosixd,bin/mosixctl,include/mosix.h} $(SERVICE) $(PROFILE) $(PRE_DOWN) $(COMPLETIONS)
	rm -rf $(SHARE)/mosix $(SHARE)/man/{man1/mosixctl*.1,man5/mosixd.toml.5,man8/mosixd.8}
	@if [ -z "$(DESTDIR)" -a -d /run/systemd/system ]; then systemctl daemon-reload; fi

# The time of the commit makes each build of a release newer than the one before.
RELEASE   = $(shell sed -n 's/^const Number = "\(.*\)"/\1/p' internal/release/release.go)
VERSION  ?= $(RELEASE)$(shell TZ=UTC git log -1 --date=format-local:%Y%m%d.%H%M%S --format=.0+%cd.g%h 2>/dev/null)
PACKAGES_DIR ?= $(BIN)

package: build ## build a .deb and an .rpm in bin
	@nfpm=$$($(TOOL) -n nfpm); stage=$$(mktemp -d); trap 'rm -rf $$stage' EXIT; \
	$(MAKE) -s install DESTDIR=$$stage/root PREFIX=/usr; \
	rm $$stage/root/usr/share/mosix/uninstall; \
	gzip -9nr $$stage/root/usr/share/man; cp -r packaging/nfpm.yaml packaging/scripts $$stage; cd $$stage; \
	for format in deb rpm; do VERSION=$(VERSION) $$nfpm package --packager $$format --target $(abspath $(PACKAGES_DIR)); done

screenshots: go ## take the pictures in docs/pictures from a lab (needs root and chromium)
	$(GO) test -count=1 -run '^TestLiveViews$$' ./test/usage -pictures $(CURDIR)/docs/pictures

dashboard: go ## write dashboards/mosix.json from dashboards/panels.go
	$(GO) test -count=1 ./dashboards -update

programs: go ## check docs/programs.md with the real programs (needs root, and those programs on PATH)
	$(GO) run ./test/programs $(ARGS)

bench: ## run the benchmarks NAMES, each a target bench-NAME below; the default is everyday
	@$(MAKE) -j1 $(NAMES:%=bench-%)

bench-move: build ## measure moves: freeze and total time, beside stop-and-copy (needs root)
	$(BIN)/mosixctl bench move $(ARGS)

bench-everyday: go ## measure 22 everyday jobs on one real processor and on two, agents included (needs root and their programs; takes an hour, or ARGS="-runs 1 tar-xz")
	@mkdir -p $(BIN)
	$(GO) build -o $(BIN)/everyday ./test/everyday
	$(BIN)/everyday $(ARGS)

bench-office: go ## count the emulated cores of an office that one home keeps at work (needs root, a C compiler, Python and curl; takes 35 minutes, or ARGS="-seconds 60 log")
	@mkdir -p $(BIN)
	$(GO) build -o $(BIN)/office ./test/office
	$(BIN)/office $(ARGS)

bench-harm: go ## measure six jobs with and without mosix on four kinds of links (needs root, a C compiler, xz and numpy; takes 10 minutes)
	@mkdir -p $(BIN)
	$(GO) build -o $(BIN)/harm ./test/harm
	$(BIN)/harm $(ARGS)

bench-usage: go ## measure the live page, and the queue beside GNU parallel (needs root, chromium, parallel and sshd; takes 35 minutes)
	$(GO) test -count=1 -timeout 3h -run '^$$' -bench 'Page|Queue' -benchtime 1x ./test/usage $(ARGS)

bench-parallel: go ## measure pools of Python, guests beside busy programs and, with ARGS="-source DIR", a build beside distcc (needs root)
	$(GO) test -count=1 -timeout 3h -run '^$$' -bench 'Pool|Fair|Build' -benchtime 1x ./test/usage $(ARGS)

bench-checkpoint: go ## measure checkpoint and restart beside cp and CRIU (needs root, a C compiler, and 10 GiB of memory and of disk)
	$(GO) test -count=1 -timeout 1h -run '^$$' -bench Checkpoint -benchtime 1x ./test/usage $(ARGS)

bench-protect: go ## measure what protection costs programs, pools, a link and, with ARGS="-source DIR", a build (needs root; takes 10 minutes)
	@mkdir -p $(BIN)
	$(GO) build -o $(BIN)/price ./test/survive/price
	$(BIN)/price $(ARGS)

chaos: go ## run 50 programs on five nodes that keep failing (needs root and a C compiler; takes 30 minutes, or ARGS="-duration 5m -seed 7")
	@mkdir -p $(BIN)
	$(GO) build -o $(BIN)/chaos ./test/chaos
	$(BIN)/chaos $(ARGS)

demo: build ## three nodes on this machine, nine programs that spread by themselves (needs root)
	$(BIN)/mosixctl demo $(ARGS)

# Many tests wait for processes or sockets, so more packages run at once than there are processors.
# Go's test cache leaves out the packages that an edit has not touched.
check: export MOSIX_TEST_ROOT = off
check: SUMMARY = --hide-summary=skipped
check: $(TESTSUM) ## the quickest tests, after each edit: no root, no race detector, no long simulations
	$(call gotest,check,-short -p 6 -timeout 5m,$(UNIT) $(filter-out mosix/lab,$(KERNEL)))
	@$(GO) run ./test/totals <$(RESULTS)/check.json

test: ## everything that must hold: test-quick, then test-full
	@$(MAKE) -j1 -k test-quick test-full

# $(call suite,BESIDE,TARGETS) makes TARGETS in turn, as root if possible, and ends with the totals. The
# targets BESIDE depend on no clock, so they use the time in which the others wait.
define suite
@rm -rf $(RESULTS); mkdir -p $(RESULTS) $(BIN)/race $(BIN)/lab
@status=0; flags="-j1 -k RESULTS=$(RESULTS) SUMMARY=--hide-summary=all"; \
$(MAKE) $$flags $(1) >$(RESULTS)/beside.log 2>&1 & \
$(AS_ROOT) $(MAKE) $$flags $(2) || status=1; \
wait $$! || status=1; \
cat $(RESULTS)/beside.log; \
echo "--- totals of $@"; \
$(TESTSUM) --format none --hide-summary=skipped --raw-command -- cat $(RESULTS)/*.json || status=1; \
cat $(RESULTS)/*.json | $(GO) run ./test/totals || status=1; \
exit $$status
endef

test-quick: RESULTS = $(BIN)/test/quick
test-quick: $(TESTSUM) ## what tools/test runs: the linters, the unit and kernel tests, and five tests of a real cluster
	$(call suite,lint test-pure,test-kernel test-race test-core)

test-full: RESULTS = $(BIN)/test/full
test-full: $(TESTSUM) ## what tools/test full runs: the heavy tests, and the other cluster tests
	$(call suite,test-heavy-pure,test-heavy-race test-cluster $(if $(RACE),test-agents))

test-unit: $(TESTSUM) ## tests that need nothing but Go, with the race detector
	@status=0; for t in test-pure test-race; do $(MAKE) $$t || status=1; done; exit $$status

# The simulations have small heaps, and would spend a fifth of their time on collecting them.
test-pure test-heavy-pure: export GOGC ?= 400
test-pure: $(TESTSUM)
	$(call gotest,pure,-timeout 30m,$(PURE))

test-race: $(TESTSUM)
	$(call gotest,unit,$(RACE) -p 4 -timeout 10m,$(filter-out $(PURE),$(UNIT)))

test-kernel: $(TESTSUM) ## tests that trace their own processes on this kernel (skips what needs root)
	@status=0; for t in test-tracing test-rounds; do $(MAKE) $$t || status=1; done; exit $$status

test-tracing: $(TESTSUM)
	$(call gotest,kernel,$(RACE) -count=1 -timeout 20m -p 1 -skip '^TestRounds$$',$(KERNEL))

# TestRounds copies the test program's own memory a hundred times, and would also copy that of the race
# detector. The other tests of its package run the same rounds with the detector.
test-rounds: $(TESTSUM)
	$(call gotest,rounds,-count=1 -timeout 20m -run '^TestRounds$$',./migrator/pages)

test-heavy-pure: $(TESTSUM)
	$(call gotest,heavy-pure,-timeout 30m -run '$(HEAVY_TESTS)',$(filter $(PURE),$(HEAVY)))

test-heavy-race: $(TESTSUM)
	$(call gotest,heavy,$(RACE) -count=1 -timeout 20m -run '$(HEAVY_TESTS)',$(filter-out $(PURE),$(HEAVY)))

# Without MOSIX_BIN, each package of tests would link the two programs again.
lab-programs: go
	@mkdir -p $(BIN)/lab
	@$(GO) build -o $(BIN)/lab/ ./cmd/mosixd ./cmd/mosixctl

test-core test-cluster: export MOSIX_BIN ?= $(BIN)/lab
test-core: $(TESTSUM) lab-programs ## a move, the balancer, a takeover, the queue and a checkpoint, with real agents (needs root)
	$(call gotest,core,-count=1 -parallel 3,./test/core)

# Overload makes moves fail. So cluster.Parallel starts further tests only while the processors have room.
test-cluster: export MOSIX_TEST_HEAVY = 1
test-cluster: $(TESTSUM) lab-programs ## the other tests with real agents in network namespaces, three packages at a time (skips what needs root)
	$(call gotest,cluster,-count=1 -timeout 90m -p 3 -parallel 8,$(CLUSTER))

test-agents: export MOSIX_BIN = $(BIN)/race
test-agents: $(TESTSUM) lab-programs ## some cluster tests again, with agents that report data races (needs root and a C compiler)
	@mkdir -p $(MOSIX_BIN)
	CGO_ENABLED=1 $(GO) build -race -o $(MOSIX_BIN)/ ./cmd/mosixd
	@cp -f $(BIN)/lab/mosixctl $(MOSIX_BIN) # with the race detector, each command would take a second
	$(call gotest,agents,-count=1 -timeout 20m -run '$(AGENT_TESTS)',./test/workloads)

soak: $(TESTSUM) ## the long tests, with a new seed (needs root; takes hours, or PARTS="judge chaos" DURATION=5m SEED=7)
	@$(MAKE) -n $(PARTS:%=soak-%) >/dev/null # finds a wrong name now
	@if [ "$$($(AS_ROOT) id -u)" != 0 ]; then echo "The soak needs root. Run tools/test soak, which asks sudo."; exit 1; fi
	@rm -rf $(BIN)/soak; mkdir -p $(BIN)/soak; echo "--- soak with SEED=$(SEED)"
	@failed=; for part in $(PARTS); do \
		$(AS_ROOT) $(MAKE) -j1 -k soak-$$part SEED=$(SEED) DURATION=$(DURATION) ARGS='$(subst ','\'',$(value ARGS))' || failed+=" $$part"; \
	done; \
	echo "--- all parts, with SEED=$(SEED)"; \
	$(TESTSUM) --format none --raw-command -- cat $(BIN)/soak/*.json || [ -n "$$failed" ]; \
	if [ -n "$$failed" ]; then echo "To repeat the failed parts: make soak PARTS='$${failed# }' SEED=$(SEED) DURATION=$(DURATION)"; exit 1; fi

# Package test/soak reads the first three variables. A test that lacks a program fails.
soak-%: export MOSIX_SOAK = 1
soak-%: export MOSIX_SOAK_DURATION = $(DURATION)
soak-%: export MOSIX_TEST_SEED = $(SEED)
soak-%: export MOSIX_NO_SKIP ?= 1
soak-%: export RAPID_SEED = $(SEED)
soak-%: export GOTESTSUM_FORMAT ?= standard-verbose
soak-%: RESULTS = $(BIN)/soak

# $(call part,PACKAGES AND FLAGS) runs one package at a time, because many tests have time limits.
part = $(call gotest,$(@:soak-%=%),-count=1 -timeout 24h -p 1,$(1) $(value ARGS))

# The packages with property tests, except the judge.
RAPID = $(filter-out $(CLUSTER),$(shell $(GO) list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/pgregory.net.rapid/ {print $$1}'))

soak-seeds: soak-rapid soak-races
soak-rapid:
	$(call part,$(RAPID))
soak-races:
	$(call part,./test/workloads -run '^TestEndsOnTheMove$$|^TestNames$$' -names-seed $(SEED))

soak-order:
	$(call part,./test/order -run '^TestFreshSeeds$$')

soak-faults:
	$(call part,./test/order -run '^TestFaults')

soak-sim:
	$(call part,./balancer/sim)

soak-judge:
	$(call part,./test/judge -run '^TestJudge$$' -all -seed $(SEED) -duration $(DURATION))

soak-outside:
	$(call part,./test/judge -run '^TestOutside$$' -all -seed $(SEED) -duration $(DURATION))

soak-takeovers:
	$(call part,./test/judge -run '^TestTakeovers$$' -all -seed $(SEED) -duration $(DURATION))

soak-restarts:
	$(call part,./test/conformance ./test/judge ./test/usage -run '^TestRestarts$$|^TestProgramsRestart$$')

soak-conformance: export CONFORMANCE = full
soak-conformance:
	$(call part,./test/conformance -skip '^TestRestarts$$')

soak-workloads: export WORKLOADS = full
soak-workloads:
	$(call part,./test/workloads -skip '^TestKernels$$|^TestEmulated')

# The names have a value of protect, and may have one of copy_every.
soak-protect: soak-protect-off soak-protect-on soak-protect-on-50ms
soak-protect-%: export MOSIX_TEST_PROTECT = $(word 3,$(subst -, ,$@))
soak-protect-%: export MOSIX_TEST_COPY_EVERY = $(word 4,$(subst -, ,$@))
soak-protect-%:
	$(call part,./test/conformance ./test/judge ./test/workloads -run '^TestConformance$$|^TestJudge$$|^TestMoved$$')

soak-chaos:
	$(call part,./test/chaos)

soak-release:
	$(call part,./test/usage -run '^TestUpgrade$$')

soak-qemu:
	$(call part,./test/vm ./test/workloads -run '^TestLabOnOldKernel$$|^TestContainerWithCgroup2$$|^TestKernels$$|^TestEmulated|^TestHomeOnNFS$$')

soak-packages:
	$(call part,./test/usage -run '^TestPackages$$|^TestUnattended$$')

soak-wide:
	$(call part,./test/usage -run '^TestWideTools$$|^TestWideMemory$$')

soak-stream:
	$(call part,./test/survive -run '^TestLongStream$$')

soak-accept:
	$(call part,./test/accept)

accept: ## the same as make soak PARTS=accept
	@$(MAKE) soak PARTS=accept

test-protected: ## the same as make soak PARTS=protect
	@$(MAKE) soak PARTS=protect

lint: go ## gofmt, go vet, staticcheck, errcheck
	@echo "--- gofmt, vet, staticcheck, errcheck"
	@files=$$($$($(GO) env GOROOT)/bin/gofmt -l $$($(GO) list -f '{{.Dir}}' ./...)); \
	if [ -n "$$files" ]; then echo "gofmt would change these; run gofmt -w on them:"; echo "$$files"; exit 1; fi
	$(GO) vet ./...
	$(GO) vet -tags standin,tenth ./internal/kern ./internal/tenth
	$(TOOL) staticcheck ./...
	GO=$(GO) tools/errcheck

fuzz: go ## run every fuzz test for FUZZTIME (20s)
	@for p in $(UNIT) $(KERNEL); do \
		for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz' || true); do \
			echo "--- $$p $$f"; $(GO) test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) $$p; \
		done; \
	done

balance-report: ## simulate the policies and write docs/balancing.md (takes 15 minutes; continues after an interruption)
	@mkdir -p $(BIN)
	$(GO) run ./test/balance $(ARGS)

clean: ## remove what was built
	rm -rf $(BIN)

$(TESTSUM): tools/go.mod | go
	@mkdir -p $(BIN)
	@$(GO) build -modfile=tools/go.mod -o $@ gotest.tools/gotestsum
	@touch $@

go:
	@command -v $(GO) >/dev/null || { echo "Go was not found. Run tools/test build, which fetches it."; exit 1; }
