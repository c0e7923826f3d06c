# make run       Run a complete cluster in one process, with its data in ./.data (or DATA=DIR).
# make test      Run the short tests of the core. They need only Go, and no root.
# make test-all  Run all tests, which takes hours. This installs the required tools with apt.
# make help      List all targets.

GO         ?= go
RELEASE    := $(shell sed -n 's/^const Release = "\(.*\)"/\1/p' cli/cmdutil/version.go)
VERSION    ?= $(RELEASE)$(addprefix +,$(shell git describe --always --dirty --abbrev=8 --exclude='*' 2>/dev/null))
PREFIX     ?= /usr/local
DATA       ?= .data
BASE       ?= main
FUZZTIME   ?= 10s
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
NFPM       ?= v2.49.1
PACKAGES   ?= bin
PROGRAM    := bin/pstorage

export CGO_ENABLED ?= 0
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath
# The tests and the linters share packages that compile in half the time. The data path keeps
# inlining, because its tests count allocations.
export TEST_GOFLAGS := '-gcflags=pstorage/...=-dwarf=false -l' \
	$(foreach dir,blockstore cs internal target,-gcflags=pstorage/$(dir)/...=-dwarf=false)

# A user without a home directory, such as nobody, gets Go's caches in this tree.
ifeq ($(shell test -w "$$HOME" && echo writable),)
export GOCACHE ?= $(CURDIR)/.cache/go-build
export GOPATH ?= $(CURDIR)/.cache/go
GOFLAGS += -modcacherw
endif

KEEP_GOING = $(findstring k,$(firstword -$(MAKEFLAGS)))
RUN_TIER = PATH="$$PATH:/usr/sbin:/sbin:$(CURDIR)/.cache/seaweedfs/bin" $(GO) run ./itest/runner \
	$(if $(KEEP_GOING),-keep-going) $(if $(STRICT),-strict) $(if $(RESUME),-resume) -base '$(BASE)' -packages '$(value ONLY)'

LDFLAGS = -s -w -X main.version=$(VERSION)
# The program installs its own files. One that is built for another processor cannot run here.
INSTALL_FILES = $(if $(GOARCH),GOARCH= $(GO) run -trimpath -ldflags '$(LDFLAGS)' .,$(PROGRAM)) install-files
RELOAD = if [ -z "$(DESTDIR)" ] && [ -d /run/systemd/system ] && [ $$(id -u) = 0 ]; then systemctl daemon-reload; fi

TIERS = $(addprefix test-,other ci changed unit race sim model e2e e2e-suites upgrade compat compat-suites arm64)

.PHONY: help build run proto docs install uninstall packages image clean
.PHONY: test quick test-all test-deps lint test-soak $(TIERS)
.PHONY: soak race seeds fuzz sim replay sim-bugs model bench judge interop
# Tests in real time must not share the machine with another tier.
.NOTPARALLEL:

help:
	@sed -n '/^##/s/^## //p' Makefile

## build      Build bin/pstorage.
build:
	@$(GO) build -trimpath -ldflags '$(LDFLAGS)' -o $(PROGRAM) .

## run        Run a complete cluster with its data in DATA (.data). ARGS= passes flags to up.
run: build
	@$(PROGRAM) up --data $(DATA) $(ARGS)

## test       Run the short tests of the core, without root or other tools. ONLY=REGEXP selects any packages.
test quick:
	@$(RUN_TIER) short $(if $(value ONLY),other)

## test-all   Run the long tier: all tests at full size (as root). RESUME=1 leaves out those that have passed.
##            Its parts are test-unit, test-race, test-sim, test-model, test-e2e, test-e2e-suites,
##            test-upgrade, test-compat, test-compat-suites, test-arm64 and test-soak.
test-all: test-deps
	@$(RUN_TIER) all
	@$(MAKE) --no-print-directory test-soak

## test-deps  Install the tools that the other tiers need (uses apt and sudo).
test-deps:
	@itest/install-tools

## test-other Run the short tests of the packages that make test leaves out. They also need only Go.
## test-ci    Run the race detector, the main simulations and the end-to-end tests of CI (as root).
## test-changed  Repeat the tests that are new or changed since the branch BASE (main).
$(TIERS): test-%:
	@$(RUN_TIER) $*

## test-soak  Run each step of the soak test once, with one guest and a fixed seed (as root).
test-soak: SOAK = -seed 1 -guests sqlite \
	-steps mirror,trim,backup,reboot,rollback,kill-disk,clone,power-cut,trash,blackout,migrate,fill,backup-directory,damage,lose-disk

## soak       Run databases through snapshots and faults for an hour (as root; SOAK= passes flags).
soak test-soak: build
	$(GO) run ./itest/soak $(SOAK)

## race       Test all packages of the product with the race detector.
race:
	@$(RUN_TIER) race-all

## seeds      Run the property tests and simulations with a new random seed, or with SEED.
seeds:
	@seed=$(or $(SEED),$$(od -An -N4 -tu4 /dev/urandom | tr -d ' ')) && echo "make seeds SEED=$$seed" && \
		SEED=$$seed RAPID_SEED=$$seed $(RUN_TIER) unit sim model

## fuzz       Run every fuzz target for FUZZTIME (10s).
fuzz:
	itest/run-fuzz $(FUZZTIME)

## sim        Run the main simulations with SEEDS (20) seeds each.
sim: export SEEDS ?= 20
sim:
	@RAPID_CHECKS=$$((SEEDS * 10)) $(RUN_TIER) seeds

## replay     Simulate with a fixed schedule (TEST=, SEED=, SCHEDULE=; see docs/internals/testing.md).
replay:
	@itest/run-replay '$(value TEST)'

## model      Model-check the safety rules in larger bounds (MODEL=; see docs/internals/model.md).
model:
	$(GO) run ./itest/model $(or $(MODEL),-larger)

## sim-bugs   Disable each safety rule in turn and check that the simulator notices (BUG=RULE).
sim-bugs:
	$(GO) test -count=1 -v -run 'TestEachRuleLeftOutIsNoticed/$(if $(BUG),^$(BUG)$$)' ./itest/sim

## bench      Benchmark pstorage and its peers (BENCH=; see go run ./itest/bench -h).
bench: build
	$(GO) run ./itest/bench $(value BENCH)

## judge      Run the long acceptance tests: clients, faults, power cuts, conformance (JUDGE=).
judge: build
	$(GO) run ./itest/acceptance $(value JUDGE)

## interop    Test against gotgt and go-nbd (INTEROP= passes flags; "-bench ." benchmarks).
interop:
	cd itest/interop && $(GO) test -count=1 $(value INTEROP) .

## lint       Run go vet and staticcheck. make test checks formatting, import directions and size limits.
lint: .cache/staticcheck
	itest/run-lint $<

.cache/staticcheck:
	GOARCH= GOBIN="$(abspath $(@D))" $(GO) install $(STATICCHECK)

## proto      Regenerate code from *.proto (requires protoc, protoc-gen-go, protoc-gen-go-grpc).
proto:
	for f in $$(git ls-files '*.proto'); do protoc --go_out=. --go_opt=module=pstorage --go-grpc_out=. --go-grpc_opt=module=pstorage $$f || exit 1; done

## docs       Regenerate commands.md and conditions.md in docs/reference.
docs:
	$(GO) test ./cli -run TestTheCommandReferenceIsCurrent -update
	$(GO) test ./internal/catalog -run TestTheReferencePageIsCurrent -update

## install    Install the binary, links, units, manual and default configuration (DESTDIR, PREFIX).
install: build
	install -D $(PROGRAM) "$(DESTDIR)$(PREFIX)/bin/pstorage"
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --prefix "$(PREFIX)"
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --configure
	$(RELOAD)

## uninstall  Remove the installed files except /etc/pstorage. Running daemons are not stopped.
uninstall: build
	$(INSTALL_FILES) --destdir "$(DESTDIR)" --prefix "$(PREFIX)" --remove
	rm -f "$(DESTDIR)$(PREFIX)/bin/pstorage"
	$(RELOAD)

## packages   Build the debs and the rpm for GOARCH in PACKAGES (bin). Set VERSION to name them.
packages: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
packages: build .cache/nfpm-$(NFPM)/nfpm
	tree=$$(mktemp -d) && trap 'rm -rf "$$tree"' EXIT && umask 022 && \
	install -D $(PROGRAM) "$$tree/usr/bin/pstorage" && \
	$(INSTALL_FILES) --destdir "$$tree" --prefix /usr --helpers /usr/sbin && \
	cli/packaging/scripts/build .cache/nfpm-$(NFPM)/nfpm '$(VERSION)' $$($(GO) env GOARCH) "$$tree" "$(PACKAGES)"

## image      Build the container image for Kubernetes as PACKAGES/pstorage-image.tar, an OCI archive.
image: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
image: build
	admin/csi/image/build $(PROGRAM) '$(VERSION)' $$($(GO) env GOARCH) .cache/image "$(PACKAGES)/pstorage-image.tar"

# nfpm is a tool: go.mod does not know of it.
.cache/nfpm-$(NFPM)/nfpm:
	GOARCH= GOBIN="$(abspath $(@D))" $(GO) install github.com/goreleaser/nfpm/v2/cmd/nfpm@$(NFPM)

## clean      Delete the build output.
clean:
	rm -rf bin .cache
